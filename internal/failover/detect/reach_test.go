package detect

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
)

// TestSuccessor checks which node gets leadership from a leader without a connection to the source.
func TestSuccessor(t *testing.T) {
	const applied = 100
	member := func(name string, change func(*cluster.MemberStatus)) cluster.MemberStatus {
		m := cluster.MemberStatus{Member: cluster.Member{Name: name}, Up: true, Match: applied}
		if change != nil {
			change(&m)
		}
		return m
	}
	self := member("n1", func(m *cluster.MemberStatus) { m.Self, m.Leader = true, true })
	n2, n3 := member("n2", nil), member("n3", nil)
	full := member("n2", func(m *cluster.MemberStatus) { m.Full = true })
	behind := member("n2", func(m *cluster.MemberStatus) { m.Match-- })
	installing := member("n2", func(m *cluster.MemberStatus) { m.Installing = &cluster.Progress{} })
	learner := member("n2", func(m *cluster.MemberStatus) { m.Learner = true })
	down := member("n2", func(m *cluster.MemberStatus) { m.Up = false })
	type members = []cluster.MemberStatus
	type answers = map[string]bool
	for _, tc := range []struct {
		name    string
		others  members
		reaches answers
		to      string
		advice  string // a part of the advice; "" means that there is none
	}{
		{"nobody else", nil, nil, "", ""},
		{"older versions do not answer", members{n2, n3}, nil, "", ""},
		{"one answers", members{n2, n3}, answers{"n3": true}, "n3", ""},
		{"one of two reaches it", members{n2, n3}, answers{"n2": false, "n3": true}, "n3", ""},
		{"both reach it", members{n2, n3}, answers{"n2": true, "n3": true}, "n2", ""},
		{"nobody reaches it", members{n2, n3}, answers{"n2": false, "n3": false}, "",
			"If it is lost, `kingbus failover` makes another server the source. " +
				"These nodes cannot follow it either: n2, n3"},
		{"full disk", members{full, n3}, answers{"n2": true, "n3": false}, "", "n2 has a full disk"},
		{"behind", members{behind, n3}, answers{"n2": true}, "", "n2 has not caught up"},
		{"installing a snapshot", members{installing}, answers{"n2": true}, "", "n2 has not caught up"},
		{"the first one is behind", members{behind, n3}, answers{"n2": true, "n3": true}, "n3", ""},
		{"learner", members{learner}, answers{"n2": true}, "", ""},
		{"down since it answered", members{down}, answers{"n2": true}, "", ""},
		{"no member any more", members{n2}, answers{"n4": true}, "", ""},
		{"its own answer as a voter", members{n2}, answers{"n1": true}, "", ""},
	} {
		c := candidates{members: append(members{self}, tc.others...), applied: applied, reaches: tc.reaches}
		to, advice := c.successor()
		if to != tc.to || (advice == "") != (tc.advice == "") || !strings.Contains(advice, tc.advice) {
			t.Errorf("%s: got %q, %q, want %q, %q", tc.name, to, advice, tc.to, tc.advice)
		}
	}
	c := candidates{members{self, n2}, applied, answers{"n2": true}, true, ""}
	if to, advice := c.successor(); to != "" ||
		!strings.Contains(advice, "n2 reaches the source, but leadership has just moved") {
		t.Errorf("leadership moved just now: got %q, %q", to, advice)
	}
}

// reachGroup has a leader n1, a voter n2 and a node of an older version. The test sets their clock.
type reachGroup struct {
	t       *testing.T
	now     time.Time
	reports map[string]*meta.Reports
	leader  string
}

func newReachGroup(t *testing.T) (g *reachGroup, n1, n2 *Reach) {
	g = &reachGroup{t, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), map[string]*meta.Reports{"old": {}}, ""}
	join := func(name string) *Reach {
		reports := &meta.Reports{Now: func() time.Time { return g.now }}
		r := NewReach(ReachConfig{Name: name, Reports: reports})
		r.others.Report(func() *ReachReport { return r.report(g.now, name == g.leader) })
		r.others.Watch(func(node string, t *ReachReport) { r.receive(g.now, node, t) })
		g.reports[name] = reports
		return r
	}
	return g, join("n1"), join("n2")
}

