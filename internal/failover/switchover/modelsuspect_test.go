package switchover

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/need"
)

// TestModelSuspect has replicas with doubts that the source does not share.
func TestModelSuspect(t *testing.T) {
	longModel(t)
	for _, maria := range need.More(t, []bool{false}, []bool{false, true}) {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			inCalmWorld(t, maria, func(w *world, ctx context.Context) {
				w.afterCrash.Store(false)
				w.locked(func() {
					w.machines[0].quiet = true
					for _, m := range w.machines { // a handover must be able to end all sessions
						m.ordinary = true
					}
				})
				w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
				w.playRejoins(ctx, variable.RejoinRewind, []func(context.Context, *machine){
					w.handoverAwaitsSource, w.handoverAwaitsComparison, w.crashedSourceReturns,
					w.crashedSourceStaysAway, w.betterReplicaIsLost, w.betterReplicaReturns, w.operatorSkipsWait,
					w.settingSkipsWait, w.suspectTakesOver, w.sharedDoubt, w.suspectAtFence,
				})
			})
		})
	}
}

// checkSuspicion checks the promotion of a server. Unless an operator has asked for it, a suspect one may only replace
// a source that has vanished, or that has had five minutes to return.
func (w *world) checkSuspicion(m *machine, sw *roster.Switch) {
	from := w.machine(sw.From)
	switch {
	case len(w.records.Wrong.SuspectBeyond(m.UUID, from.UUID)) == 0:
	case !sw.Failover && (len(sw.Despite) == 0 || w.handsOver):
		w.failed("a planned step promotes the suspect %s: %+v", m.Name, sw)
	case sw.Automatic && !w.afterCrash.Load() && !from.up && time.Since(from.endSeen) < 5*time.Minute:
		w.failed("the suspect %s is promoted %v after the end of %s", m.Name, time.Since(from.endSeen), from.Name)
	}
}

func (m *member) awaitsReturn() bool {
	var monitor *detect.Monitor
	m.w.locked(func() { monitor = m.monitor })
	return monitor.AwaitsReturn()
}

// suspect gives servers one doubt about a table, and waits for the leader's next look.
func (w *world) suspect(ctx context.Context, servers ...*machine) {
	w.suspectNow(ctx, servers...)
	time.Sleep(3 * time.Second)
}

func (w *world) suspectNow(ctx context.Context, servers ...*machine) {
	x := distrust.Record{Reason: distrust.Restored, Origin: time.Now().String(), Tables: []string{"d.t"}}
	for _, m := range servers {
		err := w.leading().parts().Store.Suspect(ctx, m.Server, x)
		w.expect(err == nil, "suspect: %v", err)
	}
}

// settle ends these doubts, as a comparison does.
func (w *world) settle(ctx context.Context) {
	err := w.leading().parts().Store.ChangeWrong(ctx,
		func(_ *roster.Roster, t distrust.Table, now time.Time) distrust.Table {
			return t.End(func(r distrust.Record) bool { return r.Reason == distrust.Restored }, now)
		})
	w.expect(err == nil, "settle: %v", err)
}

// suspectAll makes both replicas suspect, and ends the writes.
func (w *world) suspectAll(ctx context.Context, source *machine) {
	others := w.replicas(source, func(m *machine) { m.quiet, source.quiet = true, true })
	w.suspect(ctx, others...)
}

// expectWait checks that the source keeps its role, and that each node says why.
func (w *world) expectWait(source *machine, why string) {
	w.expectSource(source, "although it may return")
	for _, n := range w.members {
		s := verdict.Summarize(n.monitor.Facts(), verdict.Situation{})
		w.expect(s.Failover.Code == verdict.FailoverBlocked && strings.Contains(s.Failover.Text, why) &&
			strings.Contains(s.Failover.Text, "may have wrong rows in d.t") &&
			strings.Contains(s.Failover.Next, "`kingbus failover`"), "%s says %+v", n.name, s.Verdict)
	}
}

