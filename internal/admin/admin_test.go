package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/token"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// exporter is a stream whose files contain their own names.
type exporter struct {
	err   error         // returned instead of the last part
	begun chan struct{} // if not nil, called for every export, which then blocks
	wait  chan struct{}

	behind error   // the result of CatchUp
	purged *string // if not nil, the file before which the others were removed
}

func (e exporter) SeekPosition(string, uint64) (catalogue.Reader, error) {
	return nil, stream.ErrNoFile
}

func (e exporter) Export(_ context.Context, file string, w io.Writer) error {
	if errors.Is(e.err, stream.ErrNotYet) {
		return e.err
	}
	if _, err := io.WriteString(w, "\xfebin"+file); err != nil {
		return err
	}
	if e.begun != nil {
		e.begun <- struct{}{}
		<-e.wait
	}
	return e.err
}

func (e exporter) Find(_ context.Context, t stream.Target) (stream.Place, error) {
	p := stream.Place{Position: t.Position, Executed: t.Executed}
	switch {
	case t.Time == stream.At(time.Unix(5000, 0).UTC()):
		p.Time = time.Unix(4999, 0)
	case t.Time == stream.Ago(1500*time.Millisecond):
		p.Time = time.Unix(7999, 0)
	case t.Position.File == "b.000009":
		return p, stream.ErrNoFile
	case t.Position.Pos == 5:
		return p, &stream.PositionError{At: t.Position, Start: 4}
	case !t.GTID.IsZero():
		p.Executed.Add(t.GTID)
	}
	return p, nil
}

func (e exporter) CatchUp(context.Context) error { return e.behind }

func (e exporter) PlanPurge(to string, before stream.When) (stream.PurgePlan, error) {
	files := sample().Stream.Files
	switch {
	case to == "b.000002" || before == stream.At(time.Unix(5000, 0).UTC()), before == stream.Ago(5*time.Minute):
		return stream.PurgePlan{Remove: files[:1], Keep: "b.000002"}, nil
	case to == "b.000001":
		return stream.PurgePlan{Keep: "b.000001", HeldBack: true}, nil
	}
	return stream.PurgePlan{}, stream.ErrNoFile
}

func (e exporter) Remove(_ context.Context, plan stream.PurgePlan) error {
	if e.purged != nil {
		*e.purged = plan.Keep
	}
	return e.err
}

func sample() api.Status {
	return api.Status{
		Slots: []slot.Status{
			{
				Slot:      slot.Slot{Name: "orders", User: "cdc", File: "b.000001", MaxBytes: 4000, MaxSeconds: 60},
				HeldBytes: 1000, HeldSeconds: 30, Connected: true,
			},
			{Slot: slot.Slot{Name: "old", User: "cdc", File: "b.000001", MaxBytes: 1, MaxSeconds: 1, Lost: "too much"}},
		},
		Started: time.Unix(1000, 0).UTC(),
		Node: api.Node{
			ServerID:   7,
			ServerUUID: "u",
			Leader:     true,
			Term:       3,
			Applied:    9,
			Queues:     cluster.Queues{Proposals: 3, Intake: 70},
		},
		Cluster: api.Cluster{
			ID:         77,
			Name:       "n1",
			Address:    "a:1",
			Role:       api.RoleLeader,
			LeaderID:   1,
			Leader:     "n1",
			Installing: &cluster.Progress{Done: 30, Total: 50},
			Members: []cluster.MemberStatus{
				{
					Member: cluster.Member{ID: 1, Name: "n1", Address: "a:1"},
					Self:   true,
					Leader: true,
					Up:     true,
					Match:  9,
					Last:   9,
				},
				{Member: cluster.Member{ID: 2, Name: "n2", Address: "b:1"}, Up: true, Match: 8, Last: 8, Inflight: 4},
				{Member: cluster.Member{ID: 3, Name: "n3", Address: "c:1", Learner: true}, Match: 5, Queued: 6},
			},
		},
		Source: api.Source{
			Verdict:    new(verdict.Of(verdict.Facts{Linked: true})),
			Address:    "db:3306",
			Connection: source.Connection{State: "streaming", Connected: true},
			Progress: source.Progress{
				Version: "9.7.4", Coordinates: binlog.Position{File: "b.000002", Pos: 300},
			},
			Counts: meter.Counts{Bytes: 12},
		},
		Stream: api.Stream{
			End: binlog.Position{File: "b.000002", Pos: 500},
			Files: []stream.File{
				{Name: "b.000001", Size: 1000, Created: 100, Written: 200},
				{Name: "b.000002", Size: 500},
			},
			Bytes: 1500,
		},
		Replicas: []api.Replica{
			{
				ReplicaStatus: server.ReplicaStatus{
					Session:    4,
					User:       "r",
					Address:    "10.0.0.9:1",
					ServerID:   12,
					Mode:       "gtid",
					Sent:       binlog.Position{File: "b.000001", Pos: 100},
					LagBytes:   1400,
					LagSeconds: 2,
				},
			},
			{ReplicaStatus: server.ReplicaStatus{Session: 5, User: "bad\xffutf8", Address: "x", Mode: "position"}},
		},
	}
}

