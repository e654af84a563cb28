package admin

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
)

// listed has managed servers without MySQL. They do not answer after the end of a request.
type listed struct {
	Servers
	list []fleet.Listed
}

func (l listed) Poll(ctx context.Context) ([]fleet.Listed, error) {
	if ctx.Err() != nil {
		return []fleet.Listed{{Server: mysqlctl.Server{Name: "db2"}, Error: ctx.Err().Error()}}, nil
	}
	return l.list, nil
}

func twoServers() listed {
	return listed{newServers(), []fleet.Listed{
		{Server: mysqlctl.Server{Name: "db1", Host: "db", Port: 3306}, Source: true},
		{Server: mysqlctl.Server{Name: "db2", Host: "other", Port: 3306, UUID: "two"}},
	}}
}

// TestTopologyRates: the API has the rates that the page shows.
func TestTopologyRates(t *testing.T) {
	st, now := sample(), time.Unix(2000, 0)
	s := newServerWith(t, func(cfg *Config) {
		cfg.Status, cfg.Now = func() api.Status { return st }, func() time.Time { return now }
	})
	get(s, "/api/v1/topology")
	now = now.Add(2 * time.Second)
	st.Stream.Bytes += 1000
	st.Replicas[0].Bytes += 600
	text := get(s, "/api/v1/topology").Body.String()
	if !strings.Contains(text, `"bytes_per_second": 500`) || !strings.Contains(text, `"bytes_per_second": 300`) {
		t.Error("the answer lacks the rates")
	}
}

// TestTopologyLeft: a client that leaves does not make the servers look dead for the others.
func TestTopologyLeft(t *testing.T) {
	s := newServerWith(t, func(cfg *Config) { cfg.Servers = twoServers() })
	gone, leave := context.WithCancel(t.Context())
	leave()
	r := httptest.NewRequestWithContext(gone, "GET", "http://localhost/api/v1/topology", nil)
	api.Authorize(r, testToken)
	s.Handler().ServeHTTP(httptest.NewRecorder(), r)
	if strings.Contains(get(s, "/api/v1/topology").Body.String(), "canceled") {
		t.Error("the next client gets the error of the first one")
	}
}

// TestTopologyFrozenServer: while a node waits for a server, the leader's finding names it once.
func TestTopologyFrozenServer(t *testing.T) {
	st := sample()
	st.Source.Facts = &verdict.Facts{Findings: []health.Finding{health.Unreachable("db2", "no reply")}}
	s := newServerWith(t, func(cfg *Config) { cfg.Status = func() api.Status { return st } })
	well, failed := twoServers().list, twoServers().list
	failed[1].Error = "no reply"
	for i, tc := range []struct {
		asking bool
		last   []fleet.Listed
		want   int
	}{{true, nil, 1}, {true, well, 1}, {true, failed, 1}, {false, well, 0}} {
		s.managed.asking = tc.asking
		got := 0
		for _, p := range s.topology(tc.last).Problems {
			if p.Name == "db2" && strings.Contains(p.Text, "no reply") && p.Next != "" {
				got++
			}
		}
		if got != tc.want {
			t.Errorf("case %d: db2 has %d problems, want %d", i, got, tc.want)
		}
	}
}
