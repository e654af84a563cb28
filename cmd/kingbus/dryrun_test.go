package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/repair"
)

// TestDryRunList: each command that destroys data takes --dry-run, and docs/stability.md names it. A verb that
// sounds destructive needs a decision.
func TestDryRunList(t *testing.T) {
	destroys := []string{
		"backup unpin", "binlog purge", "config reset", "config set", "node remove", "node token revoke", "recover",
		"server leave", "server rejoin", "server remove", "slot drop", "source emergency", "failover",
		"source new-history", "source reset", "token revoke", "user drop", "backup create",
	}
	keeps := []string{
		"finding revoke", // `finding accept` takes it back
		"replica kill",   // the replica reconnects
	}
	verbs := strings.Fields(
		"clear delete discard drop erase expire forget kill prune purge rebuild remove reset revoke",
	)
	page, found := string(read(t, "../../docs/stability.md")), 0
	for _, cmd := range commands(t) {
		name := strings.TrimPrefix(cmd.CommandPath(), "kingbus ")
		switch {
		case slices.Contains(destroys, name):
			found++
			if cmd.Flags().Lookup("dry-run") == nil || !strings.Contains(page, "`"+name+"`") {
				t.Errorf("%s lacks --dry-run, or its entry in stability.md", name)
			}
		case slices.Contains(verbs, cmd.Name()) && !slices.Contains(keeps, name):
			t.Errorf("does %s destroy data? Add it to one of the lists", name)
		}
	}
	if found != len(destroys) {
		t.Errorf("only %d of %d commands exist", found, len(destroys))
	}
}

