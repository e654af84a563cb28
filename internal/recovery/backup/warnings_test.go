package backup

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may lack the zones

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

func TestOtherZone(t *testing.T) {
	here, err := time.LoadLocation("Europe/Berlin")
	wantError(t, err, "")
	m := backups.Manifest{Began: time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)}
	for zone, same := range map[string]bool{"": false, "+01:00/+02:00": true, "+01:00/+01:00": false} {
		m.TimeZone = zone
		for named, want := range map[bool]bool{false: same, true: same || zone == ""} {
			if got := otherZone(m, here, named); (got == "") != want {
				t.Errorf("%q, named %t: got %q", zone, named, got)
			}
		}
	}
}

func TestZoneNamed(t *testing.T) {
	for tz, want := range map[string]bool{
		"": false, "UTC": true, "Etc/UTC": true, "Europe/Berlin": true, "Europe/Berln": false,
	} {
		here, err := time.LoadLocation(tz)
		if err != nil {
			here = time.UTC // as for time.Local
		}
		if got := zoneNamed(tz, here); got != want {
			t.Errorf("%q: got %t", tz, got)
		}
	}
}

// TestCommonZone: the zone of a replica does not stand for a source with another one.
func TestCommonZone(t *testing.T) {
	replica, down, source := &donor{zone: "+00:00/+00:00"}, &donor{}, &donor{zone: "+01:00/+02:00"}
	if zone, warning := commonZone([]*donor{down, replica, down, replica}); zone != replica.zone || warning != "" {
		t.Errorf("got %q and %q", zone, warning)
	}
	if zone, warning := commonZone([]*donor{replica, down, source}); zone != "" || warning == "" {
		t.Errorf("got %q and %q", zone, warning)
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
