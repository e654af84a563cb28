package main

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/repair"
	"kingbus/internal/admin/api"
	"kingbus/internal/storage/archive/upload"
)

// TestRecoverInit: a new machine needs only the archive and its key, and gets the settings of the lost node.
func TestRecoverInit(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	url, private := "file://"+t.TempDir(), call(t, nil, "archive", "key").stdout
	key, wrong := writeFile(t, "key", private), writeFile(t, "wrong", call(t, nil, "archive", "key").stdout)
	old := serveNode(t, dir, "--archive", url, "--archive-lag", "200ms", "--archive-identity-file", key,
		"--failover", "auto", "--primary-networks", "10.0.1.0/24", "--switch-hook", "/bin/true")
	old.awaitStatus("a complete archive", func(st api.Status) bool {
		a := st.Archive
		return a != nil && a.Files == 1 && a.BehindBytes == 0 && a.Settings == upload.SettingsArchived
	})
	old.stop()

	m := newMachine(t, "k1")
	args := func(key string, more ...string) []string {
		return slices.Concat([]string{"recover", "--init", "--from-archive", url, "--take-over-archive"},
			[]string{"--archive-identity-file", key}, more)
	}
	m.refused("", cli.ExitUsage, "needs --init", "recover", "--from-archive", url)
	m.refused("", cli.ExitUsage, "needs --from-archive", "recover", "--init")
	m.refused("", cli.ExitFailed, "key", args(wrong, "--yes")...)
	m.refused("", cli.ExitFailed, "key", args("", "--yes")...)
	m.refused("", cli.ExitFailed, "no terminal", args(key)...)
	m.refused("", 0, "failover=auto", args(key, "--dry-run")...)

	var got repair.RecoveredArchive
	r := m.run("", m.args(args(key, "--yes", "--json")...)...)
	if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || !got.Done ||
		!slices.Contains(got.Machine.Lost, "switch-hook") || !strings.Contains(r.stderr, "The CA is new") {
		t.Fatalf("%v: %+v", err, r)
	}
	settings := string(read(t, m.path("kingbus.yaml")))
	if kept := string(read(t, m.path("keys/archive.key"))); strings.TrimSpace(kept) != strings.TrimSpace(private) ||
		!strings.Contains(settings, "primary-networks: 10.0.1.0/24") || strings.Contains(settings, "hook") {
		t.Errorf("the key differs, or the settings are\n%s", settings)
	}
	m.expect(m.run("", m.args(args(key, "--yes")...)...), cli.ExitFailed, "a node already")

	// The command was interrupted after it had written the settings: with the binlog, and before that.
	for _, lose := range []string{"nothing", "data"} {
		if err := os.WriteFile(m.path("unfinished"), []byte(`{"command":"recover"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(m.path(lose)); err != nil {
			t.Fatal(err)
		}
		m.expect(m.run("", m.args(args(key, "--yes")...)...), 0, "continuing with the settings", "kingbus serve")
	}
	if now := string(read(t, m.path("kingbus.yaml"))); now != settings {
		t.Errorf("a repeated run has changed the settings to\n%s", now)
	}
	m.start()
	m.expect(m.insist("", "status"), 0, "binlog.000002")
}
