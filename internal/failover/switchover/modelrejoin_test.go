package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/seed"
)

// TestModelRejoin leads a former source into each situation for which the automatic rejoin has a rule. It kills the
// server, the leader or the new source at each point of a rewind. TestModel has rewinds among random faults.
func TestModelRejoin(t *testing.T) {
	longModel(t)
	for _, maria := range []bool{false, true} {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed.Of(t), maria)
				w.calm, w.script = true, w.rejoinScenes
				for _, m := range w.machines {
					m.timesOut = false
				}
				w.run()
			})
		})
	}
}

func (w *world) rejoinScenes(ctx context.Context) {
	w.locked(func() { w.machines[0].quiet = true })
	w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
	scenes := []func(context.Context, *machine){
		w.onlyClean, w.unseenCrash, w.afterBypass, w.writtenAfterStart, w.detached, w.reloaded, w.failedRewind,
		w.powerLoss, w.withMyISAM,
	}
	for _, point := range rewindPoints {
		for _, victim := range []string{"server", "leader", "source"} {
			scenes = append(scenes, func(ctx context.Context, old *machine) { w.killAt(ctx, old, point, victim) })
		}
	}
	w.playRejoins(ctx, variable.RejoinRewind, scenes)
}

func (w *world) playRejoins(ctx context.Context, mode string, scenes []func(context.Context, *machine)) {
	for i, scene := range scenes {
		w.locked(func() {
			for _, m := range w.machines {
				m.quiet, m.past = false, past{}
			}
		})
		w.setRejoin(ctx, mode)
		source := w.repair(ctx)
		if w.good() {
			w.log.Info("scene", "number", i)
			time.Sleep(3 * monitorEvery) // kingbus catches up after a bypass
			scene(ctx, source)
		}
	}
}

// lose lets the source end with an errant transaction, and waits for the failover.
func (w *world) lose(source *machine, ending verdict.Ending) {
	w.locked(func() {
		if w.stored.ContainsSet(source.waiting) {
			source.finish()
			source.write()
		}
		source.tell(ending)
		source.crash()
		source.quiet, source.slowUntil = true, time.Time{}
	})
	w.replaced(source, "of a source with an errant transaction")
}

func (w *world) rejoined(m *machine) {
	w.until(m.Name+" rejoins", func() bool {
		return m.replicating && w.stored.ContainsSet(m.executed) && w.settings.Values[roster.FormerPrefix+m.Name] == nil
	})
}

// left checks that kingbus leaves a server alone, and that the list says why.
func (w *world) left(ctx context.Context, m *machine, why string) {
	time.Sleep(leftEvery + decideTime)
	list, _ := w.others()[0].parts().List(ctx)
	for _, l := range list {
		w.expect(l.Name != m.Name || strings.Contains(l.Obstacle, why) && !l.State.Replicating,
			"%s is not left to an operator with %q: %s", m.Name, why, l.Obstacle)
	}
}

func (w *world) killAt(ctx context.Context, old *machine, point, victim string) {
	w.lose(old, verdict.EndCrash)
	next := w.others()[0]
	var source *machine
	w.locked(func() {
		source = w.machine(followedIn(w.settings).Server)
		w.interrupt = func(at string) {
			if at != point {
				return
			}
			w.interrupt = nil
			switch victim {
			case "server":
				old.restart()
			case "leader":
				old.rewinder++ // its session ends
				w.group.Go(func() { w.elect(next) })
			case "source":
				source.crash()
				w.group.Go(func() { w.finish(ctx, roster.Switch{Failover: true, Seconds: 60}) })
			}
		}
		old.start()
	})
	w.rejoined(old)
	last, _ := roster.Read(next.Settings()).Unattended()
	w.expect(last.Automatic || victim == "source", "an automatic rejoin counts as an operator's attention")
	w.until("the interruption at "+point, func() bool { return w.interrupt == nil })
}

// onlyClean: a rewind waits for its setting. An operator's rejoin at the same time succeeds.
func (w *world) onlyClean(ctx context.Context, old *machine) {
	w.setRejoin(ctx, variable.RejoinClean)
	w.lose(old, verdict.EndCrash)
	w.locked(old.start)
	w.left(ctx, old, "the setting rejoin is clean")
	m := w.others()[0].parts()
	if w.maria {
		w.expect(m.Revoke(ctx, health.MariaRewind().ID) == nil, "the exception was not accepted")
		w.rejoin.Store(variable.RejoinRewind)
		w.left(ctx, old, "finding accept mariadb_rewind")
	}
	w.setRejoin(ctx, variable.RejoinRewind)
	w.until("the rewind begins", func() bool { return w.records.LastRewind(old.Server) != 0 })
	err := w.others()[0].parts().Attach(ctx, old.Name)
	w.expect(err == nil, "a rejoin during the rewind: %v", err)
	w.rejoined(old)
}

// unseenCrash: only an operator rewinds a source that was silent.
func (w *world) unseenCrash(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndUnknown)
	w.locked(old.start)
	w.left(ctx, old, "no node has seen it crash")
	m := w.others()[0].parts()
	plan, err := m.PlanRewind(ctx, old.Name)
	_, unnamed := m.Rewind(ctx, old.Name, gtid.Set{})
	_, named := m.Rewind(ctx, old.Name, plan.GTIDs)
	w.expect(err == nil && unnamed != nil && named == nil, "an operator's rewind: %v, %v, %v", err, unnamed, named)
	w.rejoined(old)
}

// afterBypass: semi-sync is strict again, but kingbus still lacks commits that have timed out.
func (w *world) afterBypass(ctx context.Context, old *machine) {
	w.bypassed(ctx, old, verdict.EndCrash)
}

