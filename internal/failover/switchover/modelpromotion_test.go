package switchover

import (
	"context"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
)

// The statements of a promotion that leave something behind. The last one makes the server writable.
const (
	stopsReplica, persistsSemiSync = "STOP REPLICA", "source_enabled = ON"
	removesChannel, opensServer    = "PERSIST_ONLY", "SET GLOBAL read_only"
)

// promotionStep runs after each statement that changes a MySQL. While there are faults, a server sometimes crashes
// within its promotion.
func (m *machine) promotionStep(sql string) {
	w, sw := m.w, m.w.records.Last()
	switch {
	case sw == nil || sw.Step != roster.StepPromote || sw.To != m.Name:
	case w.atPromotion != nil:
		w.atPromotion(m, sql)
	case !w.calm && w.rng.IntN(12) == 0:
		m.crash()
		w.group.Go(func() {
			w.pause(0, time.Minute)
			w.locked(m.start)
		})
	}
}

// TestModelPromotion loses the new server after each statement of its promotion.
func TestModelPromotion(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.locked(func() {
			w.machines[0].quiet = true
			for _, n := range w.members { // the wait goes by the clock of each leader
				n.ahead = 0
			}
		})
		w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
		for _, statement := range []string{stopsReplica, persistsSemiSync, removesChannel} {
			for _, fault := range []func(*machine){(*machine).crash, powerCycle, w.silence} {
				w.lostBeforeOpening(ctx, w.repair(ctx), statement, fault)
			}
		}
		for _, fault := range []func(*machine){(*machine).crash, w.silence} {
			w.lostWhileOpening(ctx, w.repair(ctx), fault)
		}
		w.lostWithLeader(ctx, w.repair(ctx))
		w.lostInFailover(w.repair(ctx))
		w.hangingApplier(ctx, w.repair(ctx))
	})
}

func (w *world) silence(m *machine) {
	for _, n := range w.members {
		m.cut[n] = true
	}
}

// loseAt begins a switchover whose new server meets a fault after a statement. It returns that server after the fault.
func (w *world) loseAt(ctx context.Context, source *machine, statement string, fault func(*machine)) *machine {
	to := w.replicas(source, func(*machine) {})[0]
	w.locked(func() { source.quiet, to.quiet = true, true })
	w.failAt(statement, fault)
	leader := w.leading()
	_, err := leader.runner.fleet.Store.Begin(ctx, roster.Switch{To: to.Name, Seconds: 10}, leader.clock())
	w.expect(err == nil, "%v", err)
	w.until("the statement "+statement, func() bool { return w.atPromotion == nil })
	return to
}

func (w *world) failAt(statement string, fault func(*machine)) {
	w.locked(func() {
		w.atPromotion = func(m *machine, sql string) {
			if strings.Contains(sql, statement) {
				w.atPromotion = nil
				fault(m)
			}
		}
	})
}

// replicatesAgain ends the faults, and waits until a server applies new commits without an operator.
func (w *world) replicatesAgain(source, m *machine) {
	w.heal()
	w.until(m.Name+" replicates without semi-sync", func() bool {
		return m.replicating && m.readOnly && !m.semiSync && !w.records.Of(m.Name).Interrupted
	})
	w.locked(func() { source.quiet, m.quiet = false, false })
	before := w.leading().Status().Executed
	w.until(m.Name+" applies", func() bool { return !before.ContainsSet(m.executed) })
}

// lostBeforeOpening: the server cannot have become writable, so the old source need not wait for it.
func (w *world) lostBeforeOpening(ctx context.Context, source *machine, statement string, fault func(*machine)) {
	to := w.loseAt(ctx, source, statement, fault)
	began := time.Now()
	w.until("the old source accepts writes", func() bool { return !source.readOnly })
	w.expect(time.Since(began) < promoteTime, "no writes for %s after %s", time.Since(began), statement)
	w.replicatesAgain(source, to)
}

// awaitsAnswer checks that the old source stays read-only for promoteTime, and that a follower says why.
func (w *world) awaitsAnswer(source, to *machine) {
	time.Sleep(promoteTime)
	writes := verdict.Summarize(w.others()[0].monitor.Facts(), verdict.Situation{}).Writes
	w.expect(strings.Contains(writes.Text, to.Name+" has stopped answering"), "the status says %+v", writes)
	w.locked(func() {
		if !source.readOnly {
			w.failed("%s accepts writes, although %s may do so, too", source.Name, to.Name)
		}
	})
	w.until("the old source accepts writes", func() bool { return !source.readOnly })
	w.replicatesAgain(source, to)
}

// lostWhileOpening: the answer to the last statement is lost.
func (w *world) lostWhileOpening(ctx context.Context, source *machine, fault func(*machine)) {
	w.awaitsAnswer(source, w.loseAt(ctx, source, opensServer, func(m *machine) {
		m.mute = true
		fault(m)
	}))
}

// lostWithLeader: the next leader has sent nothing itself, but does not know how far its predecessor has come.
func (w *world) lostWithLeader(ctx context.Context, source *machine) {
	next := w.others()[0]
	w.awaitsAnswer(source, w.loseAt(ctx, source, opensServer, func(m *machine) {
		m.mute = true
		w.silence(m)
		w.group.Go(func() { w.elect(next) })
	}))
}

// lostInFailover: the next attempt takes the other replica.
func (w *world) lostInFailover(source *machine) {
	var lost *machine
	w.failAt(persistsSemiSync, func(m *machine) {
		lost = m
		m.crash()
	})
	w.locked(source.crash)
	w.replaced(source, "to the other replica") // within a minute, which is the time limit of the first attempt
	w.locked(func() { source = w.machine(followedIn(w.settings).Server) })
	if w.good() {
		w.replicatesAgain(source, lost)
	}
}

// hangingApplier: somebody has turned semi-sync on at the replicas. kingbus must not promise a failover.
func (w *world) hangingApplier(ctx context.Context, source *machine) {
	to := w.replicas(source, func(m *machine) { m.semiSync = true })[0]
	time.Sleep(lookTime)
	v := w.leaderVerdict().Failover
	w.expect(v.Code == verdict.FailoverBlocked && strings.Contains(v.Text, "its applier cannot commit"), "%+v", v)
	w.refused(ctx, roster.Switch{To: to.Name, Seconds: 10}, "its applier cannot commit")
}
