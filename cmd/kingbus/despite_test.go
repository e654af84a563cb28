package main

import (
	"regexp"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
)

// TestDespite: a known reason stops a command, and the printed command goes on. A canned node fails each request that
// it lacks, so a refused command has not asked for its change.
func TestDespite(t *testing.T) {
	type node = map[string]string
	replay := "restore replay 127.0.0.1:1 --user a --password-file " + writeFile(t, "pw", secret)
	plan := func(kind string) node {
		return node{
			"POST /restore/plan": `{"next": {"gtid": "0-1-7"}, "warnings": ["a"], "doubts": [{"kind": "` + kind +
				`", "text": "a"}]}`,
		}
	}
	rebuild := func(doubts string) node {
		return node{"POST /servers/db1/rebuild": `{"from": "db2", "warnings": ["a"], "doubts": [` + doubts + `]}`}
	}
	joined := func(findings string) node {
		return node{
			"POST /servers/db1/rejoin": "", "GET /variables": "[]",
			"GET /servers": `[{"name": "db1", "state": {}, "findings": [` + findings + `]}]`,
		}
	}
	const force = "server rejoin db1 --rebuild --force-copy"
	for _, c := range []struct {
		line string
		node node
		code int
		next string // the printed command
	}{
		{replay + " --to latest", plan("statement"), 1, replay + " --to latest --despite statement"},
		{replay + " --to 2h", plan("statement"), 1, replay + " --before-gtid 0-1-7 --despite statement"},
		{
			replay + " --to=latest --despite memory", plan("import"), 1,
			replay + " --to=latest --despite memory --despite import",
		},
		{"switchover db2 --despite loss", nil, cli.ExitUsage, ""},
		{replay + " --to latest --dry-run --strict --despite memory,import", plan("import"), 0, ""},
		{replay + " --to latest --dry-run --skip-gtid 0-1-5", plan("skip"), 0, ""},
		{replay + " --to latest --despite all", plan("import"), cli.ExitUsage, ""},
		{force, rebuild(`{"code": "skips_errors"}`), 1, force + " --despite skips_errors"},
		{force, rebuild(`{"code": "unverified_copy"}`), 1, force + " --despite unverified_copy"},
		{force + " --dry-run", rebuild(`{"code": "rows_differ", "accepted": true}`), 0, ""},
		{"server rejoin db1", joined(`{"id": "crashed_relaxed"}`), cli.ExitDoubt, ""},
		{"server rejoin db1 --despite crashed_relaxed", joined(`{"id": "crashed_relaxed"}`), 0, ""},
		{"server rejoin db1", joined(`{"id": "rows_differ"}`), 0, ""},
		{"server rejoin db1 --rebuild", joined(`{"id": "rows_differ"}`), cli.ExitDoubt, ""},
		{"server rejoin db1 --rebuild", joined(`{"id": "rows_differ", "accepted": true}`), 0, ""},
	} {
		ask := cannedNode(t, c.node)
		r := ask(c.line)
		_, printed, _ := strings.Cut(r.stderr, "run:\n  kingbus ")
		printed = regexp.MustCompile(` --admin\S* \S+`).ReplaceAllString(printed, "") // ask adds them
		if r.code != c.code || strings.TrimSpace(printed) != c.next {
			t.Errorf("%s with %v: %+v\nwant %d and %q", c.line, c.node, r, c.code, c.next)
		}
		if c.next == "" {
			continue
		}
		if r := ask(c.next + " --dry-run"); r.code != 0 {
			t.Errorf("%s: %+v", c.next, r)
		}
	}
}
