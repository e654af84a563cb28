package input

import (
	"testing"
	"time"
)

func TestDated(t *testing.T) {
	now := time.Date(2026, 3, 1, 23, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"today": "2026-03-01", " Yesterday": "2026-02-28", "yesterday 15:30": "2026-02-28 15:30",
		"15:30": "2026-03-01 15:30", "23:45:10": "2026-02-28 23:45:10", "0:15 +01:00": "2026-03-02 0:15 +01:00",
		"'2026-01-31 14:00:00'": "2026-01-31 14:00:00", `"2h"`: "2h", "25:00": "25:00", "'": "'",
	} {
		if got := dated(text, now); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
