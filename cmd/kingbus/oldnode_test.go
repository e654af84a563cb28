package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

// oldNode starts a fake of a node of 0.2.0, which refuses unknown fields. It returns its address,
// and the times of the requests that it accepts.
func oldNode(t *testing.T) (address string, times <-chan time.Time) {
	t.Helper()
	got := make(chan time.Time, 2)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			To           string
			Seconds      float64
			Before, Time time.Time
		}
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		var response any = struct{}{}
		switch err := d.Decode(&body); {
		case err != nil:
			w.WriteHeader(http.StatusBadRequest)
			response = api.Failure{Code: api.CodeBadRequest, Error: "the body is not a request: " + err.Error()}
		case strings.HasSuffix(r.URL.Path, "/purge"):
			got <- body.Before
		default:
			got <- body.Time
		}
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String(), got
}

// TestNewOptionAtOldNode: the command says that the node is too old for an option.
func TestNewOptionAtOldNode(t *testing.T) {
	t.Parallel()
	address, _ := oldNode(t)
	r := call(t, nil, "source", "switch", "db2", "--older", "--admin-listen", address)
	if r.code != cli.ExitFailed || !strings.Contains(r.stderr, "finish the upgrade") {
		t.Errorf("got %+v", r)
	}
}

// TestWholeRowsAtOldNode: a node that would undo by column writes no script.
func TestWholeRowsAtOldNode(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Transactions []string
			DryRun       bool `json:"dry_run"`
		}
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"code": "bad_request", "error": %q}`, "the body is not a request: "+err.Error())
			return
		}
		fmt.Fprintln(w, `{"plan": {"complete": true}}`)
	}))
	t.Cleanup(node.Close)
	args := []string{"undo", "0-1-100", "--admin-listen", node.Listener.Addr().String()}
	if r := call(t, nil, args...); r.code != 0 {
		t.Errorf("without the flag: %+v", r)
	}
	if r := call(t, nil, append(args, "--whole-rows")...); r.code == 0 || !strings.Contains(r.stderr, "upgrade") {
		t.Errorf("with the flag: %+v", r)
	}
}

// nodeOfFormat starts a fake of a node whose newest data format is format. It manages one server,
// and knows no other paths. nodeOfFormat returns its address.
func nodeOfFormat(t *testing.T, format int) string {
	t.Helper()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case api.OpListServers.Path:
			fmt.Fprint(w, `[{"name": "db1", "state": {"version": "8.0.33"}}]`)
		case api.OpGetCluster.Path:
			fmt.Fprintf(w, `{"name": "n2", "format": 3, "members": [{"name": "n1", "max_format": 3},
				{"name": "n2", "max_format": %d}, {"name": "n3", "max_format": 5}]}`, format)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintf(w, `{"code": "not_found", "error": "unknown path: %s"}`, r.URL.Path)
		}
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

// TestNewCommandAtOldNode: the command says that the node may be too old for it.
func TestNewCommandAtOldNode(t *testing.T) {
	t.Parallel()
	address := nodeOfFormat(t, 3)
	for _, command := range []string{"archive list", "archive verify", "console"} {
		r := call(t, nil, append(strings.Fields(command), "--admin-listen", address)...)
		if r.code != cli.ExitFailed || !strings.Contains(r.stderr, "finish the upgrade") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}
