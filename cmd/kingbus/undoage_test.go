package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// TestPrintedUndoHasNoAge: each command that a refused undo prints selects the transactions of that undo, also later.
func TestPrintedUndoHasNoAge(t *testing.T) {
	const (
		since, until = "2026-01-31T13:00:00Z", "2026-01-31T13:59:40.5Z"
		times        = `"range": {"since": "` + since + `", "until": "` + until + `"}`
		both         = `--since[ =]` + since + ` .*--until[ =]` + until
		groups       = `"groups": [{"min_rows": 2}], "doubts": [{"code": "groups"}]`
	)
	for _, c := range []struct {
		flags, reply, want string
		commands           int
	}{
		{"--since 1h --until 20s", `{"plan": {` + times + `, "doubts": [{"code": "split"}]}}`, both, 1},
		{"--since=1h", `{"plan": {` + times + `, "doubts": [{"code": "check"}]}}`, both, 2},
		{"--since 1h --until now", `{"plan": {` + times + `, ` + groups + `}}`, both, 2},
		{"--since 1h --until 2999-01-01", `{"plan": {` + times + `, "later_cancels": true}}`, both, 1},
		{"--since 1h", `{"plan": {` + times + `, "changed": 1}}`, both, 1},
		{"--since 1h", `{"error": "a", "next": "add --new-table. ", "flags": "--new-table", ` + times + `}`, both, 1},
		{"--until 2026-01-30", `{"plan": {` + times + `, "changed": 1}}`, `--until 2026-01-30 `, 1},
		// A node of 0.10.0 names no range.
		{"--since 1h --until 20s", `{"plan": {"changed": 1}}`, `--since 20\S+Z --until 20\S+Z `, 1},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if strings.HasPrefix(c.reply, `{"error"`) {
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(http.StatusConflict)
			}
			_, _ = io.WriteString(w, c.reply+"\n")
		}))
		args := append(strings.Fields("undo "+c.flags), "--table", "a\nb", "--admin", node.URL)
		r := call(t, nil, args...)
		node.Close()
		printed := regexp.MustCompile(`(?m)^  kingbus undo .*`).FindAllString(r.stderr, -1)
		if len(printed) != c.commands {
			t.Errorf("%s with %s: got %+v", c.flags, c.reply, r)
		}
		for _, command := range printed {
			if !regexp.MustCompile(c.want).MatchString(command) || !strings.Contains(command, `a\012b'`) ||
				strings.Count(command, "--since") > 1 || strings.Count(command, "--until") != 1 {
				t.Errorf("%s with %s: got %s", c.flags, c.reply, command)
			}
		}
	}
}
