package switchover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/instancetest"
)

// stopScene is the node of a server that stops. The leader works whenever this node catches up.
type stopScene struct {
	*fakeCluster
	t        *testing.T
	r        *Runner
	one, two *fake
	leader   func() error
}

func (s *stopScene) CatchUp(context.Context) error { return s.leader() }

func newStopScene(t *testing.T) *stopScene {
	s := &stopScene{t: t, one: startFake(t, "db1", uuidOne), two: startFake(t, "db2", uuidTwo)}
	s.one.semiSync = true
	s.fakeCluster, s.r = newCluster(t, s.one, s.two)
	hostOf(s.r).failover = variable.FailoverAuto
	s.leader = func() error {
		if s.r.fleet.Now().Switching() {
			_ = s.r.lead(t.Context()) // it ends with errIdle
		}
		return nil
	}
	return s
}

func (s *stopScene) stop(name string) roster.Handover {
	s.t.Helper()
	f := fleet.New(s, s.r.fleet.Host, s.r.fleet.Dial)
	defer f.Close()
	done, err := NewCommands(f).HandOver(s.t.Context(), name)
	if err != nil {
		s.t.Fatal(err)
	}
	if f.Now().Switching() {
		s.t.Errorf("%s stops during a switch", name)
	}
	return done
}

func TestHandOver(t *testing.T) {
	runBubble(t, "source", func(t *testing.T) {
		s := newStopScene(t)
		if got := s.stop("db1"); got != (roster.Handover{Server: "db1", To: "db2"}) || !s.one.replicating {
			t.Errorf("got %+v", got)
		}
		if sw := s.r.fleet.Now().Last(); sw.Automatic || sw.Failover {
			t.Errorf("it counts as a failover: %+v", sw)
		}
	})
	runBubble(t, "follow", func(t *testing.T) {
		s := newStopScene(t)
		hostOf(s.r).failover = variable.FailoverFollow
		s.stop("db1")
		if len(s.one.said) > 0 {
			t.Errorf("the server got %q", s.one.said)
		}
	})
	runBubble(t, "replaced source", func(t *testing.T) {
		s := newStopScene(t)
		s.two.readOnly = false
		if err := s.r.fleet.Store.Put(t.Context(), roster.FencePrefix+"db2", []byte("true")); err != nil {
			t.Fatal(err)
		}
		if got := s.stop("db2"); !got.SessionsEnded || !s.two.readOnly {
			t.Errorf("got %+v", got)
		}
	})
	runBubble(t, "target", func(t *testing.T) {
		s := newStopScene(t)
		s.leader = func() error { return nil }
		if _, err := s.r.fleet.Store.Begin(t.Context(), roster.Switch{To: "db2"}, time.Now()); err != nil {
			t.Fatal(err)
		}
		if got := s.stop("db2"); got != (roster.Handover{Server: "db2"}) {
			t.Errorf("got %+v", got)
		}
	})
}

// TestFailedHandOver: a server that stays the source refuses writes, and keeps semi-sync.
func TestFailedHandOver(t *testing.T) {
	for reason, prepare := range map[string]func(*stopScene){
		"not auto":      func(s *stopScene) { hostOf(s.r).failover = variable.FailoverOff },
		"paused":        func(s *stopScene) { _ = s.r.parts().Pause(s.t.Context(), time.Hour) },
		"about to stop": func(s *stopScene) { s.stop("db2") },
		"no majority":   func(s *stopScene) { s.leader = func() error { return errors.New("no leader") } },
		"cancelled":     func(s *stopScene) { s.leader = func() error { return nil } },
		"promote": func(s *stopScene) {
			s.two.refuse = func(sql string) *wire.Error {
				if strings.HasPrefix(sql, "STOP REPLICA") {
					return wire.Errorf(erLockWaitTimeout, "busy")
				}
				return nil
			}
		},
	} {
		runBubble(t, reason, func(t *testing.T) {
			s := newStopScene(t)
			prepare(s)
			if got := s.stop("db1"); !got.SessionsEnded || got.To != "" || !strings.Contains(got.Reason, reason) {
				t.Errorf("got %+v", got)
			}
			s.r.upkeep.reopenSource(t.Context(), s.r.fleet.Now().Revision)
			if !s.one.readOnly || !s.one.semiSync || !s.two.readOnly {
				t.Errorf("db1 has %+v, and db2 %+v", s.one.settings, s.two.settings)
			}
		})
	}
}

// TestSecondSwitchoverFails: there is no third one. A failed switchover reopens the source, so the handover must close
// it afterwards.
func TestSecondSwitchoverFails(t *testing.T) {
	runBubble(t, "promote", func(t *testing.T) {
		s := newStopScene(t)
		hostOf(s.r).link = func() fleet.Link { return fleet.Link{Followed: true} }
		s.two.refuse = func(sql string) *wire.Error {
			if strings.HasPrefix(sql, "STOP REPLICA") {
				return wire.Errorf(erLockWaitTimeout, "busy")
			}
			return nil
		}
		lead, switches := s.leader, map[uint64]bool{}
		s.leader = func() error {
			if sw := s.r.fleet.Now().Last(); sw != nil {
				switches[sw.ID] = true
			}
			return lead()
		}
		got := s.stop("db1")
		if !got.CutOff || !got.SessionsEnded || got.To != "" || len(switches) != 2 {
			t.Errorf("got %+v after %d switchovers", got, len(switches))
		}
		if !s.one.readOnly || !s.one.semiSync || !s.two.readOnly {
			t.Errorf("db1 has %+v, and db2 %+v", s.one.settings, s.two.settings)
		}
	})
}

// TestAnnouncedStop: no switch promotes the server, until it restarts or has kept running.
func TestAnnouncedStop(t *testing.T) {
	for name, end := range map[string]func(*fake){
		"called off": func(f *fake) { f.past = func(s *instancetest.Server) { s.Uptime += 5 * time.Minute } },
		"restart": func(f *fake) {
			f.rows = func(sql string) [][]any {
				if strings.Contains(sql, "AS started") {
					return [][]any{{"7"}}
				}
				return nil
			}
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			s := newStopScene(t)
			s.stop("db2")
			for _, want := range []roster.Switch{{To: "db2"}, {Failover: true, Force: true}} {
				if sw := s.r.run(t, want); !strings.Contains(sw.Error, "about to stop") {
					t.Errorf("got %+v", sw)
				}
			}
			s.two.mu.Lock()
			end(s.two)
			s.two.mu.Unlock()
			if got := s.stop("db1"); got.To != "db2" {
				t.Errorf("got %+v", got)
			}
		})
	}
}

// TestFailoverAfterAnnouncedStop: an operator need not wait for the end of a stop that was called off.
func TestFailoverAfterAnnouncedStop(t *testing.T) {
	runBubble(t, "named", func(t *testing.T) {
		s := newStopScene(t)
		s.stop("db2")
		sw := s.r.run(t, roster.Switch{To: "db2", Failover: true, Force: true})
		if sw.Step != roster.StepDone || s.two.readOnly {
			t.Errorf("got %+v", sw)
		}
	})
}
