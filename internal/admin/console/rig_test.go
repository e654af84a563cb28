package console

import (
	"context"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/token"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	testToken = "0123456789abcdef"
	readToken = "the token that may only look"
)

// rig is the API of a node with its console.
type rig struct {
	*admin.Server
	live *live
}

// newServerWith returns a rig whose configuration a function has changed. The parts of the node
// that the console does not need have no methods that work.
func newServerWith(t testing.TB, change func(cfg *admin.Config)) rig {
	t.Helper()
	var r rig
	cfg := admin.Config{
		Token:     func() string { return testToken },
		ReadToken: func() string { return readToken },
		Now:       func() time.Time { return time.Unix(2000, 0) },
		Status:    sample,
		Tokens:    token.NewStore(noSettings{}),
		Binlog:    noBinlog{},
		Servers:   listed{},
		Primary:   func() string { return "" },
		Group:     struct{ admin.Group }{},
		Users:     noUsers{},
		Follow:    struct{ admin.Follow }{},
		Restore:   struct{ admin.Restore }{},
		Dumps:     struct{ admin.Dumps }{},
		Variables: noVariables{},
		Slots:     struct{ admin.Slots }{},
		Archive:   struct{ admin.Archive }{},
		Console: func(stopping context.Context, answers admin.Answers) admin.Console {
			c := New(stopping, answers, slog.New(slog.DiscardHandler))
			r.live = c.live
			return c
		},
	}
	change(&cfg)
	var err error
	if r.Server, err = admin.New(cfg); err != nil {
		t.Fatal(err)
	}
	return r
}

// newConsole returns a rig with a status, a clock and a slow commit.
func newConsole(t *testing.T, st api.Status, now *time.Time) rig {
	return newServerWith(t, func(cfg *admin.Config) {
		cfg.Status, cfg.Others = func() api.Status { return st }, others{}
		cfg.Now = func() time.Time { return *now }
	})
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
		Cluster: api.Cluster{
			ID:       77,
			Name:     "n1",
			Address:  "a:1",
			Role:     api.RoleLeader,
			LeaderID: 1,
			Leader:   "n1",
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
			Address:    "db:3306",
			Connection: source.Connection{State: "streaming", Connected: true},
			Progress: source.Progress{
				Version: "9.7.4", Coordinates: binlog.Position{File: "b.000002", Pos: 300},
			},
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

// others is a cluster of one node, with one slow commit.
type others struct{}

func (others) Reports() map[string]admin.NodeReport { return nil }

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

// noBinlog has no files.
type noBinlog struct{ admin.Binlog }

func (noBinlog) SeekPosition(string, uint64) (catalogue.Reader, error) { return nil, stream.ErrNoFile }

// listed has managed servers without MySQL.
type listed struct {
	admin.Servers
	list    []fleet.Listed
	rewinds []roster.Rewind
}

func (l listed) Poll(ctx context.Context) ([]fleet.Listed, error) { return l.List(ctx) }
func (l listed) List(context.Context) ([]fleet.Listed, error)     { return l.list, nil }
func (l listed) Rewinds() []roster.Rewind                         { return l.rewinds }
func (listed) CompareFindings(time.Time) health.Findings          { return nil }
func (listed) Switch() (*roster.Switch, error)                    { return nil, nil }

func twoServers() listed {
	return listed{list: []fleet.Listed{
		{Server: mysqlctl.Server{Name: "db1", Host: "db", Port: 3306}, Source: true},
		{Server: mysqlctl.Server{Name: "db2", Host: "other", Port: 3306, UUID: "two"}},
	}}
}

func (s rig) send(r *http.Request) *httptest.ResponseRecorder {
	r.Host = "127.0.0.1:8307"
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

// get requests a path with the token.
func get(s rig, path string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", path, nil)
	api.Authorize(r, testToken)
	return s.send(r)
}

// browse requests a path as a browser does: with a cookie, and without a token.
func browse(s rig, path string, cookie *http.Cookie) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", path, nil)
	if cookie != nil {
		r.AddCookie(cookie)
	}
	return s.send(r)
}

// enter logs in with a token, and returns the cookie.
func enter(t *testing.T, s rig, token string) *http.Cookie {
	t.Helper()
	r := httptest.NewRequest("POST", "/api/v1/console/session", strings.NewReader(`{"token": "`+token+`"}`))
	r.Header.Set("Content-Type", "application/json")
	w := s.send(r)
	all := w.Result().Cookies()
	if len(all) != 1 {
		t.Fatalf("login: %d %s", w.Code, w.Body)
	}
	return all[0]
}

var markup = regexp.MustCompile(`(<[^>]*>|\s)+`)

// textOf returns the text of HTML.
func textOf(page string) string { return html.UnescapeString(markup.ReplaceAllString(page, " ")) }

type noUsers struct{ admin.Users }

func (noUsers) Table() *account.Table { return account.NewTable() }

type noVariables struct{ admin.Variables }

func (noVariables) Show() []variable.Shown { return nil }

type noSettings struct{ meta.Keeper }

func (noSettings) Settings() meta.Settings { return meta.Settings{} }
