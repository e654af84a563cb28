package maintenance

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/formattest"
)

func TestRecord(t *testing.T) {
	formattest.Check[roster.Maintenance](t, formats.Setting, formats.MaintenanceKey)
}

func transactions(t *testing.T, numbers string) gtid.Set {
	t.Helper()
	set, err := gtid.ParseAnySet(gtid.UUID{1}.String() + ":" + numbers)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// healthy returns a site as the node of one machine sees it. db1 has the source, and the names with r have replicas.
func healthy(t *testing.T, here, machines string) site {
	s := site{node: here, applied: 10, stored: transactions(t, "1-10")}
	for name := range strings.FieldsSeq(machines) {
		m := cluster.MemberStatus{Up: true, Self: name == here, Applied: 10, Match: 10}
		m.Name = name
		s.members = append(s.members, m)
		if name[0] == 'k' {
			continue
		}
		s.servers = append(s.servers, fleet.Listed{
			Server: mysqlctl.Server{Name: name}, Source: name == "db1", State: &mysqlctl.State{Replicating: true},
		})
		if name == here {
			s.own = []string{name}
		}
	}
	return s
}

func TestJudge(t *testing.T) {
	const three, five = "db1 r1 k3", "db1 r1 k3 k4 k5"
	down := func(i int) func(*site) { return func(s *site) { s.members[i].Up = false } }
	granted := func(left time.Duration, up bool) func(*site) {
		return func(s *site) {
			s.present, s.members[2].Up = roster.Maintenance{Node: "k3", Until: time.Now().Add(left)}, up
		}
	}
	lacks := func(numbers string) func(*site) {
		return func(s *site) { s.servers[1].Lacks = transactions(t, numbers) }
	}
	for name, c := range map[string]struct {
		here, machines string
		change         func(*site)
		waits, refuses string
	}{
		"the source":             {"db1", three, nil, "", ""},
		"the only replica":       {"r1", three, nil, "", ""},
		"the same machine again": {"k3", three, granted(time.Hour, true), "", ""},
		"another one restarts":   {"r1", three, granted(time.Hour, false), "maintenance of k3", ""},
		"another one lingers":    {"r1", three, granted(-time.Hour, true), "maintenance of k3", ""},
		"another one is overdue": {"r1", three, granted(-time.Hour, false), "", "majority replica"},
		"overdue among five":     {"k4", five, granted(-time.Hour, false), "", ""},
		"the last replica":       {"r1", five, down(2), "", "replica"},
		"the last successor":     {"db1", five, down(2), "", "replica"},
		"a second replica":       {"r1", "db1 r1 k3 r2 k5", down(2), "", ""},
		"two nodes":              {"r1", "db1 r1", nil, "", "majority"},
		"a full disk":            {"k3", three, func(s *site) { s.members[0].Full = true }, "", "majority"},
		"no replica":             {"db1", "db1 k2 k3", nil, "", "replica"},
		"an unfit replica":       {"db1", three, func(s *site) { s.servers[1].Obstacle = "errant" }, "", "replica"},
		"an unmanaged source":    {"k3", three, func(s *site) { s.unmanaged = true }, "", "replica"},
		"a node behind":          {"k3", three, func(s *site) { s.members[1].Applied = 9 }, "node r1", ""},
		"a replica behind":       {"db1", three, lacks("10-12"), "replica r1", ""},
		"a replica under load":   {"db1", three, lacks("11-12"), "", ""},
		"a locked replica": {"db1", three, func(s *site) {
			s.servers[1].Obstacle = "locked"
			s.servers[1].Findings = health.Findings{{ID: "server_locked", Effects: health.BlocksSwitchover}}
		}, "replica r1: locked", ""},
		"a backup": {"r1", three, func(s *site) { s.busy = "a backup" }, "a backup", ""},
	} {
		s := healthy(t, c.here, c.machines)
		if c.change != nil {
			c.change(&s)
		}
		waits, refusals := s.judge()
		var codes []string
		for _, r := range refusals {
			codes = append(codes, r.Code)
		}
		if !strings.Contains(waits, c.waits) || c.waits == "" && waits != "" || strings.Join(codes, " ") != c.refuses {
			t.Errorf("%s: it waits for %q, and refuses with %+v", name, waits, refusals)
		}
	}
}

// TestUnconfirmed: a node that has died a moment ago still looks up, but never gets the grant.
func TestUnconfirmed(t *testing.T) {
	s, now := healthy(t, "db1", "db1 r1 k3"), healthy(t, "db1", "db1 r1 k3").members
	s.applied, now[1].Applied = 11, 11
	if got := s.unconfirmed(now); got != "k3" {
		t.Errorf("got %q, want k3", got)
	}
	s.members[2].Up = false // the operator has overruled the refusal
	if got := s.unconfirmed(now); got != "" {
		t.Errorf("it waits for %q", got)
	}
}

// TestIsOver: packages restart the node before the reboot, so only another boot or an operator ends a maintenance.
func TestIsOver(t *testing.T) {
	k := New(Config{Name: "r1", Boot: "second"})
	for _, c := range []struct {
		m    roster.Maintenance
		want bool
	}{
		{roster.Maintenance{Node: "r1", Boot: "second"}, false},
		{roster.Maintenance{Node: "r1", Boot: "second", Ending: true}, true},
		{roster.Maintenance{Node: "r1", Boot: "first"}, true},
		{roster.Maintenance{Node: "k3", Boot: "first"}, false},
	} {
		if k.isOver(c.m) != c.want {
			t.Errorf("%+v: want %v", c.m, c.want)
		}
	}
}

func TestUnfinished(t *testing.T) {
	for want, change := range map[string]func(*fleet.Listed){
		"":             func(*fleet.Listed) {},
		"to respond":   func(l *fleet.Listed) { l.State = nil },
		"to replicate": func(l *fleet.Listed) { l.State.Replicating = false },
		"to catch up":  func(l *fleet.Listed) { l.Lacks = transactions(t, "10") },
	} {
		s := healthy(t, "r1", "db1 r1 k3")
		s.present.Servers = s.own
		change(&s.servers[1])
		if got := s.unfinished(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	s := healthy(t, "db1", "db1 r1 k3")
	s.present.Servers, s.busy = s.own, "the end of the failover"
	if got := s.unfinished(); got != s.busy {
		t.Errorf("during a failover: got %q", got)
	}
}
