package switchover

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/test/kit/instancetest"
)

// TestMixedVersions loses the source after db2 was upgraded. The status, the dry run and the failover must agree.
func TestMixedVersions(t *testing.T) {
	for name, tc := range map[string]struct {
		version  string            // of db2
		priority mysqlctl.Priority // of db2
		lag      time.Duration     // of db3
		want     string
		warns    bool
	}{
		"equal":           {version: "26.7.0", want: "db3"},
		"a little behind": {version: "26.7.0", lag: time.Second, want: "db3"},
		"far behind":      {version: "26.7.0", lag: time.Hour, want: "db2", warns: true},
		"higher priority": {version: "26.7.0", priority: "80", want: "db2", warns: true},
		"same series":     {version: "9.7.9", want: "db2"},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			three := startFake(t, "db3", uuidThree)
			two.Priority = tc.priority
			c, r := newCluster(t, one, two, three)
			c.status.Source.Version = "9.7.4"
			began := time.Now()
			one.hangUp = func(string) bool { return true }
			two.past = func(s *instancetest.Server) { s.Set("version=" + tc.version) }
			three.past = func(s *instancetest.Server) {
				if time.Since(began) < tc.lag {
					s.Executed = uuidOne + ":1"
					s.Channels[0]["Seconds_Behind_Source"] = shown(tc.lag > priorityWait, "60", "1")
				}
			}
			check := func(who, choice, text string) {
				if choice != tc.want || strings.Contains(text, "newer version") != tc.warns {
					t.Errorf("%s chooses %q with %q, want %s", who, choice, text, tc.want)
				}
			}
			survey := r.fleet.Survey(t.Context(), one.Server)
			check("the status", survey.Candidate, survey.Likely.Findings.Line())
			sw, err := NewCommands(r.fleet).DryRun(t.Context(), roster.Switch{Failover: true})
			if err != nil {
				t.Fatal(err)
			}
			check("the dry run", sw.To, strings.Join(sw.Warnings, "; "))
			done := r.run(t, roster.Switch{Failover: true, Seconds: 10})
			check("the failover", done.To, done.Error)
		})
	}
}
