package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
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
			got, err := r.parts().choose(t.Context(), Switch{Failover: true}, one.Server, nil)
			if took := time.Since(began); got != tc.want || took > tc.waits {
				t.Errorf("the choice is %q after %s, %v; want %q", got, took, err, tc.want)
			}
		})
	}
}

// TestPause: a restart of all nodes adds less than pauseStep to a pause.
func TestPause(t *testing.T) { bubble.Test(t, testPause) }

func testPause(t *testing.T) {
	c, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
	c.status.Node.Format = pauseFormat - 1
	if err := r.parts().Pause(t.Context(), time.Hour); !errors.Is(err, meta.ErrOldFormat) {
		t.Errorf("during an upgrade: %v", err)
	}
	c.status.Node.Format = pauseFormat
	if err := r.parts().Pause(t.Context(), 10*time.Minute); err != nil {
		t.Fatal(err)
	}
	for _, run := range []struct{ lasts, left time.Duration }{
		{330 * time.Second, 270 * time.Second}, {298 * time.Second, 2 * time.Second}, {61 * time.Second, 0},
	} {
		m := &Monitor{cfg: MonitorConfig{Log: r.cfg.Log}, fleet: r.fleet}
		ctx, cancel := context.WithTimeout(t.Context(), run.lasts)
		m.countPause(ctx)
		cancel()
		if got := m.pauseLeft(r.fleet.Now()); got != run.left {
			t.Errorf("after %s: %s are left, want %s", run.lasts, got, run.left)
		}
	}
}

// TestStale asks about a replica twice. kingbus has got transaction N in second N, up to 100.
func TestStale(t *testing.T) {
	for name, tc := range map[string]struct {
		applied, received int
		connecting, moves bool
		second, limit     time.Duration
		want              string
	}{
		"quiet source":         {applied: 100, received: 100, second: 9000, limit: 10},
		"within the limit":     {applied: 92, received: 100, second: 100, limit: 10},
		"beyond the limit":     {applied: 87, received: 100, second: 100, limit: 10, want: "12s behind"},
		"no limit":             {applied: 1, received: 100, second: 9000},
		"older than this node": {received: 100, second: 100, limit: 500, want: "2h0m0s behind"},
		"its node hangs":       {applied: 80, received: 80, second: 100, want: "receives nothing"},
		"a large transaction":  {applied: 80, received: 80, second: 100, moves: true},
		"its node is down":     {applied: 100, received: 100, second: 100, connecting: true, want: "receives nothing"},
		"it changes its node":  {applied: 98, received: 98, second: 100, connecting: true, moves: true},
	} {
		var p progress
		upTo := func(n int) string { return fmt.Sprintf("%s:1-%d", uuidOne, n+1) }
		at := func(second time.Duration) time.Time { return time.Unix(0, 0).Add(second * time.Second) }
		for n := 1; n <= 100; n++ {
			p.note(gtidSet(t, upTo(n)), at(time.Duration(n)))
		}
		var l Listed
		l.state.Replicating, l.state.Executed = true, gtidSet(t, upTo(tc.applied))
		l.Lacks = l.state.Lacks(gtidSet(t, upTo(100)))
		l.state.Channel = instance.Channel{ // the clock of a new source can cause such a lag
			"Replica_IO_Running": "Yes", "Retrieved_Gtid_Set": upTo(tc.received), "Seconds_Behind_Source": "7200",
		}
		if tc.connecting {
			l.state.Channel["Replica_IO_Running"] = "Connecting"
		}
		p.stale(l, 0, at(tc.second).Add(-starvedAfter))
		if tc.moves {
			l.state.Channel["Read_Source_Log_Pos"] = "9"
		}
		got := p.stale(l, tc.limit*time.Second, at(tc.second))
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// TestProgressIsBounded: few samples cover a long time, and the lag is too low by at most 1/sampleShare.
func TestProgressIsBounded(t *testing.T) {
	var p progress
	const seconds = 10000
	for n := range int64(seconds) {
		p.note(gtidSet(t, fmt.Sprintf("%s:1-%d", uuidOne, n+1)), time.Unix(n+1, 0))
	}
	for want := time.Second; want < seconds*time.Second; want *= 3 {
		got, _ := p.age(gtidSet(t, fmt.Sprintf("%s:%d", uuidOne, seconds-want/time.Second)), time.Unix(seconds, 0))
		if got > want || got < want-want/sampleShare || len(p.samples) > 300 {
			t.Errorf("%d samples give %s, want %s", len(p.samples), got, want)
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

// TestLagInNewHistory: a reused GTID does not have the age of the abandoned transaction.
func TestLagInNewHistory(t *testing.T) {
	var p progress
	now := time.Now()
	p.note(gtidSet(t, uuidOne+":1-100"), now.Add(-time.Hour))
	p.note(gtidSet(t, uuidOne+":1-50"), now.Add(-time.Minute))
	p.note(gtidSet(t, uuidOne+":1-51"), now.Add(-time.Second))
	for lacks, want := range map[string]time.Duration{":51": time.Second, ":50-51": time.Hour} {
		if got, _ := p.age(gtidSet(t, uuidOne+lacks), now); got != want {
			t.Errorf("%s: got %s, want %s", lacks, got, want)
		}
	}
}
