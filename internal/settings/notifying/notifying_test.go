package notifying

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/formattest"
)

func TestRecord(t *testing.T) {
	formattest.Check[record](t, formats.Setting, formats.NotifyURLsKey)
}

// TestPause: a recovered cluster calls no address of the lost one until an operator says so.
func TestPause(t *testing.T) {
	const hook, beat, drill = "https://chat/hush", "https://monitor/hush", "https://drill/hush"
	for name, c := range map[string]struct {
		after Change
		want  string
	}{
		"nothing":             {Change{}, "paused paused"},
		"resumed":             {Change{Resume: true}, hook + " " + beat},
		"a drill's webhook":   {Change{Webhook: new(drill + "\n")}, drill + " "},
		"resumed without one": {Change{Heartbeat: new(""), Resume: true}, hook + " "},
	} {
		now := meta.Settings{Values: map[string]json.RawMessage{}}
		maps.Copy(now.Values, Change{Webhook: new(hook), Heartbeat: new(beat)}.Apply(now))
		Pause(now.Values)
		maps.Copy(now.Values, c.after.Apply(now))
		var got []string
		for _, key := range config.URLKeys() {
			address, err := Address(now, key)
			if err != nil && strings.Contains(err.Error(), ResumeCommand) {
				got = append(got, "paused")
			} else {
				got = append(got, address.Reveal())
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestCheck(t *testing.T) {
	err := Change{Heartbeat: new("ftp://monitor/hush")}.Check()
	if err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("got %v, want an error without the address", err)
	}
}