func (w *world) bypassed(ctx context.Context, old *machine, ending verdict.Ending) {
	w.locked(func() { old.timesOut, old.slowUntil = true, time.Now().Add(forever) })
	time.Sleep(decideTime)
	w.locked(func() { old.timesOut, old.alone = false, alone{} })
	time.Sleep(decideTime)
	w.lose(old, ending)
	w.locked(old.start)
	w.left(ctx, old, "kingbus had not caught up since")
	w.locked(func() { old.unaided = gtid.Set{} })
}

// writtenAfterStart: kingbus sees the server only after a second restart.
func (w *world) writtenAfterStart(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndCrash)
	w.locked(func() {
		old.start()
		old.executed = plus(old.executed, old.next())
		old.restart()
	})
	w.left(ctx, old, "after its restart")
}

// detached: kingbus rejoins a server only once.
func (w *world) detached(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndCrash)
	w.locked(old.start)
	w.rejoined(old)
	w.locked(func() {
		old.replica, old.replicating = false, false
		old.restart()
	})
	w.left(ctx, old, "it does not replicate")
}

// reloaded: a server has no errant transactions while an operator loads a dump.
func (w *world) reloaded(ctx context.Context, old *machine) {
	w.setRejoin(ctx, variable.RejoinClean)
	w.lose(old, verdict.EndCrash)
	w.locked(old.start)
	time.Sleep(decideTime)
	w.locked(func() { old.executed = gtid.Set{} })
	w.left(ctx, old, "it has lost transactions")
}

// failedRewind: the server stays barred, also under another name, until it has a new copy.
func (w *world) failedRewind(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndCrash)
	w.locked(func() {
		w.interrupt = func(string) { w.interrupt, old.executed, old.torn = nil, old.executed.Intersect(w.stored), true }
		old.start()
	})
	const failed = "has failed at the step"
	w.left(ctx, old, failed)
	m := w.others()[0].parts()
	w.expect(errors.Join(m.Remove(ctx, old.Name), m.Add(ctx, old.Server)) == nil, "it cannot be removed and added")
	w.expect(w.leader.CatchUp(ctx) == nil, "the leader does not learn that") // the switches below begin there
	renamed := old.Server
	renamed.Name, renamed.Host = "other", "alias"
	w.expect(m.Store.Now().Barred(renamed) != nil, "another name ends the bar")
	unreadable := fleet.NewGate(m.Fleet).Unreadable(ctx, "alias:1", func() (string, error) { return old.UUID, nil })
	w.expect(unreadable != nil, "it gets reads")
	w.expect(m.Store.Now().Gate(health.BlocksFollowing, old.Server, roster.Observed{}) != nil, "kingbus can follow it")
	w.expect(errors.Is(m.Attach(ctx, old.Name), roster.ErrNeedsCopy), "it can be attached")
	despite := []string{health.Replication, health.ErrantTransactions}
	for _, want := range []roster.Switch{{}, {Promoted: true}, {Failover: true, Force: true, Despite: despite}} {
		want.To, want.Seconds = old.Name, 10
		w.refused(ctx, want, failed)
	}
	w.locked(func() { old.executed, old.torn = w.stored, false })
	err := m.Attach(ctx, old.Name)
	w.expect(err == nil && m.Store.Now().Barred(old.Server) == nil, "after a rebuild: %v", err)
	w.locked(old.restart) // kingbus checks the configuration of a new MariaDB
	time.Sleep(recheckEvery + decideTime)
}

// powerLoss: the GTIDs of the server are right, but InnoDB may have lost its last commits.
func (w *world) powerLoss(ctx context.Context, old *machine) {
	w.locked(func() { old.quiet, old.variables = true, "innodb_flush_log_at_trx_commit=2" })
	time.Sleep(max(decideTime, lookTime))
	w.locked(func() {
		old.tell(verdict.EndUnknown)
		old.crash()
	})
	w.replaced(old, "of a source without power")
	w.locked(old.start)
	w.left(ctx, old, "its data may not match its GTIDs")
	err := w.others()[0].parts().Attach(ctx, old.Name)
	w.expect(err == nil, "an operator's rejoin: %v", err)
	w.locked(func() {
		old.variables = ""
		restartNormally(old)
	})
	w.refused(ctx, roster.Switch{To: old.Name, Seconds: 10}, "it has crashed with relaxed syncs")
	w.verifyRelaxed(ctx)
}

// withMyISAM: the crash may have changed rows without a GTID. After an operator's rejoin, the server is only the
// last choice.
func (w *world) withMyISAM(ctx context.Context, old *machine) {
	w.locked(func() { old.quiet, old.myISAM = true, true })
	time.Sleep(decideTime)
	w.locked(old.crash)
	w.replaced(old, "of a source with MyISAM")
	w.locked(old.start)
	w.left(ctx, old, "tables without transactions: d.m")
	m := w.others()[0].parts()
	err := m.Attach(ctx, old.Name)
	w.expect(err == nil, "an operator's rejoin: %v", err)
	avoided := func() (found health.Findings) {
		list, _ := m.List(ctx)
		for _, l := range list {
			refused := l.Obstacle != "" // only for a switchover
			suspect := l.Findings.Contains(health.CrashedTables)
			w.expect(refused == suspect && l.OnlyFailover == suspect && !l.Inconsistent, "%+v", l)
			found = append(found, l.Findings.With(health.Avoid)...)
		}
		return found
	}
	found := avoided()
	w.expect(len(found) == 1 && found[0].Server == old.Name, "a failover avoids %+v", found)
	w.expect(m.Accept(ctx, found) == nil && len(avoided()) == 0, "the doubt outlasts its acceptance")
}
