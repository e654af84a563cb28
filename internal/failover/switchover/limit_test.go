package switchover

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
)

// TestFailoverLimit counts the automatic failovers of a history. A duration in it moves the clock.
func TestFailoverLimit(t *testing.T) {
	for history, want := range map[string]int{
		"": 0, "manual": 0, "running": 0, "failed": 0,
		"auto 1m": 1, "auto 1h": 0, "auto -1m": 1, "auto -9999h": 0,
		"auto auto auto": 3, "auto failed auto running": 2, "auto 40m auto 30m auto": 2,
		"auto auto rejoin": 0, "auto auto failed rejoin": 0, "auto auto rejoin auto": 1, "auto auto manual auto": 1,
	} {
		runBubble(t, history, func(t *testing.T) {
			_, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
			now := time.Now()
			ends := map[string]roster.Step{
				"auto":    roster.StepDone,
				"manual":  roster.StepDone,
				"failed":  roster.StepFailed,
				"running": roster.StepFence,
			}
			for word := range strings.FieldsSeq(history) {
				d, err := time.ParseDuration(word)
				now = now.Add(d)
				if word == "rejoin" {
					err = r.fleet.Store.Attend(t.Context())
				} else if err != nil {
					var sw roster.Switch
					sw, err = r.fleet.Store.Begin(t.Context(),
						roster.Switch{Failover: true, Automatic: word != "manual"}, now)
					sw.Step = ends[word]
					if err == nil {
						err = r.fleet.Store.Save(t.Context(), roster.StepCheck, sw)
					}
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for limit := 1; limit <= 4; limit++ {
				if got := r.fleet.Now().LimitReached(limit, now); got != (want >= limit) {
					t.Errorf("a limit of %d is reached: %v; want a count of %d", limit, got, want)
				}
			}
		})
	}
}
