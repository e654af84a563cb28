package switchover

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/need"
)

// TestModelHandover stops the source as systemd does. No stop may become an outage that kingbus could have avoided.
func TestModelHandover(t *testing.T) {
	longModel(t)
	for _, maria := range []bool{false, true} {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			inCalmWorld(t, maria, func(w *world, ctx context.Context) {
				w.locked(func() { w.machines[0].quiet = true })
				w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
				scenes := []func(context.Context, *machine){
					w.repeatedLongWrite, w.returnsInTime, w.operatorEndsWait, w.repairEndsWait, w.unusedAccount,
					w.unplannedLoss,
				}
				if need.More(t, !maria, true) {
					scenes = append(scenes, w.staysAway)
				}
				for i, scene := range scenes {
					w.locked(func() {
						for _, m := range w.machines {
							m.quiet, m.ordinary = false, true
							m.accounts = func(s *instancetest.Server) { s.Clients = map[string]string{} }
						}
					})
					source := w.repair(ctx)
					if w.good() {
						w.log.Info("scene", "number", i)
						scene(ctx, source)
					}
				}
			})
		})
	}
}

// handOver runs the handover of a server at a node that does not lead.
func (w *world) handOver(ctx context.Context, m *machine) roster.Handover {
	n := w.follower()
	w.locked(func() { w.handsOver = true })
	defer w.locked(func() { w.handsOver = false })
	done, err := NewCommands(n.runner.fleet).WithPorts(n.ports).HandOver(ctx, m.Name)
	w.expect(err == nil, "the handover of %s: %v", m.Name, err)
	return done
}

// repeatedLongWrite: an application has a long write at all times at which the source accepts one.
func (w *world) repeatedLongWrite(ctx context.Context, source *machine) {
	w.awaitOneLeader()
	port := &w.follower().port
	writing, stop := context.WithCancel(ctx)
	defer stop()
	w.repeat(writing, time.Millisecond, 5*time.Millisecond, func() {
		w.locked(func() {
			source.quiet = true
			if source.readOnly {
				port.running.Store(nil)
			} else {
				port.running.Store(new("INSERT"))
			}
		})
	})
	time.Sleep(time.Second)
	done := w.handOver(ctx, source)
	w.expect(done.To != "" && done.CutOff && done.Statements == 1 && !done.SessionsEnded,
		"the handover during a long write: %+v", done)
	w.locked(source.crash)
}

// needPlugin gives all servers an account whose plugin is active only at the source. It returns when the leader knows.
func (w *world) needPlugin(source *machine, inUse bool) {
	w.locked(func() {
		for _, m := range w.machines {
			m.accounts = func(s *instancetest.Server) {
				s.Users, s.AccountStatements = []instancetest.User{{Name: "erp", Host: "%", Plugin: "pam"}}, 1
				s.Clients, s.Stranded = map[string]string{}, map[string]string{"pam": "erp@%"}
				if m == source {
					s.Logins, s.Stranded = []string{"pam"}, nil
				}
				if m == source && inUse {
					s.Clients["erp"] = "10.0.0.7:5000"
				}
			}
		}
	})
	time.Sleep(2 * surveyEvery)
}

// stopDespiteRefusal stops the source, whose application can log in nowhere else. No failover may follow yet.
func (w *world) stopDespiteRefusal(ctx context.Context, source *machine) {
	w.needPlugin(source, true)
	w.stopAndWait(ctx, source)
}

func (w *world) stopAndWait(ctx context.Context, source *machine) {
	done := w.handOver(ctx, source)
	w.expect(done.SessionsEnded && strings.Contains(done.Reason, "waits up to five minutes"), "the handover: %+v", done)
	w.locked(source.crash)
	time.Sleep(decideTime)
	w.elect(w.follower())
	time.Sleep(2 * decideTime)
	w.expectSource(source, "although its application cannot log in there")
	for _, n := range w.members {
		s := verdict.Summarize(n.monitor.Facts(), verdict.Situation{})
		w.expect(s.Writes.Code == verdict.WritesBlocked && strings.Contains(s.Failover.Text, "erp@%") &&
			strings.Contains(s.Writes.Next, "`kingbus failover`"), "%s says %+v", n.name, s.Verdict)
	}
}

func (w *world) awaitEndOfPause() {
	w.until("the pause ends", func() bool { return !w.records.Paused() })
}

// expectNamed checks that the status names the account that cannot log in to the new source.
func (w *world) expectNamed(code verdict.WritesCode) {
	w.awaitEndOfPause()
	time.Sleep(2 * surveyEvery)
	facts := w.leading().monitor.Facts()
	s := verdict.Summarize(facts, verdict.Situation{})
	text, want := s.Writes.Text, "erp@%"
	if code == verdict.WritesFree { // for an unused account, only a finding names the plugin
		text, want = fmt.Sprint(facts.Findings), "different there: pam"
	}
	w.expect(s.Writes.Code == code && strings.Contains(text, want), "%s: %+v: %s", s.Headline, s.Writes, text)
}

func (w *world) returnsInTime(ctx context.Context, source *machine) {
	w.stopDespiteRefusal(ctx, source)
	w.locked(source.start)
	w.awaitEndOfPause()
	w.until("the source accepts writes again", func() bool { return !source.readOnly })
}

func (w *world) operatorEndsWait(ctx context.Context, source *machine) {
	w.stopDespiteRefusal(ctx, source)
	w.awaitOneLeader()
	sw := w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	w.expect(sw.Step == roster.StepDone, "the operator's failover: %+v", sw)
	w.expectNamed(verdict.WritesBlocked)
}

func (w *world) repairEndsWait(ctx context.Context, source *machine) {
	w.stopDespiteRefusal(ctx, source)
	repaired := w.replicas(source, func(*machine) {})[1]
	w.locked(repaired.installPlugin)
	w.replaced(source, "after the repair of a replica")
	w.expectSource(repaired, "which has the plugin")
}

func (m *machine) installPlugin() {
	before := m.accounts
	m.accounts = func(s *instancetest.Server) {
		before(s)
		s.Logins, s.Stranded = []string{"pam"}, nil
	}
}

func (w *world) staysAway(ctx context.Context, source *machine) {
	w.stopDespiteRefusal(ctx, source)
	time.Sleep(4*time.Minute + 30*time.Second)
	w.expectSource(source, "within five minutes")
	w.replaced(source, "after five minutes")
	w.expectNamed(verdict.WritesBlocked)
}

// unusedAccount: an account that no client uses refuses the handover, but delays no failover. MariaDB counts no logins,
// so the account may be that of an application with short connections there.
func (w *world) unusedAccount(ctx context.Context, source *machine) {
	time.Sleep(2 * surveyEvery) // the leader forgets the clients of the last scene
	w.needPlugin(source, false)
	if w.maria {
		w.stopAndWait(ctx, source)
		w.replicas(source, (*machine).installPlugin)
		w.replaced(source, "after the repair of the replicas")
		return
	}
	done := w.handOver(ctx, source)
	w.expect(done.SessionsEnded, "the handover: %+v", done)
	w.locked(source.crash)
	w.replaced(source, "despite an unused account")
	w.expectNamed(verdict.WritesFree)
}

// unplannedLoss: nobody has announced that the source will return, so the failover does not wait.
func (w *world) unplannedLoss(_ context.Context, source *machine) {
	w.needPlugin(source, true)
	w.locked(source.crash)
	w.replaced(source, "after a crash")
	w.expectNamed(verdict.WritesBlocked)
}