// testConfig returns the configuration of a server whose token is testToken.
func testConfig() Config {
	return Config{
		Token:      fixedToken,
		Tokens:     token.NewStore(&keeper{}),
		Users:      &users{},
		Follow:     newFollow(),
		NewHistory: planHistory,
		Servers:    newServers(),
		Restore:    restorer{},
		Search:     searcher{},
		Undo:       undoer{},
		Primary:    func() string { return "db1:3306" },
		Dumps:      &dumps{},
		Variables:  newVariables(),
		Slots:      oneSlot{},
		Archive:    oneFile{},
		Status:     sample,
		Binlog:     exporter{},
		Group:      &group{},
		Console:    func(context.Context, Answers) Console { return noPages{} },
		Version:    "v1",
		GoVersion:  "go9",
		Now:        func() time.Time { return time.Unix(2000, 0) },
	}
}

func newServer(t *testing.T, st api.Status, e exporter) *Server {
	t.Helper()
	return newServerFor(t, st, e, &group{})
}

func newServerFor(t *testing.T, st api.Status, e exporter, g Group) *Server {
	t.Helper()
	return newServerWith(t, func(cfg *Config) {
		cfg.Status, cfg.Binlog, cfg.Group = func() api.Status { return st }, e, g
	})
}

// newServerWith returns a server with changes of testConfig.
func newServerWith(t *testing.T, change func(cfg *Config)) *Server {
	t.Helper()
	cfg := testConfig()
	change(&cfg)
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func get(s *Server, path string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", path, nil)
	api.Authorize(r, testToken)
	r.Host = "127.0.0.1:8307"
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

func TestHealth(t *testing.T) {
	bad := sample()
	bad.Reasons = []string{"the store has failed"}
	for _, tc := range []struct {
		path string
		st   api.Status
		code int
		want string
	}{
		{"/healthz", sample(), 200, "ok\n"},
		{"/healthz", bad, 200, "ok\n"},
		{"/readyz", sample(), 200, `"ready": true`},
		{"/readyz", bad, 503, "the store has failed"},
		{"/", sample(), 200, "kingbus v1"},
		{"/", sample(), 200, "/api/v1/openapi.json "},
		{"/nothing", sample(), 404, ""},
	} {
		w := get(newServer(t, tc.st, exporter{}), tc.path)
		if w.Code != tc.code || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s: got %d %q, want %d %q", tc.path, w.Code, w.Body, tc.code, tc.want)
		}
	}
}

// TestReadyzKeepsConnections: a load balancer must not end the connections that a node holds.
func TestReadyzKeepsConnections(t *testing.T) {
	forwards, holds := primaryproxy.Status{Target: "db1"}, primaryproxy.Status{Target: "db1", Suspended: true}
	leaderless, one := api.Cluster{Stale: true}, []string{"a reason"}
	for name, tc := range map[string]struct {
		st   api.Status
		want bool
	}{
		"an election":      {api.Status{Reasons: one, Cluster: leaderless, Port: &forwards}, true},
		"a suspension":     {api.Status{Reasons: one, Port: &holds}, true},
		"after its end":    {api.Status{Reasons: one, Cluster: leaderless, Port: &primaryproxy.Status{}}, false},
		"no port":          {api.Status{Reasons: one, Cluster: leaderless}, false},
		"a fault":          {api.Status{Reasons: one, Port: &forwards}, false},
		"a fault, as well": {api.Status{Reasons: []string{"a", "b"}, Cluster: leaderless, Port: &holds}, false},
	} {
		w := get(newServer(t, tc.st, exporter{}), "/readyz")
		if w.Code != 503 || strings.Contains(w.Body.String(), `"draining": true`) != tc.want {
			t.Errorf("%s: got %d %s", name, w.Code, w.Body)
		}
	}
}

func TestStatus(t *testing.T) {
	w := get(newServer(t, sample(), exporter{}), "/api/v1/status")
	var got api.Status
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if !got.Ready || got.Version != "v1" || got.Now.Unix() != 2000 || got.Replicas[0].LagBytes != 1400 ||
		got.Stream.End.Pos != 500 {
		t.Errorf("got %s", w.Body)
	}
	w = get(newServer(t, api.Status{}, exporter{}), "/api/v1/status")
	for _, want := range []string{`"replicas": []`, `"members": []`, `"files": []`, `"gtid_executed": ""`} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("the metrics of an empty node lack %s: %s", want, w.Body)
		}
	}
}

