package orphans

import (
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/formattest"
)

func TestRecords(t *testing.T) {
	formattest.Check[report](t, formats.Report, "orphans")
}

// scene is the leader k1, ten seconds after k2 has listed the session 7. Session 8 waits for its row lock.
type scene struct {
	book
	view
	began time.Time
	locks instance.RowLocks
}

func process(id uint64, user, host string, port uint16, command string, age time.Duration) instance.Process {
	origin := instance.Origin{ID: string(rune('0' + id)), User: user, Host: host, Port: port}
	return instance.Process{Origin: origin, Number: id, Command: command, Age: age}
}

func newScene() *scene {
	s := &scene{began: time.Unix(1e9, 0)}
	s.Situation = Situation{
		Calm: true, Manages: true, Source: "db1", Users: []string{"manager"},
		Ports: map[string]Member{"k2": {Host: "k2"}},
	}
	s.view.at, s.OwnHost, s.Uptime = s.began.Add(10*time.Second), "k1", time.Hour
	s.Clients = []instance.Process{
		process(7, "app", "k2", 4000, "Sleep", 11*time.Second), process(8, "app", "k3", 4000, "Query", 5*time.Second),
		process(2, "manager", "k2", 3000, "Sleep", 5*time.Second),
	}
	s.locks = instance.RowLocks{Holders: map[string]bool{"7": true}, Waiters: map[string]bool{"8": true}}
	s.hear("k2", report{Process: 1}, s.began)
	s.list(1, time.Minute, primaryproxy.Session{ID: 7, Port: 4000, Seconds: 20})
	return s
}

func (s *scene) list(process int64, uptime time.Duration, all ...primaryproxy.Session) {
	_ = s.take(List{"k2", process, uptime, "k2", map[string][]primaryproxy.Session{"db1": all}}, s.began)
}

// restart makes session 7 a direct client, and lets k2 come back with a report.
func (s *scene) restart(r report) {
	s.list(1, time.Hour)
	s.hear("k2", report{}, s.began)
	s.hear("k2", r, s.began)
	s.list(r.Process, time.Millisecond)
}

// vanish makes session 7 a direct client, and gives k2 its last report.
func (s *scene) vanish(last report, m Member) {
	s.list(1, time.Hour)
	s.hear("k2", last, s.began)
	s.Ports["k2"] = m
}

func TestMarker(t *testing.T) {
	m := Marker{FS: vfs.OS{}, Dir: t.TempDir()}
	start := func(after string, want bool) {
		if clean, err := m.Set(); clean != want || err != nil {
			t.Errorf("after %s, the start is clean: %t, %v", after, clean, err)
		}
	}
	start("the installation", true)
	start("a crash", false)
	if err := m.Remove(); err != nil {
		t.Fatal(err)
	}
	start("a normal stop", true)
}

