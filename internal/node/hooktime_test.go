package node

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/need"
)

// TestSlowHook: the error for a hook that kingbus has killed names the time limit.
func TestSlowHook(t *testing.T) {
	need.Long(t)
	hook := filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(hook, []byte("#!/bin/sh\nexec sleep 60\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	n := &Node{cfg: &config.Config{}}
	n.cfg.Source.SwitchHook = hook
	err := n.runHook(t.Context(), fleet.EventBefore, roster.Switch{From: "db1", To: "r1"})
	if err == nil || !regexp.MustCompile(`\b10 ?s\b`).MatchString(err.Error()) {
		t.Errorf("the error does not name the limit of %v: %v", hookTime, err)
	}
}