// returns starts the source, which must still have its role.
func (w *world) returns(ctx context.Context, source *machine) {
	w.locked(source.start)
	w.until("the source accepts writes again", func() bool { return !source.readOnly && !w.records.Paused() })
	w.settle(ctx)
}

// handoverAwaitsSource: no comparison ends the doubt in time. The wait must begin no switch, which would pause one.
func (w *world) handoverAwaitsSource(ctx context.Context, source *machine) {
	w.suspectAll(ctx, source)
	before := w.leading().parts().Store.Now()
	done := w.handOver(ctx, source)
	w.expect(done.SessionsEnded && !done.CutOff && strings.Contains(done.Reason, "may have wrong rows in d.t") &&
		strings.Contains(done.Reason, "waits up to five minutes"), "the handover: %+v", done)
	w.expect(w.leading().parts().Store.Now().Same(before, roster.SwitchKey), "the handover has begun a switch")
	w.locked(func() { // as in a reboot
		source.tell(verdict.EndUnknown)
		source.crash()
	})
	time.Sleep(3 * decideTime)
	w.expectWait(source, "planned stop")
	w.returns(ctx, source)
}

func (w *world) handoverAwaitsComparison(ctx context.Context, source *machine) {
	w.suspectAll(ctx, source)
	before := w.leading().parts().Store.Now()
	w.group.Go(func() {
		time.Sleep(50 * time.Second)
		now := w.leading().parts().Store.Now()
		w.expect(now.Same(before, roster.SwitchKey) && !now.Paused(), "the wait has changed the settings")
		w.until("applications can write during the wait", func() bool { return !source.readOnly })
		w.settle(ctx)
	})
	done := w.handOver(ctx, source)
	w.expect(done == roster.Handover{Server: source.Name, To: done.To} && done.To != "", "the handover: %+v", done)
	w.locked(source.restart)
}

// crashedSourceReturns: the status announces the wait, which outlasts a change of the leader.
func (w *world) crashedSourceReturns(ctx context.Context, source *machine) {
	w.suspectAll(ctx, source)
	v := w.leaderVerdict().Failover
	w.expect(v.Code == verdict.FailoverReady && strings.Contains(v.Text, "five minutes to return"), "before: %+v", v)
	w.crashIdle(source)
	time.Sleep(decideTime)
	w.elect(w.follower())
	time.Sleep(4 * decideTime)
	w.expectWait(source, "five minutes to return")
	w.returns(ctx, source)
}

// crashedSourceStaysAway: neither the last crash shortens the wait, nor does a new leader prolong it.
func (w *world) crashedSourceStaysAway(ctx context.Context, source *machine) {
	w.suspectAll(ctx, source)
	w.crashIdle(source)
	time.Sleep(3 * time.Minute)
	w.elect(w.follower())
	time.Sleep(time.Minute + 50*time.Second)
	w.expectWait(source, "the failover begins in")
	w.replaced(source, "after five minutes")
	w.settle(ctx)
}

// betterReplicaIsLost: the leader's last look has found a better replica, which ends together with the source.
func (w *world) betterReplicaIsLost(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	w.suspect(ctx, others[0])
	w.locked(func() { source.quiet = true })
	time.Sleep(time.Second)
	w.locked(func() {
		others[1].crash()
		source.crash()
	})
	time.Sleep(4 * decideTime)
	w.expectWait(source, "five minutes to return")
	w.returns(ctx, source)
}

func (w *world) betterReplicaReturns(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	w.prioritize(ctx, others[1], mysqlctl.Never)
	w.suspect(ctx, others[0])
	w.crashIdle(source)
	time.Sleep(2 * decideTime)
	w.expectWait(source, "five minutes to return")
	w.prioritize(ctx, others[1], "")
	w.replaced(source, "to a better replica")
	w.expectSource(others[1], "which is not suspect")
	w.settle(ctx)
}

