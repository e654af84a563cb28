package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
)

// TestSearchResponses: only a response that ends with done is a success, and no text of a node drives
// the terminal.
func TestSearchResponses(t *testing.T) {
	t.Parallel()
	const match = `{"match": {"gtid": "0-1-5\u001b", "statements": [{"kind": "ddl", "text": "DROP \u009b\u202e"}]}}` +
		"\n"
	for _, c := range []struct {
		status     int
		body, want string
		code       int
	}{
		{200, match + `{"done": {"matches": 1}}`, "1 transaction matches", 0},
		{200, match + `{"done": {"incomplete": true}}`, "may be missing", cli.ExitUnknown},
		{200, match, "before the search had ended", cli.ExitFailed},
		{200, match + `{"failure": {"error": "no disk", "code": "internal"}}`, "no disk", cli.ExitFailed},
		{404, `{"error": "unknown path: /api/v1/search", "code": "not_found"}`, "unknown path", cli.ExitFailed},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		defer node.Close()
		for _, format := range []string{"--json=false", "--json"} {
			r := call(t, nil, "binlog", "search", format, "--admin-listen", node.Listener.Addr().String())
			said := strings.Contains(r.stderr, c.want) || format == "--json" && c.code == 0
			if r.code != c.code || !said || strings.ContainsAny(r.stdout, "\x1b\u009b\u202e") {
				t.Errorf("%s, %s: %+v", c.body, format, r)
			}
		}
	}
}
