package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
)

// aroundNode answers each search with one match. An old one refuses the new fields.
func aroundNode(t *testing.T) string {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var req map[string]any
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			t.Error(err)
		}
		body := `{"match": {"gtid": "0-1-5", "connection": 812, "tables": [{"name": "t", "deleted": 1}]}}` + "\n"
		if req["around"] != nil {
			body += `{"around": {"of": "0-1-5", "count": 2, "transactions": ["0-1-3", "0-1-5"], "history": 2, ` +
				`"tables": [{"name": "t\u001b"}]}}` + "\n"
		}
		_, _ = io.WriteString(w, body+`{"done": {"matches": 1}}`)
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func TestAround(t *testing.T) {
	t.Parallel()
	node := aroundNode(t)
	command := "\n  kingbus undo 0-1-3,0-1-5 --history 2 --admin-listen " + node + " --out undo-5.sql\n"
	for _, c := range []struct {
		address, flags string
		code           int
		stdout, stderr string
		around         bool // standard output has the transactions around the match
	}{
		{node, "", 0, " 812 ", command, false},
		{node, "--around", 0, command, "", true},
		{node, "--pause=5s", 0, command, "", true},
		{node, "--json", 0, `"match"`, "", false},
		{node, "--json --around", 0, `{"around":`, "", true},
		{node, "--pause=10ms", cli.ExitUsage, "", "--pause must be", false},
	} {
		r := call(t, nil, strings.Fields("binlog search --admin-listen "+c.address+" "+c.flags)...)
		if r.code != c.code || !strings.Contains(r.stdout, c.stdout) || !strings.Contains(r.stderr, c.stderr) ||
			strings.Contains(r.stdout, "0-1-3") != c.around || strings.Contains(r.stdout+r.stderr, "\x1b") {
			t.Errorf("%s: %+v", c.flags, r)
		}
	}
}
