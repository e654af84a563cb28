package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"kingbus/internal/meter"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/semisync"
	"kingbus/internal/server"
)

const readToken = "the token that may only look"

// others is a cluster of one node, with one slow commit.
type others struct{}

func (others) Reports() map[string]NodeReport { return nil }

func (others) Commits(after int64) []meter.Second {
	if after >= 1990 {
		return nil
	}
	slow := meter.Steps{Propose: 10, Sync: 90000, Quorum: 20, Acknowledge: 30}
	return []meter.Second{{
		At: 1990, Transactions: 5, Steps: slow,
		Slowest: meter.Commit{GTID: "<i>gtid</i>", At: binlog.Position{File: "b.000001", Pos: 4}, Steps: slow},
	}}
}

func newConsole(t *testing.T, st Status, now *time.Time) *Server {
	return newServerWith(t, func(cfg *Config) {
		cfg.Status, cfg.Others = func() Status { return st }, others{}
		cfg.ReadToken = func() string { return readToken }
		cfg.Now = func() time.Time { return *now }
	})
}

// browse sends a request as a browser does: with a cookie, and without a token.
func browse(s *Server, method, path, body string, cookie *http.Cookie) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Host = "127.0.0.1:8307"
	if method != http.MethodGet {
		r.Header.Set("Content-Type", "application/json")
	}
	if cookie != nil {
		r.AddCookie(cookie)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

// code returns a new login code.
func code(t *testing.T, s *Server, token string) string {
	t.Helper()
	r := httptest.NewRequest("POST", "/api/v1/console/code", nil)
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/json")
	Authorize(r, token)
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	var c LoginCode
	if err := json.Unmarshal(w.Body.Bytes(), &c); err != nil || c.Seconds != 60 {
		t.Fatalf("%d %s: %v", w.Code, w.Body, err)
	}
	return `{"code": "` + c.Code + `"}`
}

// enter logs in, and returns the cookie.
func enter(t *testing.T, s *Server, body string) *http.Cookie {
	t.Helper()
	w := browse(s, "POST", "/api/v1/console/session", body, nil)
	all := w.Result().Cookies()
	if w.Code != http.StatusNoContent || len(all) != 1 {
		t.Fatalf("login with %s: %d %s", body, w.Code, w.Body)
	}
	if c := all[0]; !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Secure || c.Name == "kingbus" {
		t.Errorf("the cookie is %+v", c)
	}
	return all[0]
}

// TestEqualTokens: the read-only token never changes anything, even if the other token is the same.
func TestEqualTokens(t *testing.T) {
	cfg := testConfig()
	cfg.ReadToken = cfg.Token
	if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), "--admin-read-token-file") {
		t.Errorf("a start with equal tokens: %v", err)
	}
	token := readToken
	s := newServerWith(t, func(cfg *Config) { cfg.ReadToken = func() string { return token } })
	token = testToken // its file changes later
	if got := s.rightsOf(token); got != mayLook {
		t.Errorf("the token gives the rights %d, want %d", got, mayLook)
	}
}

