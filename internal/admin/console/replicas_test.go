package console

import (
	"slices"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// TestGrantFacts: the box of a client, and that of a group, name the table grants of their accounts.
func TestGrantFacts(t *testing.T) {
	var top topology
	top.Partial = []api.User{{User: "cdc", Host: "%", Tables: []string{"app.orders", "shop.*"}}}
	for _, user := range []string{"cdc", "repl"} {
		for _, clients := range []int{1, maxBoxes + 1} {
			facts := top.readerBoxes("n1", slices.Repeat([]api.Reader{{Node: "n1", User: user}}, clients))[0].Facts
			if slices.Contains(facts, "Account cdc@% gets only app.orders, shop.*") != (user == "cdc") {
				t.Errorf("%d of %s: %q", clients, user, facts)
			}
		}
	}
}

// TestComparedFact: the box of a replica has its last comparison. Only a server that answers can show that its
// finding has ended.
func TestComparedFact(t *testing.T) {
	last := &roster.Comparison{
		With: "db1", Ended: time.Date(2026, 3, 2, 9, 0, 0, 0, time.UTC),
		Counts: roster.Counts{Equal: 7, Different: 1, Full: true},
	}
	const text = "Rows last compared: 2026-03-02 09:00:00 UTC with db1, all tables: 7 equal, 1 different, 0 unverified"
	for _, tc := range []struct {
		server fleet.Listed
		want   string
	}{
		{fleet.Listed{}, "Rows not compared since it became a replica"},
		{fleet.Listed{Compared: last, Findings: health.Findings{{ID: health.RowsDiffer}}}, text},
		{fleet.Listed{Compared: last, Error: "refused"}, text},
		{fleet.Listed{Compared: last}, text + "; its finding has ended since"},
	} {
		if facts := (topology{}).serverBox(tc.server, nil).Facts; !slices.Contains(facts, tc.want) {
			t.Errorf("got %q, want %q", facts, tc.want)
		}
	}
}
