package backup

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may lack the zones

	"kingbus/internal/archive/backups"
)

func TestFailedTest(t *testing.T) {
	all := []backups.Backup{{Tests: []backups.Result{
		{Restored: "a", Backup: "b", Ended: time.Unix(1, 0), Failure: "tables differ"},
		{Restored: "b", Backup: "c", Ended: time.Unix(2, 0)},
		{Restored: "c", Backup: "d", Ended: time.Unix(3, 0), Failure: "tables differ"},
	}}}
	for id, want := range map[string]int{"a": 1, "b": 0, "c": 1, "d": 1, "untested": 0} {
		if got := failedTest(all, id); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", id, got, want)
		}
	}
}

func TestOtherZone(t *testing.T) {
	here, err := time.LoadLocation("Europe/Berlin")
	wantError(t, err, "")
	p := Plan{Committed: time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)}
	for zone, want := range map[string]int{"": 0, "CET": 0, "CEST": 0, "UTC": 1} {
		p.Left, p.manifest.TimeZone = 1, zone
		if got := otherZone(p, here); len(got) != want {
			t.Errorf("%q: got %q, want %d warnings", zone, got, want)
		}
	}
}