// TestConsoleSession: a code works once and for a minute, and a session can only read, and ends.
func TestConsoleSession(t *testing.T) {
	now := time.Unix(2000, 0)
	token := testToken
	s := newServerWith(t, func(cfg *Config) {
		cfg.Token, cfg.ReadToken = func() string { return token }, func() string { return readToken }
		cfg.Now = func() time.Time { return now }
	})
	once := code(t, s, testToken)
	cookie := enter(t, s, once)
	late := code(t, s, testToken)
	now = now.Add(time.Minute)
	for _, body := range []string{once, late, `{"code": "x"}`, `{"token": "wrong"}`, `{}`} {
		if w := browse(s, "POST", "/api/v1/console/session", body, nil); w.Code != http.StatusUnauthorized ||
			len(w.Result().Cookies()) > 0 {
			t.Errorf("login with %s: %d %s", body, w.Code, w.Body)
		}
	}
	all := cookie
	looks := enter(t, s, code(t, s, readToken))
	for _, tc := range []struct {
		method, path string
		all, looks   int
	}{
		{"GET", "/api/v1/status", 200, 200},
		{"GET", "/api/v1/topology", 200, 200},
		{"GET", "/metrics", 200, 200},
		{"POST", "/api/v1/binlogs/find", 400, 400},
		{"GET", "/api/v1/binlogs/b.000001", 200, 403},
		{"GET", "/api/v1/archive/none", 404, 403},
		{"GET", "/debug/pprof/cmdline", 403, 403},
		{"POST", "/api/v1/source/stop", 403, 403},
		{"DELETE", "/api/v1/replicas/4", 403, 403},
		{"DELETE", "/api/v1/cluster/nodes/n2", 403, 403},
		{"POST", "/api/v1/binlogs/purge", 403, 403},
	} {
		if w := browse(s, tc.method, tc.path, "", all); w.Code != tc.all {
			t.Errorf("%s %s: %d %s", tc.method, tc.path, w.Code, w.Body)
		}
		if w := browse(s, tc.method, tc.path, "", looks); w.Code != tc.looks {
			t.Errorf("%s %s with the rights of the read-only token: %d %s", tc.method, tc.path, w.Code, w.Body)
		}
	}
	third := enter(t, s, `{"token": "`+token+`"}`)
	token = "another token of the node"
	if w := browse(s, "GET", "/api/v1/status", "", third); w.Code != http.StatusUnauthorized {
		t.Errorf("a session of the old token: %d", w.Code)
	}
	token = testToken
	if w := browse(s, "DELETE", "/api/v1/console/session", "", looks); w.Code != http.StatusNoContent {
		t.Errorf("logout: %d", w.Code)
	}
	now = now.Add(sessionIdle)
	for _, c := range []*http.Cookie{all, looks} {
		if w := browse(s, "GET", "/api/v1/status", "", c); w.Code != http.StatusUnauthorized {
			t.Errorf("the session has not ended: %d", w.Code)
		}
	}
}

// TestConsolePages: pages need a login, load nothing from elsewhere, and show names as text.
func TestConsolePages(t *testing.T) {
	const evil = `<script>alert(1)</script>`
	st, now := sample(), time.Unix(2000, 0)
	st.Replicas[0].ReportHost, st.Replicas[0].WaitsFor, st.Source.Address = evil, evil, evil
	st.Cluster.Members[1].Name, st.Slots[0].Name, st.Stream.Files[0].Name = evil, "it's"+evil, evil
	s := newConsole(t, st, &now)
	cookie := enter(t, s, `{"token": "`+testToken+`"}`)
	for path, want := range map[string]string{
		"/console/": "writing to the leader&#39;s disk", "/console/binlog": "b.000002",
		"/console/binlog/b.000001": "no such binlog file", "/console/binlog/b.000001/4": "no such binlog file",
		"/console/binlog?find=tomorrow": "neither a time",
	} {
		if w := browse(s, "GET", path, "", nil); w.Code != 200 || !strings.Contains(w.Body.String(), "Log in") ||
			strings.Contains(w.Body.String(), "b.0000") {
			t.Errorf("%s without a login: %d %s", path, w.Code, w.Body)
		}
		w := browse(s, "GET", path, "", cookie)
		text := w.Body.String()
		if !strings.Contains(text, want) || strings.Contains(text, evil) || strings.Contains(text, "<i>gtid") {
			t.Errorf("%s: %d %s", path, w.Code, text)
		}
		if policy := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") ||
			strings.Contains(policy, "unsafe") || strings.Contains(text, "://") {
			t.Errorf("%s may load something from elsewhere: %s", path, policy)
		}
	}
	// A command to copy stays one command, whatever the name contains.
	want := `kingbus slot drop &#39;it&#39;\&#39;&#39;s&lt;script&gt;alert(1)&lt;/script&gt;&#39;`
	if text := browse(s, "GET", "/console/", "", cookie).Body.String(); !strings.Contains(text, want) {
		t.Errorf("the page lacks %s", want)
	}
	if w := browse(s, "GET", "/console/stream", "", nil); w.Code != http.StatusUnauthorized {
		t.Errorf("the stream without a login: %d", w.Code)
	}
	for name, want := range map[string]int{"console.js": 200, "uplot.css": 200, "no": 404, "..%2fconsole.go": 404} {
		if w := browse(s, "GET", "/console/files/"+name, "", nil); w.Code != want {
			t.Errorf("%s: %d", name, w.Code)
		}
	}
}

// TestConsoleStream: an open page gets the state, and the stream ends with the session.
func TestConsoleStream(t *testing.T) {
	now := time.Unix(1980, 0)
	s := newConsole(t, sample(), &now)
	server := httptest.NewServer(s.Handler())
	defer server.Close()
	defer func() { _ = s.Shutdown(context.Background()) }() // it has no connections of its own
	r, err := http.NewRequest("GET", server.URL+"/console/stream", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.AddCookie(enter(t, s, `{"token": "`+testToken+`"}`))
	resp, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var text strings.Builder
	b := make([]byte, 4096)
	for !strings.Contains(text.String(), "event: commits") {
		n, err := resp.Body.Read(b)
		if err != nil {
			t.Fatalf("%v after %s", err, text.String())
		}
		text.Write(b[:n])
	}
	if !strings.HasPrefix(text.String(), "event: topology\ndata: ") ||
		resp.Header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("got %v %s", resp.Header, text.String())
	}
}