// report sends each node's report to all others. The older version neither sends nor reads the part
// about the source.
func (g *reachGroup) report(leader string) {
	g.t.Helper()
	g.leader = leader
	for from, reports := range g.reports {
		for to, other := range g.reports {
			if to == from {
				continue
			}
			if err := other.Receive(from, reports.Own()); err != nil {
				g.t.Fatal(err)
			}
		}
	}
}

func asked(r *Reach) bool {
	_, yes := r.asked()
	return yes
}

// TestReachAnswers: a leader that has had no connection for a while asks the other nodes, and gets
// their answers.
func TestReachAnswers(t *testing.T) {
	g, n1, n2 := newReachGroup(t)
	g.report("n1")
	if b, _ := json.Marshal(n1.report(g.now, true)); string(b) != "null" {
		t.Errorf("while all is well a leader reports %s", b)
	}
	n1.lead(g.now, true, time.Time{}, false)
	g.now = g.now.Add(fleet.MaxSilence - 1)
	if n1.lead(g.now, true, time.Time{}, false) {
		t.Error("the leader asks at once")
	}
	n1.lead(g.now, false, time.Time{}, false) // a new connection
	g.now = g.now.Add(fleet.MaxSilence)
	g.report("n1")
	if n1.lead(g.now, true, time.Time{}, false) || asked(n2) {
		t.Error("the leader asks for a link that it has lost just now")
	}
	g.now = g.now.Add(fleet.MaxSilence)
	if !n1.lead(g.now, true, time.Time{}, false) {
		t.Error("the leader does not ask")
	}
	n1.lead(g.now, false, time.Time{}, false)
	if !n1.lead(g.now, true, g.now.Add(-fleet.MaxSilence), false) {
		t.Error("the leader does not count the time in which a connection was silent")
	}
	g.report("n1")
	if !asked(n2) {
		t.Error("n2 was not asked")
	}
	if got := n1.answers(); len(got) != 0 {
		t.Errorf("answers before any check: %v", got)
	}
	if !n2.due(g.now) || n2.due(g.now.Add(checkEvery-1)) || !n2.due(g.now.Add(checkEvery)) {
		t.Error("two checks followed each other too closely")
	}
	yes := true
	n2.answer(ReachReport{Reaches: &yes})
	g.report("n1")
	if got := n1.answers(); len(got) != 1 || !got["n2"] {
		t.Errorf("answers: %v, want that of n2", got)
	}
	g.now = g.now.Add(time.Minute)
	if len(n1.answers()) != 0 {
		t.Error("an answer never expires")
	}
}

// TestReachMove: all nodes learn of the last transfer of leadership. Reports contain ages, because
// clocks may differ.
func TestReachMove(t *testing.T) {
	g, n1, n2 := newReachGroup(t)
	n1.move(Move{From: "n1", To: "n2", At: g.now, Error: "no route"})
	g.now = g.now.Add(time.Second)
	for range 3 {
		g.report("n2")
	}
	if asked(n2) || asked(n1) {
		t.Error("a node asks although all have a connection")
	}
	want := Move{From: "n1", To: "n2", At: g.now.Add(-time.Second), Error: "no route"}
	if m := n2.LastMove(); m == nil || *m != want {
		t.Errorf("n2 knows of the move %+v, want %+v", m, want)
	}
	// The next transfer replaces the record on all nodes, including the node that made the first
	// transfer.
	n2.move(Move{From: "n2", To: "n1", At: g.now})
	g.report("n1")
	for name, r := range map[string]*Reach{"n1": n1, "n2": n2} {
		if m := r.LastMove(); m == nil || m.From != "n2" {
			t.Errorf("%s knows of the move %+v, want that of n2", name, m)
		}
	}
	// A reported transfer must not lie in the future, because it would prevent transfers for a long
	// time.
	n1.receive(g.now, "n2", &ReachReport{Moved: &MoveReport{To: "n1", Ago: -time.Hour}})
	if m := n1.LastMove(); m.At.After(g.now) {
		t.Errorf("a move at %v, now is %v", m.At, g.now)
	}
}

