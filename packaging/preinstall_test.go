package packaging

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPreinstall: the package refuses only a machine whose running node has a data format before 11.
func TestPreinstall(t *testing.T) {
	node := func(format string) string {
		return `{"status": {"cluster": {"format": ` + format + `, "members": [{"max_format": 10}]}}}`
	}
	for name, tc := range map[string]struct {
		instances, call string
		refused         bool
	}{
		"fresh machine":    {"", "install", false},
		"stopped node":     {`[{"name": "kingbus", "error": "connection refused"}]`, "upgrade", false},
		"not added yet":    {node("0"), "upgrade", false},
		"0.9.0":            {node("11"), "upgrade", false},
		"a later format":   {node("100"), "2", false},
		"held":             {node("10"), "upgrade", true},
		"held, with rpm":   {node("10"), "2", true},
		"second instance":  {node("11") + ",\n" + node("9"), "upgrade", true},
		"a failed upgrade": {node("10"), "abort-upgrade", false},
	} {
		dir := t.TempDir()
		bin := filepath.Join(dir, "bin")
		err := errors.Join(os.Mkdir(bin, 0o755), os.WriteFile(bin+"/getent", []byte("#!/bin/sh\n"), 0o755))
		if tc.instances != "" {
			err = errors.Join(err, os.WriteFile(bin+"/kingbus", []byte("#!/bin/sh\necho '"+tc.instances+"'\n"), 0o755))
		}
		if err != nil {
			t.Fatal(err)
		}
		env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "KINGBUS_PREFIX=" + dir}
		out, err := command(t, env, "sh", "packaging/preinstall.sh", tc.call)
		if (err != nil) != tc.refused || strings.Contains(out, "kingbus upgrade finish") != tc.refused {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
