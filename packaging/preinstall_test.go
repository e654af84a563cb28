package packaging

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPreinstall: the package refuses only a machine whose running node has a data format before 12, or relies on an
// open default. It prints the ways on for what it has found, and for nothing else.
func TestPreinstall(t *testing.T) {
	node := func(format string, defaults ...string) string {
		for i, d := range defaults {
			kind, permitted, _ := strings.Cut(d, " ")
			defaults[i] = fmt.Sprintf(`{"node": "n1", "kind": %q,`+"\n  "+`"permitted": %s}`, kind, permitted)
		}
		return `{"status": {"cluster": {"format": ` + format + `, "members": [{"max_format": 10}]}, "defaults": [` +
			strings.Join(defaults, ",") + `]}}`
	}
	ways := map[string][]string{
		"format":  {"kingbus upgrade finish", "stop all nodes"},
		"link":    {"source-tls=pinned", "source-tls=preferred"},
		"archive": {"kingbus archive key", "archive-unencrypted=true"},
		"port":    {"primary-networks=NETWORKS", "primary-networks=0.0.0.0/0,::/0"},
	}
	for name, tc := range map[string]struct{ instances, call, refused string }{
		"fresh machine":     {"", "install", ""},
		"stopped node":      {`[{"name": "kingbus", "error": "connection refused"}]`, "upgrade", ""},
		"not added yet":     {node("0"), "upgrade", ""},
		"0.10.0":            {node("12"), "upgrade", ""},
		"a later format":    {node("110"), "2", ""},
		"held":              {node("11"), "upgrade", "format"},
		"held, with rpm":    {node("11"), "2", "format"},
		"second instance":   {node("12") + ",\n" + node("9"), "upgrade", "format"},
		"a failed upgrade":  {node("11"), "abort-upgrade", ""},
		"closed defaults":   {node("12", "link false", "port false"), "upgrade", ""},
		"open link":         {node("12", "link true", "port false"), "upgrade", "link"},
		"recovered archive": {node("12", "archive false"), "upgrade", "archive"},
		"all open":          {node("12", "link true", "port true", "archive true"), "2", "link archive port"},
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
		if (err != nil) != (tc.refused != "") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		for reason, texts := range ways {
			for _, text := range texts {
				if want := strings.Contains(tc.refused, reason); strings.Contains(out, text) != want {
					t.Errorf("%s: the output has %q: want %v\n%s", name, text, want, out)
				}
			}
		}
	}
}