func TestOrphans(t *testing.T) {
	const ends, stays = "ends", ""
	dropped := primaryproxy.Session{ID: 7, Port: 4000, Dropped: true}
	clean, stopping := report{Process: 2, CleanStart: true}, report{Process: 1, Stopping: true}
	refuses := Member{Refuses: true}
	for name, tc := range map[string]struct {
		lost   bool
		change func(*scene)
		want   string // or why it is reported
	}{
		"forwarded":        {false, func(*scene) {}, stays},
		"dropped":          {false, func(s *scene) { s.list(1, time.Hour, dropped) }, ends},
		"node restarted":   {false, func(s *scene) { s.hear("k2", report{Process: 2}, s.began) }, ends},
		"late list":        {false, func(s *scene) { s.list(3, time.Hour, dropped) }, stays},
		"lost":             {true, func(*scene) {}, ends},
		"older list":       {true, func(s *scene) { s.list(1, time.Second) }, ends},
		"behind NAT":       {true, func(s *scene) { s.Clients[0].Host = "gateway" }, ends},
		"direct client":    {true, func(s *scene) { s.list(1, time.Hour) }, whyUnlisted},
		"port used again":  {true, func(s *scene) { s.Clients[0].Number = 9 }, whyUnlisted},
		"another port":     {true, func(s *scene) { s.Clients[0].Port++ }, whyUnlisted},
		"source restarted": {true, func(s *scene) { s.Uptime = 15 * time.Second }, whyUnlisted},
		"another source":   {true, func(s *scene) { s.Source = "db2" }, whyUnlisted},
		"older node":       {true, func(s *scene) { s.nodes = map[string]*node{} }, whyUnlisted},
		"alive at source":  {true, func(s *scene) { s.Clients[2].Command = "Query" }, whyAlive},
		"emergency":        {true, func(s *scene) { s.Emergency = true }, whyAlive},
		"unmanaged":        {true, func(s *scene) { s.Manages = false }, whyUnmanaged},
		"statement":        {true, func(s *scene) { s.Clients[0].Command = "Query" }, whyRunning},
		"only in a report": {true, func(s *scene) {
			s.list(1, time.Hour)
			recent := []primaryproxy.Session{{ID: 7, Port: 4000}}
			s.hear("k2", report{Process: 1, Source: "db1", Recent: recent}, s.began)
		}, ends},
		"unread result": {true, func(s *scene) {
			s.Clients[0].Command, s.Clients[0].State = "Query", "Sending to client"
		}, ends},
		"waiting commit": {true, func(s *scene) {
			s.Clients[0].Command, s.Clients[0].State = "Query", "Waiting for semi-sync ACK from slave"
		}, stays},
		"direct client after a crash":          {false, func(s *scene) { s.restart(report{Process: 2}) }, whyUnlisted},
		"direct client after a normal restart": {false, func(s *scene) { s.restart(clean) }, stays},
		"listed before a normal restart":       {false, func(s *scene) { s.hear("k2", clean, s.began) }, ends},
		"direct client of a stopped node":      {true, func(s *scene) { s.vanish(stopping, refuses) }, stays},
		"machine lost during a stop":           {true, func(s *scene) { s.vanish(stopping, Member{}) }, whyUnlisted},
		"machine has booted again": {
			true, func(s *scene) { s.vanish(report{Process: 1}, refuses) }, whyUnlisted,
		},
		"all nodes restarted normally": {false, func(s *scene) {
			s.nodes = nil
			s.restart(clean)
		}, stays},
		"all nodes restarted": {false, func(s *scene) {
			s.nodes = nil
			s.hear("k2", report{Process: 2}, s.began)
			s.list(2, time.Millisecond)
		}, whyUnlisted},
	} {
		s := newScene()
		tc.change(s)
		for i := 0; tc.lost && i < lostAfter; i++ {
			s.tick("k1", s.Situation, s.view.at)
		}
		if tc.want != stays && !s.needsLocks(s.view) {
			t.Errorf("%s: the leader does not read the locks", name)
		}
		got, endable, left := stays, s.endable(s.view), s.settle(s.view, s.locks, nil)
		switch {
		case len(endable) == 1 && endable[7] == "k2" && len(left) == 0:
			got = ends
		case len(endable) == 0 && len(left) == 1 && left[0].Count == 1 && left[0].Harm != "":
			got = left[0].Why
		case len(endable)+len(left) > 0:
			got = "other sessions"
		}
		if got != tc.want {
			t.Errorf("%s: got %q: %v, %+v", name, got, endable, left)
		}
		s.Clients = s.Clients[1:]
		if left := s.settle(s.view, s.locks, nil); len(left) > 0 || s.tick("k1", s.Situation, s.view.at) {
			t.Errorf("%s: the leader still looks after the end of the session: %+v", name, left)
		}
	}
}

func TestAbortedClient(t *testing.T) {
	s := newScene()
	s.list(1, time.Hour, primaryproxy.Session{ID: 7, Port: 4000, Dropped: true})
	s.Clients = s.Clients[1:]
	if s.needsLocks(s.view) {
		t.Error("the leader reads the locks, although the source has ended the session")
	}
}

func TestHarm(t *testing.T) {
	userLockOf := func(holder string) func(*scene) {
		return func(s *scene) {
			s.locks, s.holders = instance.RowLocks{Open: s.locks.Holders}, map[string]string{"job": holder}
			s.Clients[1].State, s.Clients[1].UserLock, s.Clients[1].Age = "User lock", "job", time.Minute
		}
	}
	for name, tc := range map[string]struct {
		change func(*scene)
		want   bool
	}{
		"nobody waits":   {func(s *scene) { s.locks.Waiters = nil }, false},
		"a short wait":   {func(s *scene) { s.Clients[1].Age = 0 }, false},
		"no locks":       {func(s *scene) { s.locks.Holders = nil }, false},
		"another holder": {func(s *scene) { s.locks.Blockers = map[string]bool{"5": true} }, false},
		"named holder":   {func(s *scene) { s.locks.Blockers, s.Clients[1].Age = s.locks.Holders, 0 }, true},
		"full":           {func(s *scene) { s.locks, s.Full = instance.RowLocks{}, true }, true},
		"its GET_LOCK":   {userLockOf("7"), true},
		"other GET_LOCK": {userLockOf("5"), false},
		"unknown holder": {userLockOf(""), false},
	} {
		s := newScene()
		tc.change(s)
		if got := harmOf(s.Clients[:1], s.view, s.locks); (got != "") != tc.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
