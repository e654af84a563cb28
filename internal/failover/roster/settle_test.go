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
	for name, tc := range map[string]struct {
		own, ofSource distrust.Scope
		counts        Counts
		equal         []string
		want          string
	}{
		"one table":           {own: both, equal: []string{"d.a"}, want: "[{[d.b] false}]"},
		"both tables":         {own: both, equal: both.Tables, want: "[]"},
		"shared":              {both, both, Counts{Full: true}, both.Tables, "[{[d.a d.b] false}]"},
		"one is shared":       {both, distrust.Scope{Tables: []string{"d.a"}}, Counts{Full: true}, both.Tables, "[{[d.a] false}]"},
		"any table":           {own: distrust.AllTables, counts: Counts{Full: true}, want: "[]"},
		"one is unverified":   {own: distrust.AllTables, counts: Counts{Full: true, Unverified: 1}, want: "[{[] true}]"},
		"only some":           {own: distrust.AllTables, equal: both.Tables, want: "[{[] true}]"},
		"any table is shared": {distrust.AllTables, distrust.AllTables, Counts{Full: true}, nil, "[{[] true}]"},
	} {
		now := time.Now()
		table := distrust.Table{}.Add(distrust.Record{Reason: distrust.Copied, UUID: "r", Origin: "o", Scope: tc.own}, now)
		if !tc.ofSource.Empty() {
			table = table.Add(distrust.Record{Reason: distrust.Restored, UUID: "s", Origin: "o", Scope: tc.ofSource}, now)
		}
		r := Read(meta.Settings{Values: Change{
			formats.DistrustKey: table.Encode(now), ServerPrefix + "db2": encodeServer(mysqlctl.Server{Name: "db2", UUID: "r"}),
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
