package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/switchover"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
)

// newServers returns a manager of servers that keeps its settings in memory.
func newServers() Servers {
	f := fleet.New(&idleStream{}, nil, mysqlctl.Network(nil).Through(nil))
	return struct {
		*roster.Store
		*fleet.Fleet
		*rejoin.Rejoiner
		*switchover.Commands
	}{f.Store, f, rejoin.NewRejoiner(f, nil, nil), switchover.NewCommands(f)}
}

// idleStream is a stream with settings and without a binlog.
type idleStream struct{ keeper }

func (*idleStream) CatchUp(context.Context) error                     { return nil }
func (*idleStream) Lead(ctx context.Context) (context.Context, error) { return ctx, nil }
func (*idleStream) Changed() <-chan struct{}                          { return nil }
func (*idleStream) SettingsChanged() <-chan struct{}                  { return nil }

func (*idleStream) Status() (st stream.Status) {
	st.Node.Format = formats.Newest
	return st
}

// TestServers sends requests that need no MySQL server. Other tests with real servers cover the
// rest.
func TestServers(t *testing.T) {
	s := newServer(t, sample(), exporter{})
	const json = "application/json"
	for _, tc := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"GET", "/api/v1/servers", "", http.StatusOK, "[]"},
		{"POST", "/api/v1/servers", `{"name":"a b","host":"h","port":1,"user":"u"}`, http.StatusBadRequest,
			"without spaces"},
		{"POST", "/api/v1/servers", `{"name":"db1","host":"u:secret@tcp(h)/","port":1,"user":"u"}`,
			http.StatusBadRequest, "give user and password separately"},
		{"POST", "/api/v1/servers", `{"name":"db1","host":"127.0.0.1","port":1,"user":"u"}`, http.StatusConflict,
			"connection refused"},
		{"GET", "/primary/db1:3306", "", http.StatusOK, "yes"},
		{"GET", "/primary/db2:3306", "", http.StatusServiceUnavailable, "is not"},
		{"GET", "/replica/db1:3306", "", http.StatusServiceUnavailable, "is not"},
		{"DELETE", "/api/v1/servers/db1", "", http.StatusNotFound, "server list"},
		{"POST", "/api/v1/servers/db1/rejoin", "", http.StatusNotFound, "server list"},
		{"GET", "/api/v1/source/switch", "", http.StatusNotFound, "never switched"},
		{"POST", "/api/v1/source/switch", `{}`, http.StatusBadRequest, "names no server"},
		{"POST", "/api/v1/source/switch", `{"to":"db1","seconds":1e9}`, http.StatusBadRequest, "more than an hour"},
		{"POST", "/api/v1/source/switch", `{"to":"db1"}`, http.StatusNotFound, "server list"},
		{"POST", "/api/v1/source/switch", `{"to":"db1","dry_run":true}`, http.StatusConflict, "manages no such server"},
	} {
		w := send(s, tc.method, tc.path, json, tc.body)
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s %s %s: %d %s, want %d with %q", tc.method, tc.path, tc.body, w.Code, w.Body,
				tc.status, tc.want)
		}
	}
}

// silentSource has a source that does not answer, and a replica.
type silentSource struct{ Servers }

func (silentSource) Roles(ctx context.Context) ([]fleet.Listed, error) {
	replica := fleet.Listed{Server: mysqlctl.Server{Host: "db2", Port: 3306}}
	if ctx.Err() == nil {
		replica.State = &mysqlctl.State{Replicating: true}
	}
	<-ctx.Done()
	return []fleet.Listed{{Server: mysqlctl.Server{Host: "db1", Port: 3306}}, replica}, nil
}

// TestReplicaWithoutSource checks a replica while the source does not answer. A load balancer that has
// given up its request must not affect later answers.
func TestReplicaWithoutSource(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newServer(t, sample(), exporter{})
		s.cfg.Servers = silentSource{}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		gone, leave := context.WithCancel(t.Context())
		leave()
		for _, ctx := range []context.Context{gone, ctx} {
			w := httptest.NewRecorder()
			r := httptest.NewRequestWithContext(ctx, "GET", "/replica/db2:3306", nil)
			r.Host = "localhost"
			s.Handler().ServeHTTP(w, r)
			if ctx.Err() == nil && w.Code != http.StatusOK {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		}
		if ctx.Err() != nil {
			t.Error("the answer waits for the source")
		}
	})
}

// TestReplicaInEmergency: the replica has all that the node has, but the source goes on without both.
func TestReplicaInEmergency(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newServer(t, sample(), exporter{})
		s.cfg.Servers = silentSource{}
		for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable, http.StatusOK} {
			s.cfg.Starves = func(instance.State) bool { return want != http.StatusOK }
			if w := send(s, "GET", "/replica/db2:3306", "", ""); w.Code != want {
				t.Errorf("got %d %s, want %d", w.Code, w.Body, want)
			}
			time.Sleep(2 * replicasAge)
		}
	})
}

func (*idleStream) FindGTID(context.Context, gtid.GTID) (stream.Place, error) {
	return stream.Place{}, stream.ErrNotYet
}

// readyServers has a replica that can become the source.
type readyServers struct{ Servers }

func (readyServers) DryRun(context.Context, roster.Switch) (roster.Switch, error) {
	return roster.Switch{To: "db2"}, nil
}

func (readyServers) Start(_ context.Context, want roster.Switch, _ time.Time) (roster.Switch, error) {
	return want, nil
}

// TestFailoverRefusesLoss: neither force nor a name accepts a loss.
func TestFailoverRefusesLoss(t *testing.T) {
	st := sample()
	st.Source.Facts = &verdict.Facts{Managed: true, Guarantee: &verdict.Guarantee{}, Ending: verdict.EndShutdown}
	s := newServer(t, st, exporter{})
	s.cfg.Servers = readyServers{s.cfg.Servers}
	for body, want := range map[string]string{
		`{"failover":true}`:                         "`kingbus failover --despite loss`",
		`{"failover":true,"dry_run":true}`:          "`kingbus failover --despite loss`",
		`{"failover":true,"force":true,"to":"db2"}`: "`kingbus failover db2 --despite loss --force`",
		`{"failover":true,"despite":["loss"]}`:      "",
	} {
		w := send(s, "POST", "/api/v1/source/switch", "application/json", body)
		if (w.Code == http.StatusConflict) != (want != "") || !strings.Contains(w.Body.String(), want) ||
			want == "" && w.Code >= http.StatusBadRequest {
			t.Errorf("%s: %d %s, want %q", body, w.Code, w.Body, want)
		}
	}
}