// TestConsoleProlongsNothing: a session cannot get a new one, so it ends in time.
func TestConsoleProlongsNothing(t *testing.T) {
	now := time.Unix(2000, 0)
	s := newConsole(t, sample(), &now)
	cookie := enter(t, s, code(t, s, testToken))
	for path, want := range map[string]int{"code": http.StatusForbidden, "session": http.StatusUnauthorized} {
		if w := browse(s, "POST", "/api/v1/console/"+path, "{}", cookie); w.Code != want ||
			len(w.Result().Cookies()) > 0 {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

// TestConsoleKill: sessions of two nodes can have the same number, so a command says where it belongs.
func TestConsoleKill(t *testing.T) {
	now := time.Unix(2000, 0)
	s := newServerWith(t, func(cfg *Config) { cfg.Others, cfg.Now = far{}, func() time.Time { return now } })
	text := browse(s, "GET", "/console/", "", enter(t, s, `{"token": "`+testToken+`"}`)).Body.String()
	if strings.Count(text, "End its session, on n2") != 1 || strings.Contains(text, "End its session, on n3") {
		t.Errorf("the page does not say where to run `kingbus replica kill`: %s", text)
	}
}

// TestConsoleOthers: a page shows the refused replicas of other nodes, and the lag that the leader knows.
func TestConsoleOthers(t *testing.T) {
	st := sample()
	st.Cluster.Leader, st.Cluster.Members[0].Leader, st.Cluster.Members[1].Leader = "n2", false, true
	st.Source.Connected, st.Source.LeaderSemiSync = false, &semisync.Status{}
	s := newServerWith(t, func(cfg *Config) { cfg.Others, cfg.Status = far{}, func() Status { return st } })
	text := textOf(get(s, "/console/").Body.String())
	for _, want := range []string{"db7 : it was stopped by n2 with error 1236", "leader 0 B/s, 1 min behind"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}

// far has a client of another node.
type far struct{ others }

func (far) Reports() map[string]NodeReport {
	return map[string]NodeReport{
		"n2": {
			Readers: []Reader{{Node: "n2", Session: 4}}, SecondsBehind: new(90.0),
			TurnedAway: []server.TurnedAway{{ReportHost: "db7", Final: true, Reason: "the binlog was purged"}},
		},
		"n3": {Readers: []Reader{{Node: "n3", Session: 4}}}, // the node is down
	}
}

// TestLive: however often pages are opened again, one goroutine feeds them, and Shutdown waits for it.
func TestLive(t *testing.T) {
	asked, release := make(chan struct{}, 100), make(chan struct{})
	s := newServerWith(t, func(cfg *Config) {
		cfg.Status = func() Status {
			asked <- struct{}{}
			<-release
			return sample()
		}
	})
	page := s.live.add()
	<-asked
	s.live.remove(page)
	page = s.live.add()
	feeding := regexp.MustCompile(`\(\*live\)\.(run|add\.gowrap\d+)\(`)
	stacks := make([]byte, 1<<20)
	if n := len(feeding.FindAll(stacks[:runtime.Stack(stacks, true)], -1)); n != 1 {
		t.Errorf("%d goroutines feed one page", n)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(context.Background()) }()
	select {
	case err := <-stopped:
		t.Error("Shutdown has not waited for the goroutine that asks for the status")
		stopped <- err
	case <-time.After(100 * time.Millisecond):
	}
	close(release)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	s.live.remove(page)
	if s.live.add() != nil {
		t.Error("a page was added after Shutdown")
	}
}

// TestConsoleTooLong: reading that takes too long does not look like a change with an unknown result.
func TestConsoleTooLong(t *testing.T) {
	s := newServer(t, sample(), exporter{})
	err := s.viewing(t.Context(), func(context.Context) error { return context.DeadlineExceeded })
	if code, f := failureOf(err); code != http.StatusServiceUnavailable || f.Code != CodeUnavailable ||
		!strings.Contains(f.Next, "mysqlbinlog") {
		t.Errorf("%d %+v", code, f)
	}
}
