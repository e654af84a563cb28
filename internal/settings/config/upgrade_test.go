package config

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestHoldFormat(t *testing.T) {
	for text, want := range map[string]int{"": 0, "8": 8, "8\r": 8, "0.6.0": -1, "true": -1, "1": -1, "80": -1} {
		c, err := Load(Input{Environ: []string{"HOLD_DATA_FORMAT=" + text}})
		if (err != nil) != (want < 0) || err == nil && int(c.HoldFormat) != want {
			t.Errorf("%q must give %d; the error is %v", text, want, err)
		}
	}
}

// TestNewer: the list has names and origins, but no values.
func TestNewer(t *testing.T) {
	c, err := Load(Input{
		Flags:   map[string]string{"loopback-clients": "auto", "retain-age": "1d"},
		Environ: []string{"KINGBUS_NOTIFY_URL=https://example.com/secret"},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"loopback-clients (--loopback-clients)", "notify-url ($KINGBUS_NOTIFY_URL)"}
	if got := slices.Sorted(slices.Values(c.Newer(8))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := c.Newer(9); got != nil {
		t.Errorf("0.7.0 knows %q", got)
	}
}

func TestNewerForms(t *testing.T) {
	file := t.TempDir() + "/kingbus.yaml"
	for line, want := range map[string]string{
		"audit-log: off":                 "",
		"audit-log: false":               "the spelling of audit-log (FILE:1; write off), ",
		"retain-size: 1000000":           "",
		"retain-size: 1e+06":             "the spelling of retain-size (FILE:1; write 1000000), ",
		"retain-size: null":              "the list or null of retain-size (FILE), ",
		"primary-networks: [10.0.0.0/8]": "",
		"primary-networks: []":           "the list or null of primary-networks (FILE), ",

		"primary-networks: [10.0.0.1, 10.0.0.2]": "the spelling of primary-networks " +
			"(FILE:1; keep the values, in one line with commas and without brackets), ",
	} {
		if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(Input{File: file, Environ: []string{"KINGBUS_USER_TEAM=a"}})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.ReplaceAll(strings.Join(c.Newer(8), ", "), file, "FILE"); got != want+"$KINGBUS_USER_TEAM" {
			t.Errorf("%s: got %q", line, got)
		}
	}
}

// TestNewerDoors: 0.9.0 starts with each mode of source-tls but auto, and not with archive-unencrypted.
func TestNewerDoors(t *testing.T) {
	for setting, want := range map[string]string{
		"source-tls=pinned":        "",
		"source-tls=VERIFY_CA":     "",
		"source-tls=auto":          "the value auto of source-tls (--source-tls)",
		"archive-unencrypted=true": "archive-unencrypted (--archive-unencrypted)",
	} {
		key, value, _ := strings.Cut(setting, "=")
		c, err := Load(Input{Flags: map[string]string{key: value}})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Newer(11), ", "); got != want || c.Newer(12) != nil {
			t.Errorf("%s: got %q and %q, want %q and nothing", setting, got, c.Newer(12), want)
		}
	}
}
