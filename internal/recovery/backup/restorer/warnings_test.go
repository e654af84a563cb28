package restorer

import (
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

func TestFailedTest(t *testing.T) {
	all := []backups.Backup{
		{Tests: []backups.Result{
			{Restored: "a", Backup: "b", Ended: time.Unix(1, 0), Failure: "tables differ"},
			{Restored: "b", Backup: "c", Ended: time.Unix(2, 0)},
			{Restored: "c", Backup: "d", Ended: time.Unix(3, 0), Failure: "tables differ"},
		}},
		{
			Manifest: backups.Manifest{ID: "staging", Server: backups.Server{Role: backups.RoleForeign}},
			Tests: []backups.Result{
				{Restored: "b", Backup: "staging", Ended: time.Unix(4, 0), Failure: "tables differ"},
			},
		},
	}
	for id, want := range map[string]int{"a": 1, "b": 0, "c": 1, "c2": 1, "d": 1, "e": 0, "staging": 1, "untested": 0} {
		if got := failedTest(all, id); len(got) != want {
			t.Errorf("%s: got %v, want %d warnings", id, got, want)
		}
	}
}

// TestUpgraded: the backup is of 8.4.2. Only a later series within its replay causes a warning.
func TestUpgraded(t *testing.T) {
	files := []archive.File{
		{Name: "b.000001", Source: archive.Source{Version: "9.7.0"}},
		{Name: "b.000002", Source: archive.Source{Version: "8.0.33"}},
		{Name: "b.000003", Source: archive.Source{Version: "8.4.9"}},
		{Name: "b.000004", Open: true},
	}
	var p Plan
	p.Version, p.Left, p.manifest.Position.File = "8.4.2", 1, "b.000002"
	for end, want := range map[string]int{"b.000003": 0, "b.000004": 1} {
		p.End = binlog.Position{File: end, Pos: 200}
		if got := upgraded(p, files, "9.7.4"); len(got) != want {
			t.Errorf("up to %s: got %q", end, got)
		}
	}
}
