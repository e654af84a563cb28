package archived

import (
	"testing"
	"time"

	"kingbus/internal/storage/archive/backups"
)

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
		if got := ZoneNamed(tz, here); got != want {
			t.Errorf("%q: got %t", tz, got)
		}
	}
}
