package main

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/setup"
)

// TestInitBadInput: init checks its flags before it writes anything.
func TestInitBadInput(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "k1")
	for text, flags := range map[string][]string{
		"expands neither ~":        {"--data-dir=~/data"},
		"--config: kingbus expand": {"--config=$HOME/kingbus.yaml"},
		"--host 0.0.0.0 is not":    {"--host", "0.0.0.0"},
		"--failover":               {"--failover", "maybe"},
		"--retain-size":            {"--retain-size", "much"},
		"add a unit":               {"--retain-size", "500"},
		"write file:///srv":        {"--archive", "/srv/archive"},
		"mount the directory":      {"--archive", "file://" + m.path("missing")},
		"without a login":          {"--archive", "s3://user:" + secret + "@bucket"},
		"a port that is not 0":     {"--mysql-listen", "127.0.0.1:0"},
		"address already in use":   {"--mysql-listen", m.api},
		"the name of a node":       {"--node-name", "-k"},
		"kingbus server prepare":   {"--source", "db1"},
		"it contains a password":   {"--source", "mysql://repl:" + secret + "@127.0.0.1"},
		"needs --source-password-": {"--source", "mysql://repl@" + m.api},
		"needs --source\n":         {"--source-password-file", "-"},
	} {
		m.refused("", cli.ExitUsage, text, append([]string{"init"}, flags...)...)
	}
	m.refused(secret, cli.ExitFailed, "log in to the source", "init", "--source", "mysql://repl@"+m.api,
		"--source-password-file", "-")
}

// TestInitReplacesPackagedSettings: the file of the package is no installation. A disk that is too small
// and an archive that is in use get a warning.
func TestInitReplacesPackagedSettings(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "k1")
	text, err := os.ReadFile("../../packaging/kingbus.yaml")
	if err := errors.Join(err, os.WriteFile(m.path("kingbus.yaml"), text, 0o600)); err != nil {
		t.Fatal(err)
	}
	r := m.run("", m.args("init", "--json", "--retain-size", "900000TB", "--archive", "file://"+m.dir)...)
	var got setup.Result
	if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || got.Done || len(got.Next) != 1 ||
		len(got.Warnings) != 2 {
		t.Fatalf("%v: %+v", err, r)
	}
	m.expect(m.run("", "config", "check", m.path("kingbus.yaml")), 0, "is fine")
}

// TestInitProduction: the flags of the operator win, and a refusal writes nothing.
func TestInitProduction(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "k1")
	flags := []string{"--production", "--archive", "file://" + t.TempDir(), "--primary-listen", "127.0.0.1:1"}
	refused := func(text string, more ...string) {
		t.Helper()
		m.refused("", cli.ExitUsage, text, slices.Concat([]string{"init"}, flags, more)...)
	}
	refused("needs --primary-networks")
	refused("needs --primary-networks", "--primary-networks", " ,")
	refused("needs --primary-networks", "--production=false", "--primary-listen=0.0.0.0:1")
	refused("needs --archive", "--archive=")
	refused("other than root", "--archive-gid=0")
	flags = append(flags, "--primary-listen=")
	refused("is no IP address", "--primary-networks", "app1")
	used := t.TempDir()
	if err := os.Mkdir(used+"/cluster", 0o700); err != nil {
		t.Fatal(err)
	}
	refused("is not empty", "--archive", "file://"+used)

	flags = append(flags, "--json", "--failover-limit=5", "--inject-empty=false", "--primary-networks=10.0.1.0/24")
	r := m.run("", m.args(append([]string{"init"}, flags...)...)...)
	want := map[string]string{
		"failover": "auto", "failover-limit": "5", "rejoin": "rewind", "inject-empty": "false",
		"archive-retain-age": "14d", "primary-listen": "none", "primary-networks": "10.0.1.0/24",
	}
	var got setup.Result
	if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || !maps.Equal(got.Chosen, want) {
		t.Fatalf("%v: %+v", err, r)
	}
}
