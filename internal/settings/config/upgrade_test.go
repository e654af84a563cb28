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

// TestNewer: the list names what 0.9.0 refuses, with its origin.
func TestNewer(t *testing.T) {
	for setting, want := range map[string]string{
		"loopback-clients=auto":            "",
		"failover-accept-loss=true":        "",
		"failover-accept-loss=after-crash": "the value of failover-accept-loss (--failover-accept-loss)",
		"source-tls=pinned":                "",
		"source-tls=VERIFY_CA":             "",
		"source-tls=auto":                  "the value auto of source-tls (--source-tls)",
		"archive-unencrypted=true":         "archive-unencrypted (--archive-unencrypted)",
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