func TestOnlyLoopbackHosts(t *testing.T) {
	s := newServer(t, sample(), exporter{})
	for host, want := range map[string]int{
		"127.0.0.1:8307": 200, "localhost:8307": 200, "[::1]:8307": 200,
		"127.5.5.5": 200, "LOCALHOST": 200, "[::1]": 200,
		"evil.example": 421, "evil.example:8307": 421, "10.0.0.1:8307": 421, "": 421, "localhost.evil.example": 421,
	} {
		r := httptest.NewRequest("GET", "/api/v1/status", nil)
		api.Authorize(r, testToken)
		r.Host = host
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("host %q: got %d, want %d", host, w.Code, want)
		}
	}
	r := httptest.NewRequest("POST", "/api/v1/status", nil)
	api.Authorize(r, testToken)
	r.Host = "localhost"
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: got %d", w.Code)
	}
}

func TestMetrics(t *testing.T) {
	s := newServer(t, sample(), exporter{})
	w := get(s, "/metrics")
	if w.Code != 200 {
		t.Fatalf("got %d: %s", w.Code, w.Body)
	}
	text := w.Body.String()
	for _, want := range []string{
		`kingbus_build_info{go_version="go9",version="v1"} 1`,
		"kingbus_ready 1",
		"kingbus_source_connected 1",
		`kingbus_replica_lag_bytes{replica="server id 12",server_id="12"} 1400`,
		`kingbus_replica_lag_seconds{replica="server id 12",server_id="12"} 2`,
		"kingbus_replicas 2",
		`kingbus_replica_info{host="10.0.0.9",mode="gtid",name="",replica="server id 12",server_id="12",user="r"} 1`,
		`user="bad�utf8"`,
		`kingbus_hop_file_number{hop="committed"} 2`,
		`kingbus_hop_position_bytes{hop="committed"} 300`,
		`kingbus_hop_file_number{hop="served"} 1`,
		`kingbus_hop_position_bytes{hop="served"} 100`,
		`kingbus_replica_sent_position_bytes{replica="server id 12",server_id="12"} 100`,
		`kingbus_queue_length{queue="proposals"} 3`,
		`kingbus_queue_bytes{queue="intake"} 70`,
		`kingbus_cluster_peer_inflight_messages{peer="n2"} 4`,
		`kingbus_cluster_peer_queued_messages{peer="n3"} 6`,
		"kingbus_cluster_members 3",
		"kingbus_cluster_voters 2",
		"kingbus_cluster_has_leader 1",
		`kingbus_cluster_peer_up{peer="n2"} 1`,
		`kingbus_cluster_peer_up{peer="n3"} 0`,
		`kingbus_cluster_peer_match_index{peer="n2"} 8`,
		"kingbus_cluster_installing_fetched_bytes 30",
		"kingbus_cluster_installing_size_bytes 50",
		"# HELP kingbus_stream_bytes ",
		"# TYPE kingbus_source_semi_sync_asked_total counter",
		"go_goroutines ",
		"process_open_fds ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in the metrics", want)
		}
	}
	for _, unknown := range []string{
		`lag_bytes{replica="server id 0"`, `{hop="received"}`, `{hop="acknowledged"}`,
		"kingbus_source_behind_seconds ", `acknowledged_position_bytes{`, "kingbus_failover_backlog_seconds ",
	} {
		if strings.Contains(text, unknown) {
			t.Errorf("%s is shown, although it is not known", unknown)
		}
	}
	if strings.Contains(text, `peer="n1"`) {
		t.Error("the node is listed among its peers")
	}
	follower := sample()
	follower.Cluster.Role, follower.Cluster.LeaderID = api.RoleFollower, 0
	text = get(newServer(t, follower, exporter{}), "/metrics").Body.String()
	if strings.Contains(text, "peer_match_index{") || !strings.Contains(text, "kingbus_cluster_has_leader 0") {
		t.Error("a follower has metrics that only a leader can have, or reports a leader that it does not know")
	}
	for rate, want := range map[float64]string{40: "2.5", 0: ""} { // without a rate, the time is unknown
		st := sample()
		st.Source.Verdict = &verdict.Verdict{}
		estimate := &verdict.Estimate{Backlog: &verdict.Backlog{Transactions: 100, Rate: rate}}
		if rate > 0 {
			seconds := 7.5
			estimate.Seconds = &seconds
		}
		st.Source.Verdict.Failover.Estimate = estimate
		text = get(newServer(t, st, exporter{}), "/metrics").Body.String()
		_, rest, _ := strings.Cut(text, "\nkingbus_failover_backlog_seconds ")
		if got, _, _ := strings.Cut(rest, "\n"); got != want {
			t.Errorf("a backlog of 100 at %v a second takes %q seconds, want %q", rate, got, want)
		}
	}
}

