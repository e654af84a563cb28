package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/budget"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
	"kingbus/test/kit/need"
)

var update = flag.Bool(
	"update",
	false,
	"generate openapi.json and docs/metrics.md (make docs)",
)

// openAPI has the parts of the description that the tests use.
type openAPI struct {
	Paths      map[string]map[string]operation
	Components struct{ Schemas object }
}

type operation struct {
	Security  *[]any
	Responses map[string]struct {
		Content map[string]struct{ Schema object }
	}
	RequestBody struct {
		Required bool
		Content  map[string]struct{ Schema object }
	}
}

func readDescription(t *testing.T) (o openAPI) {
	t.Helper()
	if err := json.Unmarshal(description, &o); err != nil {
		t.Fatal(err)
	}
	return o
}

func testRoutes(t *testing.T) []route {
	return newServer(t, sample(), exporter{}).routes(func(http.ResponseWriter, *http.Request) {})
}

// TestOpenAPI: openapi.json matches the code.
func TestOpenAPI(t *testing.T) {
	need.RaceInSoak(t)
	var want bytes.Buffer
	e := json.NewEncoder(&want)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(describe(t, testRoutes(t))); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("openapi.json", want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if !bytes.Equal(want.Bytes(), description) {
		t.Error("openapi.json is out of date: run make docs, " +
			"and check how the API has changed for its users")
	}
	w := httptest.NewRecorder()
	r := httptest.NewRequest("GET", "/api/v1/openapi.json", nil)
	r.Host = "localhost" // without a token
	newServer(t, sample(), exporter{}).Handler().ServeHTTP(w, r)
	if w.Code != 200 || !bytes.Equal(w.Body.Bytes(), description) ||
		w.Header().Get("Content-Type") != "application/json" {
		t.Errorf("served: %d %v", w.Code, w.Header())
	}
}

// TestDescribedErrors: the description lists exactly the codes that errors can have.
func TestDescribedErrors(t *testing.T) {
	code := readDescription(t).Components.Schemas["Failure"].(object)["properties"].(object)["code"].(object)
	var have []any
	for _, k := range kinds() {
		have = append(have, string(k.code))
	}
	if !slices.Equal(code["enum"].([]any), have) {
		t.Errorf("described: %v, existing: %v", code["enum"], have)
	}
}

// TestDescribedChanges: a generated client sends Content-Type only with a body, and a node refuses a
// change without that header. So the description must require a body for each change.
func TestDescribedChanges(t *testing.T) {
	for path, operations := range readDescription(t).Paths {
		for method, op := range operations {
			_, isJSON := op.RequestBody.Content[asJSON]
			if method != "get" && (!isJSON || !op.RequestBody.Required) {
				t.Errorf("%s %s does not require a JSON body", method, path)
			}
		}
	}
}

// bodyFor returns a body for an operation, with every field set.
func bodyFor(method, path string) string {
	if strings.EqualFold(method, http.MethodDelete) {
		return "{}"
	}
	switch path {
	case "/api/v1/cluster/nodes":
		return `{"name": "n4", "address": "d:1"}`
	case "/api/v1/comparisons/runs":
		return `{"machine": "db1", "every": 561600}`
	case "/api/v1/comparisons":
		return `{"source": "a", "replica": "b", "began": "2027-01-01T00:00:00Z", "equal": 1, "different": 0,
			"unverified": 0, "full": true}`
	case "/api/v1/cluster/join":
		return `{"token": "t", "name": "n4", "claim": "0123456789abcdef"}`
	case "/api/v1/console/session":
		return `{"code": "", "token": "` + testToken + `"}`
	case "/api/v1/source":
		return `{"host": "h", "port": 1, "user": "u", "password": "p", "heartbeat_seconds": 1.5,
			"ssl": true, "ssl_verify": true, "ssl_ca": "/c", "ssl_cert": "/c", "ssl_key": "/k", "get_public_key": true}`
	case "/api/v1/source/start":
		return `{"until": "b.000001:4"}`
	case "/api/v1/source/failover-pause":
		return `{"seconds":60}`
	case "/api/v1/source/switch":
		return `{"to": "db2", "seconds": 5, "dry_run": true, "failover": false, "promoted": false}`
	case "/api/v1/servers":
		return `{"name": "db2", "host": "127.0.0.1", "port": 1, "user": "u", "password": "p", "ca": "", "uuid": ""}`
	case "/api/v1/servers/{name}/rebuild":
		return `{"lose": "3e11fa47-71ca-11e1-9e33-c80aa9429562:23"}`
	case "/api/v1/undo/table":
		return `{"schema": "shop", "table": "orders", "user": "u", "password": "p"}`
	case "/api/v1/undo":
		return `{"transactions": ["0-1-5"], "tables": ["shop.*"], "skip_changed": true, "user": "u", "password": "p"}`
	case "/api/v1/restore/plan":
		return `{"server": {"host": "old", "port": 3306, "user": "u", "password": "p", "ca": ""}, "latest": true}`
	case "/api/v1/restore":
		return `{"server": {"host": "old", "port": 3306, "user": "u"}, "end": {"file": "b.000009", "pos": 9},
			"begin": true}`
	case "/api/v1/variables":
		return `{"set": {"kingbus_retain_size": "5"}, "reset": ["binlog_expire_logs_seconds"]}`
	case "/api/v1/tokens":
		return `{"name": "ann", "read_only": true, "seconds": 5}`
	case "/api/v1/shared-tokens":
		return `{"shared": "on"}`
	case "/api/v1/slots":
		return `{"name": "s", "user": "u", "server_id": 7, "file": "b.000001", "max_bytes": 5, "max_seconds": 5}`
	case "/api/v1/binlogs/find":
		return `{"gtid": "3e11fa47-71ca-11e1-9e33-c80aa9429562:23"}`
	case "/api/v1/binlogs/purge":
		return `{"before": "1970-01-01T01:23:20Z", "dry_run": true}`
	case "/api/v1/users":
		return `{"user": "u", "host": "h", "plugin": "caching_sha2_password", "password": "p",
			"privileges": ["super"], "require_tls": true, "locked": true}`
	case "/api/v1/users/{user}/{host}":
		return `{"locked": true}`
	}
	return "{}"
}

func verified(_ context.Context, step func(entry, last uint64)) (cluster.Verified, error) {
	step(1, 9)
	return cluster.Verified{From: 1, To: 9}, nil
}

// TestDescribedRoutes: the description has exactly the routes that exist. Each route accepts only
// the clients that the description names, and its answers and errors match their schemas.
func TestDescribedRoutes(t *testing.T) {
	o := readDescription(t)
	routes := testRoutes(t)
	described := 0
	for _, operations := range o.Paths {
		described += len(operations)
	}
	if described != len(routes) || described < 25 {
		t.Errorf("%d operations are described, but there are %d routes", described, len(routes))
	}
	full, empty := sample(), api.Status{}
	for _, st := range []*api.Status{&full, &empty} { // these arrays are never empty
		st.Memory = budget.New(0).Status()
		st.Cluster.Role = api.RoleLeader
		st.Source.SemiSync.Mode, st.Source.SemiSync.State = acking.ModeAuto, semisync.StateOff
		st.Source.SemiSync.Code = semisync.CodeOff
	}
	full.Source.SemiSync.Chain = &semisync.ChainStatus{
		ChainSettings: acking.ChainSettings{Policy: acking.PolicyHold},
		State:         semisync.ChainWaits,
		Code:          semisync.ChainCodeWaits,
		Have:          []semisync.Acknowledged{{Replica: "r"}},
	}
	for path, operations := range o.Paths {
		for method, op := range operations {
			at := strings.ToUpper(method) + " " + path
			target := strings.NewReplacer(
				"{name}",
				"b.000001",
				"{session}",
				"4",
				"{user}",
				"nobody",
				"{host}",
				"%25",
				"{file}",
				"b.000001",
				"{pos}",
				"4",
			).Replace(
				path,
			)
			ctx := t.Context()
			if path == api.OpStreamConsole.Path || path == "/debug/pprof/profile" ||
				path == "/debug/pprof/trace" { // these take long, unless the client disconnects
				gone, cancel := context.WithCancel(ctx)
				cancel()
				ctx = gone
			}
			ask := func(st api.Status, token string) *httptest.ResponseRecorder {
				r := httptest.NewRequestWithContext(
					ctx,
					strings.ToUpper(method),
					target,
					strings.NewReader(bodyFor(method, path)),
				)
				r.Host = "localhost"
				r.Header.Set("Content-Type", asJSON)
				api.Authorize(r, token)
				w := httptest.NewRecorder()
				newServerFor(t, st, exporter{}, &group{verify: verified}).Handler().ServeHTTP(w, r)
				return w
			}
			if w := ask(full, ""); (w.Code == http.StatusUnauthorized) != (op.Security == nil) {
				t.Errorf("%s without the token: %d", at, w.Code)
			}
			for _, st := range []api.Status{full, empty} {
				w := ask(st, testToken)
				body := op.RequestBody.Content["application/json"].Schema
				if body != nil && w.Code != http.StatusNotFound {
					var v any
					if err := json.Unmarshal([]byte(bodyFor(method, path)), &v); err != nil {
						t.Fatalf("%s: %v", at, err)
					}
					for _, wrong := range o.check(body, v, "body") {
						t.Errorf("%s accepts the body, but %s", at, wrong)
					}
				}
				o.checkAnswer(t, at, op, w)
			}
		}
	}
}

// checkAnswer compares an answer with the description.
func (o openAPI) checkAnswer(t *testing.T, at string, op operation, w *httptest.ResponseRecorder) {
	t.Helper()
	answer, is := op.Responses[strconv.Itoa(w.Code)]
	if !is {
		var v any
		if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
			t.Errorf("%s: %d %s", at, w.Code, w.Body)
		}
		for _, wrong := range o.check(object{"$ref": "#/components/schemas/Failure"}, v, "failure") {
			t.Errorf("%s: %d: %s", at, w.Code, wrong)
		}
		missing := w.Code == http.StatusNotFound || w.Code == http.StatusConflict // the names in the path
		balancer := strings.Contains(at, "{address}")                             // the server answers 503 here
		if !missing && !balancer {
			t.Errorf("%s: %d %s", at, w.Code, w.Body)
		}
		return
	}
	if w.Code == http.StatusNoContent {
		if w.Body.Len() > 0 {
			t.Errorf("%s: 204 with %s", at, w.Body)
		}
		return
	}
	for kind, content := range answer.Content {
		if got, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";"); got != kind {
			t.Errorf("%s answers %s, but the description has %s", at, got, kind)
		}
		if content.Schema == nil {
			continue
		}
		for d := json.NewDecoder(w.Body); d.More(); {
			var v any
			if err := d.Decode(&v); err != nil {
				t.Errorf("%s: %v", at, err)
				break
			}
			for _, wrong := range o.check(content.Schema, v, "answer") {
				t.Errorf("%s: %s", at, wrong)
			}
		}
	}
}
