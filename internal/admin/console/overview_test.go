package console

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
)

// TestOverview: the first page says what is wrong and what to do, on the leader and on a follower.
func TestOverview(t *testing.T) {
	waiting := semisync.Status{State: semisync.StateWaiting}
	follower := func(st *api.Status) {
		st.Source.Connection = source.Connection{State: api.SourceFollowed}
		st.Source.SemiSync.State = semisync.StateOff
	}
	for _, tc := range []struct {
		name       string
		change     func(*api.Status)
		has, lacks []string
	}{
		{"a follower, and the source is lost", func(st *api.Status) {
			follower(st)
			st.Source.Error, st.Source.NextStep = "connection refused", "start it"
		}, []string{"! not connected", "(connection refused)", "What to do: start it", "kingbus failover"},
			[]string{"db1 ✓ connected", "db:3306 ✓ connected"}},
		{"a former leader", func(st *api.Status) {
			follower(st)
			st.Source.SemiSync.Risks = []string{"an old risk"}
		}, []string{"not known: there is no connection"}, []string{"an old risk"}},
		{"a follower", func(st *api.Status) {
			follower(st)
			st.Source.LeaderSemiSync = &waiting
		}, []string{"db1 ✓ connected", "nothing is lost"}, nil},
		{"a new connection", func(st *api.Status) { st.Source.SemiSync.State = semisync.StateUnknown },
			[]string{"not known"}, []string{"no connection"}},
		{"stopped", func(st *api.Status) { st.Source.Connection = source.Connection{State: api.SourceStopped} },
			[]string{"kingbus source start"}, []string{"kingbus source stop"}},
		{"commits hang", func(st *api.Status) {
			st.Source.SemiSync.Chain = &semisync.ChainStatus{State: semisync.ChainHolds}
		}, []string{"commits at the source hang", "start the replicas that lag"}, nil},
		{"a lost slot", func(*api.Status) {}, []string{"slot old : it is lost: too much"}, nil},
		{"a gap in the archive", func(st *api.Status) {
			st.Archive = &upload.Status{Missing: []inspect.Gap{{After: "b.7", Before: "b.9"}}, Differs: []string{"n2"}}
		}, []string{"Archive !", "between b.7 and b.9", "n2 has another archive"}, nil},
		{"a node that lags", func(st *api.Status) {
			st.Cluster.Members[0].Applied, st.Cluster.Members[1].Applied = 900, 100
		}, []string{"800 entries behind"}, nil},
		{"a replica that waits", func(st *api.Status) {
			st.Replicas[0].UUID, st.Replicas[0].WaitsFor = "two", "the archive"
		}, []string{"replica db2 : it waits for the archive"}, []string{"10 s behind"}},
		{"an absent consumer", func(st *api.Status) { st.Slots[0].Connected = false },
			[]string{"orders consumer not connected"}, []string{"slot orders :"}},
		{"an absent consumer near its limit", func(st *api.Status) {
			st.Slots[0].Connected, st.Slots[0].HeldBytes = false, 3000
		}, []string{"orders ! consumer not connected", "slot orders : its consumer"}, nil},
		{"a node with a problem", func(st *api.Status) {
			st.Reads = &readproxy.Status{Error: "connect to r:1: dial tcp 1.2.3.4:1: connect: connection refused"}
		}, []string{"n1 ! leader, cannot forward reads", "reads: r:1 refuses connections"}, []string{"dial tcp"}},
		{"figures", func(st *api.Status) {
			st.Stream.RetainSeconds, st.Disk.Free, st.Disk.Total = 14*86400, 1<<30, 4<<30
		}, []string{"b.000002:500", "1.5 KiB of the last 31 min retention: 14 days",
			"1.0 GiB free of 4.0 GiB on n1, 75% used",
			"0.4.0 · up", "db:3306 · 9.7.4"}, nil},
		{"a dry run", func(*api.Status) {},
			[]string{"--dry-run Copy Its result now: db2 can become the source"}, nil},
	} {
		st := sample()
		tc.change(&st)
		s := newServerWith(t, func(cfg *admin.Config) {
			cfg.Status, cfg.Servers, cfg.Version = func() api.Status { return st }, twoServers(), "0.4.0"
		})
		text := textOf(get(s, "/console/").Body.String())
		for _, want := range tc.has {
			if !strings.Contains(text, want) {
				t.Errorf("%s: the page lacks %q", tc.name, want)
			}
		}
		for _, wrong := range append(tc.lacks, "`") {
			if strings.Contains(text, wrong) {
				t.Errorf("%s: the page has %q", tc.name, wrong)
			}
		}
	}
}