// TestReplicaTwice: if a replica has two connections, the slower one is reported. A client must not
// be able to break the scrape with the names that it sends.
func TestReplicaTwice(t *testing.T) {
	st := sample()
	sent := func(id uint32, uuid string, pos uint64) api.Replica {
		return api.Replica{
			ReplicaStatus: server.ReplicaStatus{
				ServerID: id,
				UUID:     uuid,
				Sent:     binlog.Position{File: "b.000002", Pos: pos},
				LagBytes: 1000 - pos,
			},
		}
	}
	st.Replicas = []api.Replica{sent(1, "U", 300), sent(1, "u", 200), sent(1, "u", 250), sent(2, "\xff", 10)}
	for id := range uint32(1000) {
		st.Replicas = append(st.Replicas, sent(100+id, "", 500))
	}
	text := get(newServer(t, st, exporter{}), "/metrics").Body.String()
	for _, want := range []string{
		`kingbus_replica_lag_bytes{replica="u",server_id="1"} 800`,
		`kingbus_replica_lag_bytes{replica="server id 2",server_id="2"} 990`,
		`kingbus_hop_position_bytes{hop="served"} 500`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q", want)
		}
	}
	if n := strings.Count(text, "kingbus_replica_lag_bytes{"); n > 300 {
		t.Errorf("metrics for %d replicas", n)
	}
}

func TestBinlog(t *testing.T) {
	for _, tc := range []struct {
		path string
		e    exporter
		code int
		want string
	}{
		{"/api/v1/binlogs/b.000001", exporter{}, 200, "\xfebinb.000001"},
		{"/api/v1/binlogs/current", exporter{}, 200, "\xfebinb.000002"},
		{"/api/v1/binlogs/b.000009", exporter{}, 404, "there are b.000001 to b.000002"},
		{"/api/v1/binlogs/..%2fx", exporter{}, 404, ""},
		{"/api/v1/binlogs/b.000001", exporter{err: stream.ErrNotYet}, 404, "beyond the end"},
	} {
		w := get(newServer(t, sample(), tc.e), tc.path)
		if w.Code != tc.code || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s: got %d %q, want %d %q", tc.path, w.Code, w.Body, tc.code, tc.want)
		}
	}
}

// serve runs the server on a real socket.
func serve(t *testing.T, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
		defer cancel()
		if err := errors.Join(s.Shutdown(ctx), s.Shutdown(ctx), <-done); err != nil {
			t.Error(err)
		}
		http.DefaultClient.CloseIdleConnections()
	})
	return "http://" + l.Addr().String()
}

// The client must notice that a file was not sent completely.
func TestBrokenExport(t *testing.T) {
	url := serve(t, newServer(t, sample(), exporter{err: errors.New("damage")}))
	r, err := getAuthorized(url + "/api/v1/binlogs/b.000001")
	if err == nil {
		_, err = io.ReadAll(r.Body)
		_ = r.Body.Close()
	}
	if err == nil {
		t.Error("the client did not notice that the file is incomplete")
	}
}

