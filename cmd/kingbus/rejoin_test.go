package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/mysql/gtid"
)

// TestRejoin lets a node refuse a server with a surplus. Its data may be replaced only after a
// confirmation, and after the surplus was saved.
func TestRejoin(t *testing.T) {
	surplus, err := gtid.ParseSet("3e11fa47-71ca-11e1-9e33-c80aa9429562:5-6")
	if err != nil {
		t.Fatal(err)
	}
	started := rejoin.Rebuild{From: "db2", Started: true}
	for name, tc := range map[string]struct {
		flag    string
		answers []rejoin.Rebuild
		says    string
		code    int
	}{
		"not confirmed":    {"--rebuild=false", nil, "never got", cli.ExitFailed},
		"no terminal":      {"--rebuild=false", nil, "needs --rebuild", cli.ExitFailed},
		"until it is done": {"--rebuild", []rejoin.Rebuild{started, {Done: true}}, "is a replica", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.WriteFile("db1-surplus.binlog", nil, 0o600); err != nil { // of `kingbus server surplus`
				t.Fatal(err)
			}
			mux := http.NewServeMux()
			answer := func(path string, f func() (int, any)) {
				mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
					status, v := f()
					w.WriteHeader(status)
					if err := json.NewEncoder(w).Encode(v); err != nil {
						t.Error(err)
					}
				})
			}
			answer("POST /api/v1/servers/db1/rejoin", func() (int, any) {
				return http.StatusConflict, api.Failure{
					Error: "it has errant transactions, which kingbus never got",
					Code:  api.CodeSurplus,
				}
			})
			answer("GET /api/v1/servers", func() (int, any) {
				return http.StatusOK, []fleet.Listed{
					{Server: mysqlctl.Server{Name: "db1"}, State: &mysqlctl.State{}, Errant: surplus},
				}
			})
			mux.HandleFunc("GET /api/v1/servers/db1/surplus", func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Trailer", api.SizeTrailer)
				_, _ = w.Write([]byte("binlog"))
				w.Header().Set(api.SizeTrailer, "6")
			})
			answer("GET /api/v1/servers/db1/rebuild", func() (int, any) {
				return http.StatusOK, rejoin.Rebuild{From: "db2"}
			})
			asked := 0
			answer("POST /api/v1/servers/db1/rebuild", func() (int, any) {
				if saved, err := os.ReadFile("db1-surplus-2.binlog"); err != nil || string(saved) != "binlog" {
					t.Errorf("the surplus was not saved: %q %v", saved, err)
				}
				asked++
				return http.StatusOK, tc.answers[asked-1]
			})
			node := httptest.NewServer(mux)
			defer node.Close()
			token := filepath.Join(t.TempDir(), "token")
			if err := os.WriteFile(token, []byte("0123456789abcdef0123456789abcdef"), 0o600); err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			code := run(
				t.Context(),
				[]string{"server", "rejoin", "db1", tc.flag, "--admin", node.URL, "--admin-token-file", token},
				cli.Process{Stdin: strings.NewReader("rebuild\n"), Stdout: &out, Stderr: &out},
			)
			if code != tc.code || !strings.Contains(out.String(), tc.says) || asked != len(tc.answers) {
				t.Errorf("exit code %d after %d requests: %s", code, asked, out.String())
			}
		})
	}
}

// TestRebuildWithoutNeed: an operator who wants a new copy learns that the server has got none.
func TestRebuildWithoutNeed(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/v1/servers/db1/rejoin", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	})
	node := httptest.NewServer(mux)
	defer node.Close()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("0123456789abcdef0123456789abcdef"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	args := []string{"server", "rejoin", "db1", "--rebuild", "--admin", node.URL, "--admin-token-file", token}
	code := run(t.Context(), args, cli.Process{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out})
	if code != 0 || !strings.Contains(out.String(), "db1 was not rebuilt") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