// cannedNode has a response for each of some requests, like "GET /slots". Any other change fails the test. The
// result runs a command line against it.
func cannedNode(t *testing.T, responses map[string]string) func(line string) result {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, known := responses[r.Method+" "+strings.TrimPrefix(r.URL.Path, "/api/v1")]
		if known {
			_, _ = io.WriteString(w, body)
			return
		}
		if r.Method != http.MethodGet {
			t.Errorf("the node has got %s %s", r.Method, r.URL)
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(node.Close)
	token := writeFile(t, "token", "0123456789abcdef0123456789abcdef")
	return func(line string) result {
		return call(t, nil, append(strings.Fields(line), "--admin", node.URL, "--admin-token-file", token)...)
	}
}

// TestDryRun: these dry runs only read, so they are safe with a node of any version.
func TestDryRun(t *testing.T) {
	ask := cannedNode(t, map[string]string{
		"GET /slots":   `[{"name": "orders", "held_bytes": 2048}]`,
		"GET /users":   `[{"user": "repl", "host": "app"}]`,
		"GET /tokens":  `{"tokens": [{"name": "ann"}]}`,
		"GET /servers": `[{"name": "db1", "source": true}]`,
		"GET /source":  `{}`,
		"GET /cluster": `{"members": [{"name": "n1"}, {"name": "n2"}, {"name": "n3", "learner": true}]}`,
		"GET /variables": `[{"name": "binlog_expire_logs_seconds", "setting": "retain-age", "unit": "seconds",
			"value": "172800", "own": "0"}]`,
	})
	for line, want := range map[string]string{
		"slot drop orders":               "releases 2",
		"user drop repl@APP":             "would be dropped",
		"token revoke ann":               "would be revoked",
		"server remove db1":              "THE SOURCE db1",
		"source reset":                   "must be stopped first",
		"node remove n2":                 "remain: 1",
		"node remove n3":                 "the learner",
		"node remove n4":                 "not a member",
		"config set retain-age=1d --yes": `is "2d", and would be "1d"`,
		"config set retain-age=1h":       "purge --before 1h --dry-run",
		"config reset retain-age":        `would be "0" on this node`,
	} {
		if r := ask(line + " --dry-run"); r.code != 0 || !strings.Contains(r.stdout, want) {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
		r, got := ask(line+" --dry-run --json"), cli.Changed{Done: true}
		if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || got.Done {
			t.Errorf("%s --json: %+v", line, r)
		}
	}
	for _, line := range []string{
		"slot drop x", "user drop repl", "token revoke x", "server remove x", "config set x=1", "config reset x",
	} {
		if r := ask(line + " --dry-run"); r.code != cli.ExitFailed || r.stdout != "" {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

// TestRetentionDryRun: without the leader's answer, the loss is unknown, and not nothing.
func TestRetentionDryRun(t *testing.T) {
	for _, c := range []struct {
		answer, want string
		code         int
	}{
		{`{"files": 2, "newest": "b.000002", "backups": 1}`, "remove 1 of the backups and 2 files", 0},
		{`{}`, "remove nothing", 0},
		{`<html>`, "it is unknown", 9},
	} {
		r := cannedNode(t, map[string]string{
			"GET /variables":          `[{"name": "kingbus_archive_retain_monthly", "value": "6"}]`,
			"POST /variables/preview": c.answer,
		})("config set archive-retain-monthly=1 --yes --dry-run --strict")
		if r.code != c.code || !strings.Contains(r.stdout, c.want) {
			t.Errorf("%s: %+v, want %q and exit code %d", c.answer, r, c.want, c.code)
		}
	}
}

// TestRecoverDryRun: --dry-run outranks both names of the confirmation.
func TestRecoverDryRun(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	var clusters []uint64
	for _, flags := range []string{"--dry-run", "--dry-run --yes", "--dry-run --yes-i-know-that-data-can-be-lost",
		"--yes"} {
		r := call(t, nil, append([]string{"recover", "--data-dir", dir, "--json"}, strings.Fields(flags)...)...)
		var got repair.Recovered
		err := json.Unmarshal([]byte(r.stdout), &got)
		if err != nil || r.code != 0 || got.Done != (flags == "--yes") ||
			strings.Contains(r.stderr, "Done") != got.Done {
			t.Fatalf("%s: %+v, %v", flags, r, err)
		}
		clusters = append(clusters, got.Cluster)
	}
	if len(slices.Compact(clusters)) != 1 {
		t.Error("a dry run has made a new cluster")
	}
}

// TestDryRunShowsCopy: "it needs no rewind" must not hide that the same flags would erase the server.
func TestDryRunShowsCopy(t *testing.T) {
	for plan, want := range map[string]string{`{"from": "db2"}`: "ALL DATA", `{}`: "needs no rewind"} {
		ask := cannedNode(t, map[string]string{"POST /servers/db1/rewind": `{}`, "POST /servers/db1/rebuild": plan})
		if r := ask(
			"server rejoin db1 --rewind --rebuild --dry-run",
		); r.code != 0 ||
			!strings.Contains(r.stdout, want) {
			t.Errorf("%s: %+v", plan, r)
		}
	}
}

// TestBackupDryRun: the dry run names the files that a copy would lose, and leaves them.
func TestBackupDryRun(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "mysql"), 0o700); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{
		"mariadbd":              "#!/bin/sh\necho 'mariadbd  Ver 11.8.9-MariaDB for Linux'\n",
		"mysql/global_priv.frm": "", "key.pem": "", "binlog.index": "/elsewhere/binlog.000001\n",
		"binlog.000001": "\xfebin" + strings.Repeat("\x00", 21) + "11.8.9-MariaDB" + strings.Repeat("\x00", 50),
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{"backup", "create", "--dry-run", "--from-dir", dir, "--mysqld", filepath.Join(dir, "mariadbd")}
	if r := call(t, nil, args...); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "add --confirm-clone") {
		t.Errorf("with a server that does not show its options: %+v", r)
	}
	args = append(args, "--confirm-clone")
	r := call(t, nil, args...)
	if r.code != 0 || !strings.Contains(r.stdout, ": binlog.000001, binlog.index, key.pem\n") {
		t.Errorf("%+v", r)
	}
	if r := call(t, nil, append(args, "--resume")...); r.code != cli.ExitUsage {
		t.Errorf("with --resume: %+v", r)
	}
	for name, text := range files {
		if string(read(t, filepath.Join(dir, name))) != text {
			t.Errorf("%s has changed", name)
		}
	}
}

// TestDryRunOfStoredSwitch: the steps of the last switchover must not look like those of the dry run.
func TestDryRunOfStoredSwitch(t *testing.T) {
	ask := cannedNode(t, map[string]string{"GET /source/switch": `{"to": "db2", "step": "done"}`})
	if r := ask("source switch --dry-run"); r.code != 0 || !strings.Contains(r.stdout, "stored result") {
		t.Errorf("%+v", r)
	}
}
