package backup

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// TestRelaxedDonor: a server is refused after a crash. After an unexamined restart, the source only gets a doubt.
func TestRelaxedDonor(t *testing.T) {
	for _, tc := range []struct {
		record, source, want string
		waited               time.Duration
		doubt                bool
	}{
		{record: `"started":7`},
		{record: `"started":6`, want: "does not show yet"},
		{record: `"started":6`, waited: examineTime, want: "kingbus server list"},
		{record: `"started":6`, waited: examineTime, source: "a", doubt: true},
		{record: `"crash":{"id":"x"}`, want: "accept crashed_relaxed"},
		{record: `"crash":{"id":"x"}`, source: "a", want: "make a sound server the source"},
		{record: `"started":7,"own":true`},
	} {
		state := archive.State{Settings: map[string]json.RawMessage{
			formats.RelaxedKey: []byte(`[{"uuid":"a",` + tc.record + `}]`),
		}}
		a := &archived.Archive{State: func(context.Context) (archive.State, error) { return state, nil }}
		var c creation
		var now stream.Status
		c.Wait, now.Source.UUID = time.Hour, tc.source
		d := &donor{state: instance.State{UUID: "a"}, started: 7, seen: time.Now().Add(-tc.waited)}
		wantError(t, c.judgeRelaxed(t.Context(), a, d, now), tc.want)
		if tc.doubt != (c.copy.Manifest.Doubt != "") {
			t.Errorf("%+v: the doubt is %q", tc, c.copy.Manifest.Doubt)
		}
	}
}
