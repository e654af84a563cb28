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
