package switchover

import (
	"strings"
	"testing"

	"kingbus/internal/settings/variable"
	"kingbus/test/kit/instancetest"
)

// TestSchemaWarnings: the list has only the warnings that matter with the value of rejoin.
func TestSchemaWarnings(t *testing.T) {
	for mode, want := range map[string]string{
		variable.RejoinOff:    "",
		variable.RejoinClean:  "rejoin_memory",
		variable.RejoinRewind: "rejoin_memory rewind_cascades rewind_keyless",
	} {
		runBubble(t, mode, func(t *testing.T) {
			one := startFake(t, "db1", uuidOne)
			_, r := newCluster(t, one, startFake(t, "db2", uuidTwo))
			hostOf(r).rejoin = func() string { return mode }
			one.past = func(s *instancetest.Server) {
				s.Schema.Memory, s.Schema.Cascading = []string{"d.x"}, []string{"d.x"}
				s.Keyless = map[string]string{"d.x": "300000000"}
			}
			if _, err := r.fleet.Poll(t.Context()); err != nil || one.heard("information_schema.tables") {
				t.Errorf("regular work reads the tables, or fails: %v", err)
			}
			list, err := r.fleet.List(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, f := range list[0].Findings {
				if f.Detail == "d.x" {
					got = append(got, f.ID)
				}
			}
			if strings.Join(got, " ") != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
