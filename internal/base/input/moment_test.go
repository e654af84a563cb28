package input

import (
	"strings"
	"testing"
	"time"
)

func TestParseMoment(t *testing.T) {
	cet := time.FixedZone("CET", 3600)
	at := Moment{At: time.Date(2026, 12, 6, 13, 9, 17, 0, time.UTC)}
	for _, tc := range []struct {
		text    string
		local   *time.Location
		want    Moment
		refusal string
	}{
		{"now", cet, Moment{}, ""},
		{"2h", cet, Moment{Ago: 2 * time.Hour}, ""},
		{" 10 minutes AGO", cet, Moment{Ago: 10 * time.Minute}, ""},
		{"1 year ago", cet, Moment{Ago: 365 * 24 * time.Hour}, ""},
		{"2026-12-06 13:09:17", cet, at, ""},
		{"@1796562557", cet, at, ""},
		{"261206 13:09:17", time.UTC, at, ""},
		{"#261206  9:09:17 -04:00", cet, at, ""},
		{"261206 14:09:17", cet, Moment{}, "'261206 14:09:17 +01:00'"},
		{"261306 14:09:17", time.UTC, Moment{}, "no valid date"},
		{"Sun Dec  6 13:09:17 UTC 2026", cet, at, ""},
		{"Sun Dec  6 14:09:17 CET 2026", cet, at, ""},
		{"Sun Dec  6 02:09:17 PM CET 2026", cet, at, ""},
		{"Sun 06 Dec 2026 01:09:17 PM UTC", cet, at, ""},
		{"Sun  6 Dec 13:09:17 GMT 2026", cet, at, ""},
		{"Sun Dec  6 10:09:17 -03 2026", cet, at, ""},
		{"Sun, 06 Dec 2026 14:09:17 +0100", time.UTC, at, ""},
		{"Sun Dec  6 13:09:17 IST 2026", cet, Moment{}, "IST is not the time zone of this machine"},
		{"-2h", cet, Moment{}, "neither"},
		{"yesterday", cet, Moment{}, "neither"},
		{"", cet, Moment{}, "neither"},
	} {
		got, err := ParseMoment(tc.text, tc.local)
		if tc.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("%q: %v, %v; want the error %q", tc.text, got, err, tc.refusal)
			}
		} else if err != nil || !got.At.Equal(tc.want.At) || got.Ago != tc.want.Ago {
			t.Errorf("%q: %v, %v; want %v", tc.text, got, err, tc.want)
		}
	}
}

func TestParseUntil(t *testing.T) {
	for text, want := range map[string]string{
		"2026-01-31": "2026-02-01T00:00:00Z", " 20261231 ": "2027-01-01T00:00:00Z",
		"2026/1/31 +01:00": "2026-01-31T23:00:00Z", "2026-01-31 00:00": "2026-01-31T00:00:00Z",
		"2026-01-31T00:00:00Z": "2026-01-31T00:00:00Z", "260131  0:00:00": "2026-01-31T00:00:00Z",
		"@86400": "1970-01-02T00:00:00Z", "20260131s": "0001-01-01T00:00:00Z",
	} {
		if got, err := ParseUntil(text, time.UTC); err != nil || got.At.UTC().Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v; want %s", text, got, err, want)
		}
	}
}

// TestFormat: the formatted values parse to the same value.
func TestFormat(t *testing.T) {
	for _, text := range []string{"14d", "36h", "90min", "61s", "250ms"} {
		if d, err := Duration(text); err != nil || FormatDuration(d) != text {
			t.Errorf("%s: %s, %v", text, FormatDuration(d), err)
		}
	}
	for _, text := range []string{"500GB", "64MiB", "10TB", "500B"} {
		if n, err := Size(text); err != nil || FormatSize(n) != text {
			t.Errorf("%s: %s, %v", text, FormatSize(n), err)
		}
	}
}