func TestWholeExport(t *testing.T) {
	url := serve(t, newServer(t, sample(), exporter{}))
	r, err := getAuthorized(url + "/api/v1/binlogs/b.000001")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil || string(b) != "\xfebinb.000001" || r.Trailer.Get(api.SizeTrailer) != "12" {
		t.Errorf("got %q, trailer %v, %v", b, r.Trailer, err)
	}
}

func TestExportsAreBounded(t *testing.T) {
	e := exporter{begun: make(chan struct{}), wait: make(chan struct{})}
	s := newServer(t, sample(), e)
	done := make(chan int, maxExports)
	for range maxExports {
		go func() { done <- get(s, "/api/v1/binlogs/b.000001").Code }()
		<-e.begun
	}
	if w := get(s, "/api/v1/binlogs/b.000001"); w.Code != 503 || w.Header().Get("Retry-After") == "" {
		t.Errorf("one too many: got %d", w.Code)
	}
	close(e.wait)
	for range maxExports {
		if code := <-done; code != 200 {
			t.Errorf("got %d", code)
		}
	}
}

const testToken = "0123456789abcdef"

func fixedToken() string { return testToken }

func getAuthorized(url string) (*http.Response, error) {
	r, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	api.Authorize(r, testToken)
	return http.DefaultClient.Do(r)
}

// askAs sends a request such as "GET /healthz" with an Authorization header, or without one if
// authorization is empty.
func askAs(s *Server, request, authorization string) (int, string) {
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, path, nil)
	r.Host = "localhost"
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// examplePath replaces the parameters in a route's path with values.
var examplePath = strings.NewReplacer("{name}", "b.000001", "{session}", "4", "{user}", "u", "{host}", "%25")

// protectedRequests returns a request for each route that needs the token, except the slow ones.
func protectedRequests(s *Server) []string {
	requests := []string{"GET /debug/pprof/heap", "GET /api/v1/binlogs/current"}
	for _, r := range s.routes(nil) {
		slow := strings.HasSuffix(r.Path, "/profile") || strings.HasSuffix(r.Path, "/trace") ||
			r.Path == api.OpStreamConsole.Path
		if r.Needs > api.MayNothing && !slow {
			requests = append(requests, r.Method+" "+examplePath.Replace(r.Path))
		}
	}
	return requests
}

// TestToken: a protected route answers only requests with the token. Other clients learn where to
// find the token.
func TestToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) { // replies to a wrong token are delayed, so use a new address
		s := newServer(t, sample(), exporter{})
		for _, request := range protectedRequests(s) {
			for _, wrong := range []string{
				"", "Bearer", "Bearer ", "Bearer x" + testToken, "Bearer " + testToken[1:], "Basic " + testToken,
				testToken,
			} {
				code, body := askAs(s, request, wrong)
				if code != http.StatusUnauthorized || strings.Contains(body, "b.000002") ||
					!strings.Contains(body, "--admin-token-file") {
					t.Errorf("%s with %q: %d %s", request, wrong, code, body)
				}
			}
			if code, _ := askAs(s, request, "bearer "+testToken); code == http.StatusUnauthorized {
				t.Errorf("%s with the token: %d", request, code)
			}
		}
		if code, body := askAs(s, "GET /healthz", ""); code != http.StatusOK || body != "ok\n" {
			t.Errorf("/healthz: %d %s", code, body)
		}
	})
}

// TestReadinessReasons: everybody can see that a node is not ready, but the reasons need the token.
func TestReadinessReasons(t *testing.T) {
	st := sample()
	st.Reasons = []string{"because"}
	s := newServer(t, st, exporter{})
	for authorization, told := range map[string]bool{"": false, "Bearer " + testToken: true} {
		code, body := askAs(s, "GET /readyz", authorization)
		if code != http.StatusServiceUnavailable || strings.Contains(body, "because") != told {
			t.Errorf("/readyz with %q: %d %s", authorization, code, body)
		}
	}
}

func TestNoServerWithoutToken(t *testing.T) {
	cfg := testConfig()
	if _, err := New(cfg); err != nil {
		t.Fatal(err)
	}
	cfg.Token = nil
	if _, err := New(cfg); err == nil {
		t.Error("a server without token")
	}
}