// reported are the reports of other nodes.
type reported struct {
	others
	all map[string]admin.NodeReport
}

func (r reported) Reports() map[string]admin.NodeReport { return r.all }

// TestCommandsNameTheirNode: a command must not go to another node on the same machine.
func TestCommandsNameTheirNode(t *testing.T) {
	st := sample()
	st.Cluster.Members = append(st.Cluster.Members, cluster.MemberStatus{Up: true})
	st.Cluster.Members[len(st.Cluster.Members)-1].Name = "far"
	s := newServerWith(t, func(cfg *admin.Config) {
		cfg.Status, cfg.Flags = func() api.Status { return st }, []string{"--data-dir", "/my data"}
		cfg.Others = reported{all: map[string]admin.NodeReport{
			"far": {Readers: []api.Reader{{Node: "far", Session: 77}}, Flags: []string{"--instance", "shop"}},
		}}
	})
	text := textOf(browse(s, "/console/", enter(t, s, testToken)).Body.String())
	for _, want := range []string{
		"kingbus source stop --data-dir '/my data'", "kingbus replica kill 77 --instance shop",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}

// TestKill: sessions of two nodes can have the same number, so a command says where it belongs.
func TestKill(t *testing.T) {
	now := time.Unix(2000, 0)
	s := newServerWith(t, func(cfg *admin.Config) { cfg.Others, cfg.Now = far{}, func() time.Time { return now } })
	text := browse(s, "/console/", enter(t, s, testToken)).Body.String()
	if strings.Count(text, "End its session, on n2") != 1 || strings.Contains(text, "End its session, on n3") {
		t.Errorf("the page does not say where to run `kingbus replica kill`: %s", text)
	}
}

// TestOthers: a page shows the refused replicas of other nodes, and the lag that the leader knows.
func TestOthers(t *testing.T) {
	st := sample()
	st.Cluster.Leader, st.Cluster.Members[0].Leader, st.Cluster.Members[1].Leader = "n2", false, true
	st.Source.Connected, st.Source.LeaderSemiSync = false, &semisync.Status{}
	s := newServerWith(t, func(cfg *admin.Config) { cfg.Others, cfg.Status = far{}, func() api.Status { return st } })
	text := textOf(get(s, "/console/").Body.String())
	for _, want := range []string{"db7 : it was stopped by n2 with error 1236", "leader 0 B/s, 1 min behind"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}

// far has a client of another node.
type far struct{ others }

func (far) Reports() map[string]admin.NodeReport {
	return map[string]admin.NodeReport{
		"n2": {
			Readers: []api.Reader{{Node: "n2", Session: 4}}, SecondsBehind: new(90.0),
			TurnedAway: []server.TurnedAway{{ReportHost: "db7", Final: true, Reason: "the binlog was purged"}},
		},
		"n3": {Readers: []api.Reader{{Node: "n3", Session: 4}}}, // the node is down
	}
}

// TestSourceFindings: the page lists the obstacles that `kingbus check` finds at the source.
func TestSourceFindings(t *testing.T) {
	servers := twoServers()
	servers.list[0].Findings = health.Findings{
		{ID: "binlog_format", Text: "it logs statements", SQL: []string{"SET x"}, Effects: health.ClaimCDC},
		{ID: health.BinlogFilter, Text: "it omits scratch", Accepted: true, Effects: health.Warning},
	}
	s := newServerWith(t, func(cfg *admin.Config) { cfg.Status, cfg.Servers = sample, servers })
	text := textOf(get(s, "/console/").Body.String())
	for part, want := range map[string]bool{
		"source db1 : it logs statements": true, "db1 ! connected": true, "run SET x there": true, "scratch": false,
	} {
		if strings.Contains(text, part) != want {
			t.Errorf("%q: want %v in %s", part, want, text)
		}
	}
}
