package main

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/settings/follow"
)

// TestNewSource: the new cluster keeps nothing about the lost servers but the account at the source.
func TestNewSource(t *testing.T) {
	old := map[string]json.RawMessage{
		follow.Key: follow.Setting{Host: "db1", Port: 3306, User: "kingbus", Password: "secret"}.Encode(),
	}
	for _, key := range []string{"account/repl@%", "server/db1", "fence/r1", "switch", "guarantee", follow.PinnedKey} {
		old[key] = json.RawMessage("{}")
	}
	values, err := archiveOptions{host: "db2", port: 3307}.replaceSource(old)
	if err != nil {
		t.Fatal(err)
	}
	if keys := slices.Sorted(maps.Keys(values)); !slices.Equal(keys, []string{"account/repl@%", follow.Key}) {
		t.Errorf("the settings are %q", keys)
	}
	want := follow.Setting{Stopped: true, Host: "db2", Port: 3307, User: "kingbus", Password: "secret"}
	if got, err := follow.Decode(values[follow.Key]); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

// TestNewSourcePassword: a node sends the password in its settings only to their source. So the
// steps ask for the password, unless the cluster has it.
func TestNewSourcePassword(t *testing.T) {
	for _, known := range []bool{false, true} {
		steps := archivedSteps(recoveredArchive{NewSource: "db2:3306", Settings: true, hasPassword: known})
		if strings.Contains(steps, "kingbus source change --password-file") == known {
			t.Errorf("the cluster has the password: %t%s", known, steps)
		}
	}
}

func TestRecoverOptionsRefused(t *testing.T) {
	for flags, want := range map[string]string{
		"--new-source db1":                             "needs --from-archive",
		"--from-archive file:///x --new-source=":       "not the address of a server",
		"--from-archive file:///x --unlogged-gtids no": "--unlogged-gtids: ",
	} {
		r := call(t, nil, append([]string{"recover", "--data-dir", t.TempDir()}, strings.Fields(flags)...)...)
		if r.code != exitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}
