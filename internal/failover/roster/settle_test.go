package roster

import (
	"fmt"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
)

// TestSettleRecords: a comparison ends a doubt table by table, but not against a server that has the same doubt.
func TestSettleRecords(t *testing.T) {
	both := distrust.Scope{Tables: []string{"d.a", "d.b"}}
	first, all, full := distrust.Scope{Tables: []string{"d.a"}}, distrust.AllTables, Counts{Full: true}
	for name, tc := range map[string]struct {
		own, ofSource distrust.Scope
		counts        Counts
		equal         []string
		want          string
	}{
		"one table":           {own: both, equal: []string{"d.a"}, want: "[{[d.b] false}]"},
		"both tables":         {own: both, equal: both.Tables, want: "[]"},
		"shared":              {both, both, full, both.Tables, "[{[d.a d.b] false}]"},
		"one is shared":       {both, first, full, both.Tables, "[{[d.a] false}]"},
		"any table":           {own: all, counts: full, want: "[]"},
		"one is unverified":   {own: all, counts: Counts{Full: true, Unverified: 1}, want: "[{[] true}]"},
		"only some":           {own: all, equal: both.Tables, want: "[{[] true}]"},
		"any table is shared": {all, all, full, nil, "[{[] true}]"},
	} {
		now := time.Now()
		doubt := distrust.Record{Reason: distrust.Copied, UUID: "r", Origin: "o", Scope: tc.own}
		table := distrust.Table{}.Add(doubt, now)
		if !tc.ofSource.Empty() {
			doubt.UUID, doubt.Scope = "s", tc.ofSource
			table = table.Add(doubt, now)
		}
		r := Read(meta.Settings{Values: Change{
			formats.DistrustKey:  table.Encode(now),
			ServerPrefix + "db2": encodeServer(mysqlctl.Server{Name: "db2", UUID: "r"}),
		}})
		c := Result{Source: "s", Replica: "r", Began: now, Counts: tc.counts}
		c.Settled = map[string][]string{table.Records[0].ID: tc.equal}
		var rest []distrust.Scope
		for _, x := range distrust.Read(r.settleRecords(Change{}, c)).Open("r") {
			rest = append(rest, x.Scope)
		}
		if got := fmt.Sprint(rest); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

// TestTwoReplicas: after a failover, the new source and another replica can have the same wrong rows. Only the old
// source can end that doubt.
func TestTwoReplicas(t *testing.T) {
	for _, reason := range []distrust.Reason{distrust.OwnValues, distrust.Unreplicated} {
		var table distrust.Table
		for _, uuid := range []string{"r1", "r2"} {
			scope := distrust.Scope{Tables: []string{"d.t"}}
			table = table.Suspect(distrust.Record{Reason: reason, UUID: uuid, Origin: uuid, Scope: scope}, time.Now())
		}
		for i, step := range []struct{ replica, want string }{
			{"r2", "1 1 0"}, {"r2", "1 1 0"}, {"old", "0 1 1"}, {"r2", "0 0 0"},
		} {
			c := Result{Source: "r1", Replica: step.replica, Began: time.Now(), Settled: map[string][]string{}}
			for _, x := range table.Records {
				c.Settled[x.ID] = x.Tables
			}
			r := Read(meta.Settings{Values: Change{formats.DistrustKey: table.Encode(time.Now())}})
			table = distrust.Read(r.settleRecords(Change{}, c))
			got := fmt.Sprint(len(table.Open("r1")), len(table.Open("r2")), len(table.SuspectBeyond("r2", "r1")))
			if got != step.want {
				t.Errorf("%s, comparison %d: got %s, want %s", reason, i+1, got, step.want)
			}
		}
	}
}
