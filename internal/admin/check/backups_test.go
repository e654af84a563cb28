package check

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/storage/archive/backups"
)

// TestFailedCatchUpAdvice: the usual test would pass, so the advice must name the skipped backup.
func TestFailedCatchUpAdvice(t *testing.T) {
	var f findings
	failed := &backups.Result{Backup: "ID", Failure: "tables differ", CatchUp: true}
	f.backups(&backups.Summary{Count: 3, Test: failed}, "")
	if next := f.obstacles[len(f.obstacles)-1].Next; !strings.Contains(next, "`kingbus backup test --backup ID`") {
		t.Error(next)
	}
}

// TestDriftAdvice: a passed test does not end the finding, and the advice offers only what fits the server.
func TestDriftAdvice(t *testing.T) {
	for d, want := range map[backups.Drifted]string{
		{Server: "r1:3306", UUID: "u", Managed: "r1"}:           "data with `kingbus server rejoin r1 --rebuild",
		{Server: "r1:3306", UUID: "server-id-2", Managed: "r1"}: "data as in docs/errant-transactions.md",
		{Server: "r1:3306"}:                              "data. Then `kingbus backup create --from r1:3306 --despite",
		{Server: "r2:3306", UUID: "u", Managed: "r2"}:    "has a new server_uuid, run `kingbus finding accept",
		{Server: "r1:3306", UUID: "server-id-2"}:         "has a new server_id, run `kingbus finding accept",
		{Server: "r1:3306", Managed: "r1", Source: true}: "application. Then run `kingbus finding accept",
	} {
		var f findings
		s := backups.Summary{Count: 3, Ranges: []backups.Range{{From: time.Now()}}, Test: &backups.Result{}}
		s.Drifted = []backups.Drifted{d}
		f.backups(&s, "db1:3306")
		if len(f.obstacles) != 1 || !strings.Contains(f.obstacles[0].Next, want) {
			t.Errorf("%+v: got %+v", d, f.obstacles)
		}
	}
}
