package fleet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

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
		var p Lag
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
		p.stale(l, 0, at(tc.second).Add(-StarvedAfter))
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
	var p Lag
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

// TestLagInNewHistory: a reused GTID does not have the age of the abandoned transaction.
func TestLagInNewHistory(t *testing.T) {
	var p Lag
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

const uuidOne = "aaaaaaaa-1111-2222-3333-444444444444"

func gtidSet(t *testing.T, text string) gtid.Set {
	t.Helper()
	set, err := gtid.ParseSet(text)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// TestRefusesReaders: the account of kingbus can log in to such a server.
func TestRefusesReaders(t *testing.T) {
	for setting, refuses := range map[string]bool{
		"offline_mode is ON": true, "offline_mode is OFF": false,
		"wsrep_reject_queries is ALL": true, "wsrep_reject_queries is NONE": false,
	} {
		name, value, _ := strings.Cut(setting, " is ")
		l := Listed{state: instance.Of(map[string]string{name: value}, false)}
		if got := new(Lag).stale(l, 0, time.Now()); strings.Contains(got, setting) != refuses {
			t.Errorf("%s: got %q", setting, got)
		}
	}
}
