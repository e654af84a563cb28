package main

import (
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/health"
)

// TestStrict: the flag turns a doubt into cli.ExitDoubt. Standard output and all other exit codes stay.
func TestStrict(t *testing.T) {
	type node = map[string]string
	checked := func(answer, warnings, restorable string) node {
		return node{
			"GET /check": `{"goals": [{"goal": "` + string(health.Recovery) + `", "answer": "` + answer + `"}, ` +
				`{"goal": "cdc", "answer": "yes"}], "unused": ["cdc"], "warnings": [` + warnings + `]}`,
			"GET /status": `{"verdict": {"restorable": {"code": "` + restorable + `"}}}`,
		}
	}
	joined := func(findings string) node {
		return node{
			"POST /servers/db1/rejoin": "", "GET /variables": "[]",
			"GET /servers": `[{"name": "db1", "state": {}, "findings": [` + findings + `]}]`,
		}
	}
	remarked := checked("yes", "", "backups")
	remarked["GET /check"] = strings.Replace(remarked["GET /check"], `"unused"`,
		`"remarks": [{"id": "never_compared"}, {"id": "tables_not_compared", "unknown": true}], "unused"`, 1)
	replay := "restore replay 127.0.0.1:1 --to latest --user a --dry-run --password-file " + writeFile(t, "pw", secret)
	for _, c := range []struct {
		line          string
		node          node
		plain, strict int
	}{
		{"check", checked("yes", "", "backups"), 0, 0},
		{"check", remarked, 0, 0},
		{"check", checked("yes", "", "archive"), 0, cli.ExitDoubt},
		{"check --goal cdc", checked("yes", "", "archive"), 0, 0},
		{"check --json", checked("yes", `{"id": "a"}`, "backups"), 0, cli.ExitDoubt},
		{"check", checked("yes", `{"id": "a", "accepted": true}`, "backups"), 0, 0},
		{"check", checked("yes", `{"id": "a", "goals": ["cdc"]}`, "backups"), 0, 0},
		{"check --goal cdc", checked("yes", `{"id": "a", "goals": ["cdc"]}`, "backups"), 0, cli.ExitDoubt},
		{"check", checked("no", `{"id": "a"}`, "archive"), cli.ExitNotReached, cli.ExitNotReached},
		{"server rejoin db1", joined(""), 0, 0},
		{"server rejoin db1 --rebuild", joined(""), 0, cli.ExitDoubt},
		{"server rejoin db1 --rewind --rebuild", joined(""), 0, 0},
		{"server handover db1", node{"POST /handover": `{"to": "db2"}`}, 0, 0},
		{"server handover db1", node{"POST /handover": `{"sessions_ended": true}`}, 0, cli.ExitDoubt},
		{"source failover", node{"POST /source/switch": `{"step": "done"}`}, 0, 0},
		{"source failover", node{"POST /source/switch": `{"step": "done", "warnings": ["a"]}`}, 0, cli.ExitDoubt},
		{"source failover --dry-run", node{"POST /source/switch": `{"error": "a"}`}, 0, cli.ExitDoubt},
		{"binlog purge --before 7d", node{"POST /binlogs/purge": `{}`}, 0, 0},
		{"binlog purge --before 7d", node{"POST /binlogs/purge": `{"held_back": true}`}, 0, cli.ExitDoubt},
		{"slot create a --user b", node{"POST /slots": "", "GET /users": "[]"}, 0, cli.ExitDoubt},
		{"undo 0-1-1", node{"POST /undo": `{"plan": {"complete": true}}` + "\n"}, 0, 0},
		{"undo 0-1-1", node{"POST /undo": `{"plan": {"complete": true, "warnings": ["a"]}}` + "\n"}, 0, cli.ExitDoubt},
		{replay, node{"POST /restore/plan": `{}`}, 0, 0},
		{replay, node{"POST /restore/plan": `{"warnings": ["a"]}`}, 0, cli.ExitDoubt},
	} {
		ask := cannedNode(t, c.node)
		plain, strict := ask(c.line), ask(c.line+" --strict")
		if plain.code != c.plain || strict.code != c.strict || plain.stdout != strict.stdout ||
			strings.Contains(strict.stderr, "--strict") != (c.strict == cli.ExitDoubt) {
			t.Errorf("%s with %v:\n%+v\n%+v\nwant %d and %d", c.line, c.node, plain, strict, c.plain, c.strict)
		}
	}
}