func (w *world) operatorSkipsWait(ctx context.Context, source *machine) {
	w.suspectAll(ctx, source)
	w.crashIdle(source)
	time.Sleep(2 * decideTime)
	sw := w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	w.expect(sw.Step == roster.StepDone && !sw.Automatic, "the operator's failover: %+v", sw)
	w.settle(ctx)
}

func (w *world) settingSkipsWait(ctx context.Context, source *machine) {
	w.afterCrash.Store(true)
	defer w.afterCrash.Store(false)
	w.suspectAll(ctx, source)
	w.expect(!strings.Contains(w.leaderVerdict().Failover.Text, "return"), "before: %+v", w.leaderVerdict().Failover)
	w.crashIdle(source)
	w.replaced(source, "with failover-accept-loss")
	w.settle(ctx)
}

// suspectTakesOver: the source has vanished. The failover goes on at once, promises nothing, and keeps the old data.
func (w *world) suspectTakesOver(ctx context.Context, old *machine) {
	w.setRejoin(ctx, variable.RejoinRebuild)
	w.acceptUnseen(ctx)
	others := w.replicas(old, func(*machine) {})
	w.suspect(ctx, others[0])
	w.refused(ctx, roster.Switch{To: others[0].Name, Seconds: 10}, "--despite "+health.SuspectTables+"`")
	time.Sleep(lookTime)
	loss := w.leaderVerdict().Loss
	w.expect(loss.Code == verdict.LossNothing && loss.Names(verdict.ExceptSuspect, true), "a spare: %+v", loss)
	w.suspect(ctx, others[1])
	v := w.leaderVerdict()
	w.expect(v.Loss.Code == verdict.LossUnknown && v.Failover.Code == verdict.FailoverReady, "before: %+v", v)
	w.locked(func() { old.endSeen = time.Time{} })
	w.lose(old, verdict.EndUnknown)
	w.locked(old.start)
	sw := w.leading().parts().Store.Now().Last()
	w.expect(strings.Contains(sw.Error, "may have wrong rows in d.t"), "%+v", sw)
	w.left(ctx, old, "may have the only right rows of d.t")
	w.expect(w.leaderVerdict().Loss.Code == verdict.LossUnknown, "after: %+v", w.leaderVerdict().Loss)
	w.settle(ctx)
	w.rejoined(old)
}

// sharedDoubt: a doubt that all servers have delays nothing.
func (w *world) sharedDoubt(ctx context.Context, source *machine) {
	w.replicas(source, func(m *machine) { m.quiet, source.quiet = true, true })
	w.suspect(ctx, w.machines...)
	w.expect(w.leaderVerdict().Loss.Code == verdict.LossNothing, "shared: %+v", w.leaderVerdict().Loss)
	done := w.handOver(ctx, source)
	w.expect(done.To != "" && done.Reason == "", "the handover: %+v", done)
	w.locked(source.restart)
	source = w.repair(ctx)
	w.crashIdle(source)
	w.replaced(source, "with a shared doubt")
	w.settle(ctx)
}

// suspectAtFence: a doubt that begins after the check cancels the switchover.
func (w *world) suspectAtFence(ctx context.Context, source *machine) {
	to := w.replicas(source, func(m *machine) { m.quiet, source.quiet = true, true })[0]
	store := w.leading().parts().Store
	w.group.Go(func() {
		now, err := store.Now(), ctx.Err()
		for err == nil && (!now.Switching() || now.Last().Step == roster.StepCheck) {
			now, err = store.Await(ctx, now.Revision)
		}
		w.suspectNow(ctx, to)
	})
	w.refused(ctx, roster.Switch{To: to.Name, Seconds: 10}, "may have wrong rows in d.t after the last statements")
	w.until("the source accepts writes again", func() bool { return !source.readOnly })
	w.settle(ctx)
}
