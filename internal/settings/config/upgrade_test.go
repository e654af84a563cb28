package config

import (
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

// TestNewer: the list names what 0.10.0 refuses, with its origin.
func TestNewer(t *testing.T) {
	for setting, want := range map[string]string{
		"failover-accept-loss=after-crash": "",
		"source-tls=auto":                  "",
		"archive-unencrypted=true":         "",
		"primary-accept-window=true":       "primary-accept-window (--primary-accept-window)",
	} {
		key, value, _ := strings.Cut(setting, "=")
		c, err := Load(Input{Flags: map[string]string{key: value}})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Newer(12), ", "); got != want || c.Newer(13) != nil {
			t.Errorf("%s: got %q and %q, want %q and nothing", setting, got, c.Newer(13), want)
		}
	}
}
