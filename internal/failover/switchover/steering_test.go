package switchover

import (
	"context"
	"testing"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
)

// TestPriorities: a priority decides among the servers that catch up soon, and costs at most priorityWait.
func TestPriorities(t *testing.T) {
	for name, tc := range map[string]struct {
		two, three mysqlctl.Priority
		lag, waits time.Duration // the lag is that of db3
		want       string
	}{
		"higher":           {three: "51", want: "db3"},
		"lower":            {two: "49", want: "db3"},
		"catches up":       {three: "90", lag: time.Second, waits: priorityWait - 1, want: "db3"},
		"far behind":       {three: "90", lag: time.Hour, waits: priorityWait, want: "db2"},
		"lower and behind": {three: "10", lag: time.Hour, want: "db2"},
		"never, but ahead": {two: mysqlctl.Never, lag: time.Hour, want: "db3"},
		"all never":        {two: mysqlctl.Never, three: mysqlctl.Never},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			three := startFake(t, "db3", uuidThree)
			two.Priority, three.Priority = tc.two, tc.three
			_, r := newCluster(t, one, two, three)
			began, all := time.Now(), three.executed
			three.hangUp = func(string) bool {
				three.executed = all
				if time.Since(began) < tc.lag {
					three.executed = uuidOne + ":1"
				}
				return false
			}
			got, err := r.parts().Choose(t.Context(), roster.Switch{Failover: true}, one.Server, nil)
			if took := time.Since(began); got != tc.want || took > tc.waits {
				t.Errorf("the choice is %q after %s, %v; want %q", got, took, err, tc.want)
			}
		})
	}
}

// TestPause: a restart of all nodes adds less than pauseStep to a pause.
func TestPause(t *testing.T) { bubble.Test(t, testPause) }

func testPause(t *testing.T) {
	_, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
	hostOf(r).failover = variable.FailoverFollow
	if err := r.parts().Pause(t.Context(), 10*time.Minute); err != nil {
		t.Fatal(err)
	}
	for _, run := range []struct{ lasts, left time.Duration }{
		{330 * time.Second, 270 * time.Second}, {298 * time.Second, 2 * time.Second}, {61 * time.Second, 0},
	} {
		m := detect.NewMonitor(detect.MonitorConfig{
			Fleet: r.fleet, Attempt: &detect.Attempt{}, Reports: &meta.Reports{}, Log: r.cfg.Log, ReportNow: func() {},
		})
		ctx, cancel := context.WithTimeout(t.Context(), run.lasts)
		_ = m.Run(ctx) // always nil
		cancel()
		if got := m.Facts().Pause; got != run.left {
			t.Errorf("after %s: %s are left, want %s", run.lasts, got, run.left)
		}
	}
}

// TestSteerable: the leader leaves a replica alone that an operator has stopped, limited or detached.
func TestSteerable(t *testing.T) {
	for _, tc := range []struct {
		column, value string
		runs, want    bool
	}{
		{"Until_Condition", "None", true, true},
		{"Until_Condition", "None", false, false},
		{"Until_Condition", "Gtid", true, false},
		{"Using_Gtid", "No", true, false},
		{"Source_User", "repl", true, false},
	} {
		var st instance.State
		st.Replicating, st.Channel = tc.runs, instance.Channel{"Source_User": "kingbus-r1"}
		st.Channel[tc.column] = tc.value
		if steerable(st) != tc.want {
			t.Errorf("wrong for %+v", tc)
		}
	}
}
