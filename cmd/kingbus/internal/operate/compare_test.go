package operate

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/lexer"
)

// recordAt gives a difference to a node that knows db1 and r1 by the UUIDs a and b. The replica has shown a UUID.
func recordAt(t *testing.T, status int, shown string, listing error) Compared {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var got roster.Result
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || got.Source != "a" || got.Replica != "b" {
			status = http.StatusNotFound
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "{}")
	}))
	defer node.Close()
	r := comparing{c: &cli.Client{Client: api.NewClient(api.Config{URL: node.URL})}}
	return r.record(t.Context(), compare.Result{
		Verdict: compare.Different, Source: compare.Server{UUID: "a"}, Replica: compare.Server{UUID: shown},
		Tables: []compare.Table{
			{TableName: lexer.TableName{Schema: "d", Table: "t"}, Verdict: compare.Different, Different: 2},
		},
	}, mysqlctl.Server{Name: "db1", UUID: "a"}, mysqlctl.Server{Name: "r1", UUID: "b"}, nil, listing)
}

// TestUnrecordedComparison: a token that may only look, a held upgrade and an older node do not hide the result.
func TestUnrecordedComparison(t *testing.T) {
	for status, listing := range map[int]error{
		http.StatusForbidden: nil, http.StatusConflict: nil, http.StatusOK: errors.New("the node is too old"),
	} {
		out := recordAt(t, status, "b", listing)
		text := comparedText(out, false)
		if out.Recorded || !strings.Contains(strings.Join(out.Warnings, ""), "has not recorded") ||
			!strings.Contains(text, "d.t: 2 rows") || !strings.Contains(text, "how to replace the data of r1") {
			t.Errorf("%d: got %+v\n%s", status, out, text)
		}
	}
}

// TestComparisonAfterRestore: a restored MySQL has a new UUID, but the cluster knows it by the former one.
func TestComparisonAfterRestore(t *testing.T) {
	if out := recordAt(t, http.StatusOK, "new", nil); !out.Recorded {
		t.Errorf("got %+v", out)
	}
}