// TestOlderReport: after a downgrade of a node, its report without this part removes its earlier
// answers.
func TestOlderReport(t *testing.T) {
	var reports meta.Reports
	r := NewReach(ReachConfig{Name: "n1", Reports: &reports})
	receive := func(report string) {
		if err := reports.Receive("n2", json.RawMessage(report)); err != nil {
			t.Fatal(err)
		}
	}
	receive(`{"reach":{"asks":true,"reaches":true}}`)
	if !asked(r) || !r.answers()["n2"] {
		t.Fatal("the report was not understood")
	}
	receive(`{"replicas":{}}`)
	if asked(r) || len(r.answers()) != 0 {
		t.Error("the older report left something behind")
	}
}

// TestSilent checks which errors mean that the source may be lost.
func TestSilent(t *testing.T) {
	refused := func(code uint16) error { return fmt.Errorf("log in: %w", wire.Errorf(code, "no")) }
	for name, tc := range map[string]struct {
		err  error
		want bool
	}{
		"it answers":              {nil, false},
		"nobody listens":          {&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, true},
		"a process that hangs":    {context.DeadlineExceeded, true},
		"it shuts down":           {refused(wire.ErServerShutdown), true},
		"too many connections":    {refused(wire.ErConCount), false},
		"this host is blocked":    {refused(wire.ErHostIsBlocked), false},
		"this host may not login": {&source.Problem{Err: refused(wire.ErHostNotPrivileged)}, false},
		"another certificate":     {&tls.CertificateVerificationError{Err: errors.New("unknown authority")}, false},
	} {
		if got := source.IsSilent(tc.err); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// TestCount: a voter that gets an answer from the source, if only a refusal, does not count.
func TestCount(t *testing.T) {
	members := []cluster.MemberStatus{{Self: true}, {}, {}, {Member: cluster.Member{Learner: true}}}
	for i := range members {
		members[i].Name = fmt.Sprintf("n%d", i+1)
	}
	type silent = map[string]bool
	for _, tc := range []struct {
		members int
		silent  silent
		lost    int
		voters  int
	}{
		{4, silent{}, 1, 3},
		{4, silent{"n2": false, "n3": false}, 1, 3},
		{4, silent{"n4": true}, 1, 3}, // a learner
		{4, silent{"n3": true}, 2, 3},
		{4, silent{"n2": true, "n3": true}, 3, 3},
		{2, silent{"n2": true}, 2, 2},
		{1, silent{}, 1, 1},
	} {
		reports := map[string]*ReachReport{}
		for name, silent := range tc.silent {
			reports[name] = &ReachReport{Silent: silent, Refused: name == "n2"}
		}
		var e Evidence
		e.Count(members[:tc.members], reports, ReachReport{Silent: true})
		refused := 0
		if tc.silent["n2"] {
			refused++
		}
		if e != (Evidence{voters: tc.voters, silent: tc.lost, refused: refused}) {
			t.Errorf("%d members, %v: %+v", tc.members, tc.silent, e)
		}
	}
}

// TestLeaderLooksInTime: the leader does not wait for its next regular look when another node has lost the
// source, or when a source that was killed counts as lost.
func TestLeaderLooksInTime(t *testing.T) {
	r := NewReach(ReachConfig{Reports: new(meta.Reports)})
	now := time.Now()
	for i, tc := range []struct {
		report *ReachReport
		wakes  bool
	}{
		{&ReachReport{}, false},
		{&ReachReport{Silent: true}, true},
		{&ReachReport{Silent: true}, false},
		{nil, false},
		{&ReachReport{Silent: true}, true},
	} {
		r.receive(now, "n2", tc.report)
		if woken := len(r.lostByOther) > 0; woken != tc.wakes {
			t.Errorf("report %d wakes the leader: %t", i, woken)
		} else if woken {
			<-r.lostByOther
		}
	}
	r.lead(now, true, now.Add(time.Microsecond-closedAfter), true)
	if next := r.nextLook(now); next > time.Microsecond {
		t.Errorf("the next look is in %v", next)
	}
}
