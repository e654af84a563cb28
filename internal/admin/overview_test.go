package admin

import (
	"bufio"
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"kingbus/internal/archive/inspect"
	"kingbus/internal/archive/upload"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/semisync"
	"kingbus/internal/source"
	"kingbus/internal/switchover"
)

var markup = regexp.MustCompile(`(<[^>]*>|\s)+`)

// textOf returns the text of HTML.
func textOf(page string) string { return html.UnescapeString(markup.ReplaceAllString(page, " ")) }

// listed has managed servers without MySQL. They do not answer after the end of a request.
type listed struct {
	Servers
	list []switchover.Listed
}

func (l listed) List(ctx context.Context) ([]switchover.Listed, error) {
	if ctx.Err() != nil {
		return []switchover.Listed{{Server: mysqlctl.Server{Name: "db2"}, Error: ctx.Err().Error()}}, nil
	}
	return l.list, nil
}

func twoServers() listed {
	return listed{newServers(), []switchover.Listed{
		{Server: mysqlctl.Server{Name: "db1", Host: "db", Port: 3306}, Source: true},
		{Server: mysqlctl.Server{Name: "db2", Host: "other", Port: 3306, UUID: "two"}},
	}}
}

// TestOverview: the first page says what is wrong and what to do, on the leader and on a follower.
func TestOverview(t *testing.T) {
	waiting := semisync.Status{State: semisync.StateWaiting}
	follower := func(st *Status) {
		st.Source.Connection = source.Connection{State: SourceFollowed}
		st.Source.SemiSync.State = semisync.StateOff
	}
	for _, tc := range []struct {
		name       string
		change     func(*Status)
		has, lacks []string
	}{
		{"a follower, and the source is lost", func(st *Status) {
			follower(st)
			st.Source.Error, st.Source.NextStep = "connection refused", "start it"
		}, []string{"! not connected", "connection refused What to do: start it", "source failover"},
			[]string{"db1 ✓ connected", "db:3306 ✓ connected"}},
		{"a former leader", func(st *Status) {
			follower(st)
			st.Source.SemiSync.Risks = []string{"an old risk"}
		}, []string{"not known: there is no connection"}, []string{"an old risk"}},
		{"a follower", func(st *Status) {
			follower(st)
			st.Source.LeaderSemiSync = &waiting
		}, []string{"db1 ✓ connected", "nothing is lost"}, nil},
		{"a new connection", func(st *Status) { st.Source.SemiSync.State = semisync.StateUnknown },
			[]string{"not known"}, []string{"no connection"}},
		{"stopped", func(st *Status) { st.Source.Connection = source.Connection{State: SourceStopped} },
			[]string{"kingbus source start"}, []string{"kingbus source stop"}},
		{"commits hang", func(st *Status) {
			st.Source.SemiSync.Chain = &semisync.ChainStatus{State: semisync.ChainHolds}
		}, []string{"commits at the source hang", "start the replicas that lag"}, nil},
		{"a lost slot", func(*Status) {}, []string{"slot old : it is lost: too much"}, nil},
		{"a gap in the archive", func(st *Status) {
			st.Archive = &upload.Status{Missing: []inspect.Gap{{After: "b.7", Before: "b.9"}}, Differs: []string{"n2"}}
		}, []string{"Archive !", "between b.7 and b.9", "n2 has another archive"}, nil},
		{"a node that lags", func(st *Status) {
			st.Cluster.Members[0].Applied, st.Cluster.Members[1].Applied = 900, 100
		}, []string{"800 entries behind"}, nil},
		{"a replica that waits", func(st *Status) {
			st.Replicas[0].UUID, st.Replicas[0].WaitsFor = "two", "the archive"
		}, []string{"replica db2 : it waits for the archive"}, []string{"10 s behind"}},
		{"a dry run", func(*Status) {}, []string{"--dry-run Copy Its result now: db2 can become the source"}, nil},
	} {
		st := sample()
		tc.change(&st)
		s := newServerWith(t, func(cfg *Config) { cfg.Status, cfg.Servers = func() Status { return st }, twoServers() })
		text := textOf(get(s, "/console/").Body.String())
		for _, want := range tc.has {
			if !strings.Contains(text, want) {
				t.Errorf("%s: the page lacks %q", tc.name, want)
			}
		}
		for _, wrong := range tc.lacks {
			if strings.Contains(text, wrong) {
				t.Errorf("%s: the page has %q", tc.name, wrong)
			}
		}
	}
}

// TestTopologyRates: the API has the rates that the page shows.
func TestTopologyRates(t *testing.T) {
	st, now := sample(), time.Unix(2000, 0)
	s := newServerWith(t, func(cfg *Config) {
		cfg.Status, cfg.Now = func() Status { return st }, func() time.Time { return now }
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
	Authorize(r, testToken)
	s.Handler().ServeHTTP(httptest.NewRecorder(), r)
	if strings.Contains(get(s, "/api/v1/topology").Body.String(), "canceled") {
		t.Error("the next client gets the error of the first one")
	}
}

// TestStreamLines: the name of a client cannot end an event, which would cut the page.
func TestStreamLines(t *testing.T) {
	st := sample()
	st.Replicas[0].ReportHost = "a\r\rb"
	s := newServer(t, st, exporter{})
	server := httptest.NewServer(s.Handler())
	defer server.Close()
	defer func() { _ = s.Shutdown(context.Background()) }() // it has no connections of its own
	r, err := http.NewRequest("GET", server.URL+"/console/stream", nil)
	if err != nil {
		t.Fatal(err)
	}
	Authorize(r, testToken)
	resp, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() && lines.Text() != "" {
		if strings.Contains(lines.Text(), "\r") {
			t.Errorf("a line has a carriage return: %q", lines.Text())
		}
	}
}

// BenchmarkMessage measures what open pages cost each second, with 200 replicas.
func BenchmarkMessage(b *testing.B) {
	st, cfg := sample(), testConfig()
	for i := range uint32(200) {
		r := st.Replicas[0]
		r.Session, r.ReportHost = 100+i, fmt.Sprint("replica-", i)
		st.Replicas = append(st.Replicas, r)
	}
	cfg.Status = func() Status { return st }
	s, err := New(cfg)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		b.ReportMetric(float64(len(s.live.message(new(int64)))), "bytes")
	}
}

// reported are the reports of other nodes.
type reported struct {
	others
	all map[string]NodeReport
}

func (r reported) Reports() map[string]NodeReport { return r.all }

// TestCommandsNameTheirNode: a command must not go to another node on the same machine.
func TestCommandsNameTheirNode(t *testing.T) {
	st := sample()
	st.Cluster.Members = append(st.Cluster.Members, cluster.MemberStatus{Up: true})
	st.Cluster.Members[len(st.Cluster.Members)-1].Name = "far"
	s := newServerWith(t, func(cfg *Config) {
		cfg.Status, cfg.Flags = func() Status { return st }, []string{"--data-dir", "/my data"}
		cfg.Others = reported{all: map[string]NodeReport{
			"far": {Readers: []Reader{{Node: "far", Session: 77}}, Flags: []string{"--instance", "shop"}},
		}}
	})
	text := textOf(browse(s, "GET", "/console/", "", enter(t, s, code(t, s, testToken))).Body.String())
	for _, want := range []string{
		"kingbus source stop --data-dir '/my data'", "kingbus replica kill 77 --instance shop",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}
