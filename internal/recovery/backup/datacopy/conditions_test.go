package datacopy

import (
	"context"
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// TestJudgeGaps: only the row changes of another server may be replayed on a copy.
func TestJudgeGaps(t *testing.T) {
	const writer, other = "3e11fa47-71ca-11e1-9e33-c80aa9429562", "4e11fa47-71ca-11e1-9e33-c80aa9429562"
	gaps, err := gtid.ParseSet(writer + ":7")
	wantError(t, err, "")
	statement, err := gtid.ParseGTID(writer + ":7")
	wantError(t, err, "")
	wantError(t, judgeGaps(writer, gaps, gtid.GTID{}), "committed itself")
	for _, uuid := range []string{other, ""} {
		wantError(t, judgeGaps(uuid, gaps, gtid.GTID{}), "")
		wantError(t, judgeGaps(uuid, gaps, statement), "has a statement")
	}
}

// TestCrashedSnapshot: the snapshot of a server that has crashed with relaxed syncs only gets a doubt.
func TestCrashedSnapshot(t *testing.T) {
	for record, doubt := range map[string]bool{`"crash":{"id":"x"}`: true, `"started":7,"own":true`: false} {
		state := archive.State{Settings: map[string]json.RawMessage{
			formats.RelaxedKey: []byte(`[{"uuid":"a",` + record + `}]`),
		}}
		a := &archived.Archive{State: func(context.Context) (archive.State, error) { return state, nil }}
		c := Copy{snapshot: true}
		_, err := c.JudgeCrash(t.Context(), a, instance.State{UUID: "a"}, stream.Status{})
		if err != nil || doubt != (c.Manifest.Doubt != "") {
			t.Errorf("%s: got %v, and the doubt %q", record, err, c.Manifest.Doubt)
		}
	}
}
