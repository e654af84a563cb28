package enroll

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/need"
)

var testBundle = sync.OnceValues(func() (Bundle, error) {
	return NewBundle(map[string]string{"archive": "s3://b/k #1?region=x", "retain-size": "1GiB"}, true, time.Now())
})

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMachine(t *testing.T) (Machine, Local) {
	dir := t.TempDir()
	return Machine{Settings: filepath.Join(dir, "kingbus.yaml")}, Local{
		Settings: map[string]string{"data-dir": filepath.Join(dir, "data"), "peer-listen": "[::1]:8407"},
		Hosts:    []string{"k1"},
	}
}

func TestInspect(t *testing.T) {
	need.RaceInSoak(t)
	const unfinished = `{"command": "join", "claim": "kept"}`
	for _, c := range []struct {
		files              map[string]string
		refused, installed bool
	}{
		{files: map[string]string{"data/lost+found/x": "", "kingbus.yaml": "data-dir: /var/lib/kingbus\n"}},
		{files: map[string]string{"unfinished": "{"}},
		{files: map[string]string{"unfinished": unfinished, "keys/settings.new": "", "keys.new/x": ""}},
		{files: map[string]string{"unfinished": unfinished, "kingbus.yaml": "join: true"}, installed: true},
		{files: map[string]string{"unfinished": `{"command": "init"}`, "kingbus.yaml": "join: true"}, refused: true},
		{files: map[string]string{"unfinished": unfinished, "keys/ca-key.pem": ""}, refused: true},
		{files: map[string]string{"kingbus.yaml": "data-dir: /data"}, refused: true},
		{files: map[string]string{"kingbus.yaml": "no: such"}, refused: true},
		{files: map[string]string{"data/identity": ""}, refused: true},
	} {
		m, l := newMachine(t)
		for name, text := range c.files {
			path := filepath.Join(filepath.Dir(m.Settings), name)
			check(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
		}
		p, err := m.Inspect("join", l.Settings["data-dir"])
		if errors.Is(err, ErrInstalled) != c.refused || err != nil && !c.refused || p.Installed != c.installed ||
			(p.Claim == "kept") != (c.files["unfinished"] == unfinished) {
			t.Errorf("%v: %+v, %v", c.files, p, err)
		}
		if err == nil && !p.Installed {
			b, err := testBundle()
			check(t, errors.Join(err, m.Install(b, l, time.Now())))
		}
	}
}

// TestBundleOf: a node passes on what it has got, and what its operator has added since.
func TestBundleOf(t *testing.T) {
	first, err := testBundle()
	check(t, err)
	m, l := newMachine(t)
	check(t, errors.Join(m.Install(first, l, time.Now()), m.Founded(), m.Founded()))
	cfg, err := config.Load(config.Input{
		File: m.Settings, Environ: []string{"KINGBUS_READS_PASSWORD=other"},
		Flags: map[string]string{"primary-listen": "0.0.0.0:3306", "memory-limit": "1GiB", "log-level": "warn"},
	})
	check(t, err)
	got, err := BundleOf(cfg, func(name string) string { return map[string]string{"AWS_REGION": "x"}[name] })
	check(t, err)
	settings, files := maps.Clone(first.Settings), maps.Clone(first.Files)
	settings["primary-listen"], settings["log-level"], files["reads-password-file"] = "0.0.0.0:3306", "warn", []byte(
		"other\n",
	)
	if !cfg.Peers.Join || !maps.Equal(got.Settings, settings) || !maps.EqualFunc(got.Files, files, slices.Equal) {
		t.Errorf("got %v and the files %v", got.Settings, slices.Sorted(maps.Keys(got.Files)))
	}

	m, l = newMachine(t)
	m.Service = &machine.Owner{UID: os.Getuid(), GID: os.Getgid()}
	check(t, m.Install(got, l, time.Now()))
	for name, want := range map[string]fs.FileMode{
		"kingbus.yaml": 0o640, "environment": 0o600, "keys": 0o750, "keys/ca-key.pem": 0o640, "keys/tls": 0o750,
	} {
		info, err := os.Stat(filepath.Join(filepath.Dir(m.Settings), name))
		check(t, err)
		if info.Mode().Perm() != want {
			t.Errorf("%s has the mode %s", name, info.Mode())
		}
	}
}

// TestInstallLeavesNothing: a bundle that this release cannot use changes nothing.
func TestInstallLeavesNothing(t *testing.T) {
	for want, change := range map[string]func(Bundle){
		"does not know": func(b Bundle) { b.Settings["newer"] = "1" },
		"../escape":     func(b Bundle) { b.Files["../escape"] = nil },
		"--reads-user":  func(b Bundle) { delete(b.Files, "reads-password-file") },
	} {
		b, err := testBundle()
		check(t, err)
		b.Settings, b.Files = maps.Clone(b.Settings), maps.Clone(b.Files)
		change(b)
		m, l := newMachine(t)
		if err := m.Install(b, l, time.Now()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		if left, err := os.ReadDir(filepath.Dir(m.Settings)); err != nil || len(left) > 0 {
			t.Errorf("%s: %v is left: %v", want, left, err)
		}
	}
}

func TestRetainSize(t *testing.T) {
	for free, want := range map[uint64]string{0: "1MiB", 3 << 30: "1536MiB", 101 << 30: "50GiB"} {
		if got := RetainSize(free); got != want {
			t.Errorf("%d: got %s, want %s", free, got, want)
		}
	}
	for size, warnings := range map[uint64]int{0: 0, 75: 0, 76: 1} {
		if got := (Bundle{RetainSize: size << 30}).Warnings(100 << 30); len(got) != warnings {
			t.Errorf("%d GiB: %q", size, got)
		}
	}
}
