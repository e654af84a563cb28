package monitor

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/replication/server"
	"kingbus/test/kit/need"
)

// TestTurnedAwayShown: the status shows which refused replicas try again, which have stopped, and
// why.
func TestTurnedAwayShown(t *testing.T) {
	need.NoRace(t)
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	st := api.Status{Now: now, TurnedAway: []server.TurnedAway{
		{
			ServerID: 7,
			Address:  "10.0.0.7:41000",
			Program:  "mysqld",
			Since:    now.Add(-3 * time.Minute),
			Last:     now.Add(-time.Minute),
			Times:    1,
			Reason:   "equal ids\x1b[2J",
			Final:    true,
		},
		{
			ServerID:   8,
			ReportHost: "r2",
			Address:    "10.0.0.8:41000",
			Program:    "mysqld",
			Since:      now.Add(-time.Hour),
			Last:       now,
			Times:      60,
			Reason:     "come back",
		},
	}}
	var out strings.Builder
	if err := printStatus(&out, st); err != nil {
		t.Fatal(err)
	}
	const want = `
replicas       none connected to this node
  mysqld at 10.0.0.7:41000, server id 7: STOPPED by error 1236, refused once, 1m ago
    equal ids?[2J
  r2 at 10.0.0.8:41000, server id 8: reconnects, refused 60 times in 1h0m, last just now
    come back
`
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got\n%s\nwant at its end%s", &out, want)
	}
}
