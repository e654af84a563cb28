package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/test/kit/wait"
)

// TestCheckWithoutSource: the read-only token is enough, and the exit code is that of the answer.
func TestCheckWithoutSource(t *testing.T) {
	t.Parallel()
	d := serveNode(t, t.TempDir())
	readOnly := filepath.Join(d.dir, "keys", "admin-read-token")
	wait.For(t, "a leader", func() error {
		r := d.call("check", "--admin-token-file", readOnly)
		return wait.That(
			r.code == cli.ExitNotReached && strings.Contains(r.stdout, "1. the cluster has no source"),
			"%+v",
			r,
		)
	})
	r := d.want(cli.ExitNotReached, []string{"CDC  NO", "a single node", "no retention"}, "check", "--goal", "CDC")
	if strings.Contains(r.stdout, "failover=auto") || r.stderr != "" {
		t.Errorf("%+v", r)
	}
	d.want(cli.ExitNotReached, []string{"kingbus config set failover=auto"}, "check")
	d.want(0, nil, "config", "set", "failover=auto")
	wait.For(t, "the obstacle is gone", func() error {
		r := d.call("check")
		return wait.That(r.code == cli.ExitNotReached && !strings.Contains(r.stdout, "failover=auto"), "%+v", r)
	})
	d.want(cli.ExitUsage, []string{`did you mean "failover"?`}, "check", "--goal", "fail-over")
	d.want(cli.ExitUsage, []string{"need the address"}, "check", "--user", "root")
	d.want(cli.ExitUsage, []string{"not shown"}, "check", "root:"+secret+"@tcp(db1)/")
	d.want(cli.ExitUnknown, []string{"UNKNOWN", "cannot be read"}, "check", d.mysql, "--user", "nobody",
		"--password-file", writeFile(t, "pw", secret))
}

// TestCheckOldNode: a node that cannot check gives no answer.
func TestCheckOldNode(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		refusal := api.Failure{Error: "unknown path: " + r.URL.Path, Code: api.CodeNotFound}
		if err := cli.WriteJSON(w, refusal); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	if r := call(t, nil, "check", "--admin", node.URL); r.code != cli.ExitFailed ||
		!strings.Contains(r.stderr, "unknown path") {
		t.Errorf("%+v", r)
	}
}

// TestCheckUndo: undo changes the exit code only with --goal undo.
func TestCheckUndo(t *testing.T) {
	const undo = `, "undo": {"goal": "undo", "answer": "no", ` +
		`"obstacles": [{"id": "no_definitions", "goals": ["undo"]}]}`
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"answer": "yes", "goals": [{"goal": "cdc", "answer": "yes"}]` + undo + "}"))
	}))
	defer node.Close()
	r := call(t, nil, "check", "--admin", node.URL)
	if r.code != 0 || !strings.Contains(r.stdout, "undo  NO") {
		t.Errorf("%+v", r)
	}
	if r = call(t, nil, "check", "--admin", node.URL, "--goal", "undo"); r.code != cli.ExitNotReached {
		t.Errorf("with the goal: %+v", r)
	}
}

// TestCheckOrder: blocked writes come first, and an unused goal counts only on request.
func TestCheckOrder(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"goals": [{"goal": "cdc", "answer": "no"}], "unused": ["cdc"],
			"obstacles": [{"id": "no_cdc_account", "goals": ["cdc"]}, {"id": "binlog_format", "goals": ["cdc"]}],
			"warnings": [{"id": "few_nodes"}, {"id": "writes_blocked", "text": "read-only"}]}`))
	}))
	defer node.Close()
	r := call(t, nil, "check", "--admin", node.URL)
	if r.code != 0 || !strings.HasPrefix(r.stdout, "NOW: read-only [writes_blocked]\n") ||
		strings.Contains(r.stdout, "no_cdc_account") || !strings.Contains(r.stdout, "binlog_format") {
		t.Errorf("%+v", r)
	}
	r = call(t, nil, "check", "--admin", node.URL, "--goal", "cdc")
	if r.code != cli.ExitNotReached || !strings.Contains(r.stdout, "CDC  NO  see 1, 2") {
		t.Errorf("%+v", r)
	}
}
