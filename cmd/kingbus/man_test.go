package main

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

// TestMan: there is a manual page for each command, and groff finds no errors in them.
func TestMan(t *testing.T) {
	dir := t.TempDir()
	if r := call(t, nil, "man", dir); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	pages, err := filepath.Glob(filepath.Join(dir, "*.1"))
	if err != nil || len(pages) < 100 {
		t.Fatalf("%d pages: %v", len(pages), err)
	}
	for page, want := range map[string][]string{
		"kingbus.1":                {"Exit codes:", "kingbus-status(1)"},
		"kingbus-serve.1":          {"--data-dir", "KINGBUS_DATA_DIR"},
		"kingbus-restore-table.1":  {"'DATABASE.*'", "an administrator of the source"},
		"kingbus-restore-replay.1": {"ON *.*:"},
		"kingbus-source-switch.1":  {"kingbus source switch db2 --dry-run"},
	} {
		text := strings.ReplaceAll(string(read(t, filepath.Join(dir, page))), `\&`, "") // roff prints nothing for it
		for _, w := range want {
			if !strings.Contains(text, w) {
				t.Errorf("%s has no %s", page, w)
			}
		}
	}
	t.Run("groff", func(t *testing.T) {
		groff := need.Program(t, "groff")
		for _, page := range pages {
			var warnings bytes.Buffer
			cmd := exec.CommandContext(t.Context(), groff, "-Kutf8", "-man", "-ww", "-Tutf8", page)
			cmd.Stderr = &warnings
			if err := cmd.Run(); err != nil || warnings.Len() > 0 {
				t.Errorf("%s: %v: %s", page, err, &warnings)
			}
		}
	})
}
