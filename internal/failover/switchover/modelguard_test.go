package switchover

import (
	"context"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
)

// guards leads the source into each situation for which the automatic failover has a guard. Random
// faults reach some of them too rarely. world.opens finds a failover that is not safe, and replaced
// finds one that is missing.
func (w *world) guards(ctx context.Context) {
	scenes := []func(context.Context, *machine){
		w.restartOfAll, w.cutWithTimeout, w.oldCrash, w.lateCrash, w.lateOff, w.fullDisk, w.deadProxy,
	}
	if !w.maria { // no node can tell a shutdown of MariaDB from a crash
		scenes = append(scenes, w.stopWithoutLink, w.stopWhileWaiting, w.stopInHook, w.stopWithLink, w.stopUnseen)
		scenes = append(scenes, w.lateFence, w.lockedLogins, w.hangingDisk)
	}
	scenes = slices.Concat(scenes, w.portScenes(), w.emergencyScenes(), w.candidateScenes(), w.stopScenes(),
		w.drainScenes())
	for _, scene := range append(scenes, w.watchScenes()...) {
		source := w.repair(ctx)
		if w.good() {
			scene(ctx, source)
		}
	}
	w.repair(ctx)
}

const (
	// forever is longer than a history.
	forever = 24 * time.Hour
	// decideTime is enough for a failover that has no obstacle.
	decideTime = 5 * time.Second
)

// until waits for a condition, which runs with the world's mutex. It records a failure after a minute.
func (w *world) until(what string, reached func() bool) {
	late := time.Now().Add(time.Minute)
	for done := false; !done; time.Sleep(200 * time.Millisecond) {
		w.locked(func() {
			if time.Now().After(late) {
				w.failed("this does not happen: %s", what)
			}
			done = w.wrong != nil || reached()
		})
	}
}

// repair acts as an operator after an incident. It returns the source when all nodes watch it, and
// kingbus may fail over again.
func (w *world) repair(ctx context.Context) (source *machine) {
	w.heal()
	w.until("the last switch ends", func() bool {
		sw := w.records.Last()
		return sw.Ended()
	})
	var leader *member
	w.locked(func() {
		source, _ = w.rebuilt()
		leader = w.leader
	})
	if err := leader.runner.fleet.Store.Attend(ctx); err != nil {
		w.locked(func() { w.failed("%w", err) })
	}
	w.until("the source works, and all nodes watch it", func() bool {
		_, stopped := w.records.Source.Shutdown(source.UUID)
		return leader.linked == source && !source.readOnly && len(source.watchdogs) == len(w.members) && !stopped
	})
	time.Sleep(2 * monitorEvery) // the leader stores the guarantee
	return source
}

// replaced waits until kingbus has replaced the source by itself.
func (w *world) replaced(source *machine, when string) {
	w.until("a failover "+when, func() bool {
		sw := w.records.Last()
		return sw.Automatic && sw.Step == roster.StepDone && sw.From == source.Name
	})
}

// cutOff cuts the source off from the leader, and from so many other members. It returns when a
// commit waits that kingbus lacks.
func (w *world) cutOff(source *machine, others int) {
	w.locked(func() {
		source.cut[w.leader] = true
		for _, n := range w.members {
			if n != w.leader && others > 0 {
				source.cut[n] = true
				others--
			}
		}
	})
	w.until("the link ends", func() bool { return w.leader.linked == nil })
	w.locked(func() {
		if w.stored.ContainsSet(source.waiting) { // the acknowledgement was on its way
			source.finish()
			source.write()
		}
	})
}

// restartOfAll: an operator has enabled semi-sync after the link began. The source crashes while all
// nodes restart, so the operator must replace it. The new source must have semi-sync.
func (w *world) restartOfAll(ctx context.Context, source *machine) {
	w.locked(func() {
		w.semiSync = false
		w.boot(ctx)
		source.crash()
	})
	w.expectUnwatched(source)
	sw := w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	w.expect(sw.Step == roster.StepDone, "the failover after a restart of all nodes has ended as %+v", sw)
}

// cutWithTimeout: a source with a timeout stays while it is cut off. After a crash, it is replaced
// only with after-crash.
func (w *world) cutWithTimeout(ctx context.Context, source *machine) {
	w.locked(func() { source.timesOut, source.rejects = true, w.rng.IntN(2) == 0 })
	time.Sleep(2 * monitorEvery) // the leader stores the guarantee
	w.cutOff(source, 2)
	time.Sleep(answerTime + decideTime)
	w.repair(ctx)
	w.cutOff(source, 0)
	time.Sleep(2 * ackTimeout)
	w.afterCrash.Store(false)
	w.locked(source.crash)
	time.Sleep(2 * decideTime)
	w.expectSource(source, "although no setting accepts a loss")
	w.afterCrash.Store(true)
	w.replaced(source, "after the crash of a source with a timeout")
	w.locked(func() { source.timesOut = false })
}

// oldCrash: a node sees the crash of a source with a timeout, and misses its start. The source stays
// when it is cut off a moment later.
func (w *world) oldCrash(_ context.Context, source *machine) {
	w.afterCrash.Store(true)
	var absent *member
	w.locked(func() {
		absent = w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)]
		absent.cut, source.timesOut = true, true
		source.crash()
		source.start()
		w.leader.linked, source.cut[absent] = nil, true
	})
	time.Sleep(3 * monitorEvery)
	w.cutOff(source, 2)
	w.locked(func() { absent.cut = false })
	time.Sleep(decideTime)
	w.heal()
	w.locked(func() { source.timesOut = false })
}

// lateCrash is oldCrash with a frozen node, which notices the crash only when the source is cut off.
func (w *world) lateCrash(_ context.Context, source *machine) {
	w.afterCrash.Store(true)
	var absent *member
	w.locked(func() {
		absent = w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)]
		absent.frozen, source.timesOut = true, true
		source.crash()
		source.start()
		w.leader.linked = nil
	})
	time.Sleep(4 * monitorEvery)
	w.cutOff(source, 2)
	w.locked(func() { absent.frozen = false })
	time.Sleep(decideTime)
	w.heal()
	w.locked(func() { source.timesOut = false })
}

// deadProxy: the source stays while it answers at its managed address, and all nodes say so. It is
// replaced when it crashes.
func (w *world) deadProxy(_ context.Context, source *machine) {
	w.locked(func() { w.noProxy = true })
	time.Sleep(decideTime)
	for _, n := range w.members {
		if v := n.monitor.Verdict().Failover; !strings.Contains(v.Text, "answers at "+source.Address()) {
			w.locked(func() { w.failed("only the proxy has failed, and the verdict of %s is %+v", n.name, v) })
		}
	}
	w.locked(source.crash)
	w.until("a failover begins", func() bool {
		sw := w.records.Last()
		return sw.Automatic && sw.From == source.Name
	})
	w.locked(func() { w.noProxy = false })
}

// lockedLogins: no node can log in, and only one follower has a standby session. The source stays until
// that session ends. The link to the next source must not need a login either.
func (w *world) lockedLogins(_ context.Context, source *machine) {
	w.locked(func() { source.standby = w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)] })
	w.cutOff(source, 2)
	time.Sleep(answerTime + decideTime)
	w.locked(func() {
		if sw := w.records.Last(); !sw.Ended() || followedIn(w.settings).Server != source.Name {
			w.failed("%s is replaced, although it replies to a standby session", source.Name)
		}
		source.standby = nil
		for _, m := range w.machines {
			m.approached = false
		}
	})
	w.replaced(source, "after the end of the last standby session")
	w.locked(func() {
		if next := w.machine(followedIn(w.settings).Server); !next.approached {
			w.failed("%s has accepted writes before the leader had a session with it", next.Name)
		}
	})
}

// fullDisk: commits hang in the source. All nodes say so, and only a forced failover replaces the source.
// The source confirms nothing when it has space again.
func (w *world) fullDisk(ctx context.Context, source *machine) {
	w.locked(func() { source.full = true })
	time.Sleep(stallAfter + 4*stallEvery)
	for _, n := range w.members {
		if v := n.monitor.Verdict(); !v.Writes.Stalled || v.Failover.Code != verdict.FailoverBlocked {
			w.locked(func() { w.failed("commits hang, and the verdict of %s is %+v", n.name, v) })
		}
	}
	for _, force := range []bool{false, true} {
		if sw := w.finish(
			ctx,
			roster.Switch{Failover: true, Force: force, Seconds: 60},
		); (sw.Step == roster.StepDone) != force {
			w.locked(func() { w.failed("the failover of a source with a full disk has ended as %+v", sw) })
		}
	}
	w.locked(func() { source.full = false })
	time.Sleep(decideTime)
	w.locked(func() {
		if lost := w.confirmed.Subtract(w.stored); !lost.IsEmpty() {
			w.failed("%s has confirmed %s after a forced failover", source.Name, lost)
		}
	})
}

// stopWithoutLink: the source stays after a shutdown that no link has read. It also stays after a
// restart of all nodes, and if it crashes before a new link has caught up.
func (w *world) stopWithoutLink(ctx context.Context, source *machine) {
	w.cutOff(source, 0)
	w.locked(func() { source.stop(forever) })
	time.Sleep(decideTime)
	w.locked(func() { w.boot(ctx) })
	time.Sleep(decideTime)
	w.crashUnread(source)
}

// stopWhileWaiting: one node sees a shutdown while a failover waits for its new server. The failover
// ends before its hook.
func (w *world) stopWhileWaiting(_ context.Context, source *machine) {
	lag := func(lags bool) {
		for _, m := range w.machines {
			m.lags = lags
		}
	}
	w.locked(func() {
		lag(true)
		w.hook = func() { w.locked(func() { w.failed("the hook runs after a shutdown without a link") }) }
	})
	time.Sleep(time.Second) // applications commit meanwhile
	w.cutOff(source, 1)
	w.until("a failover begins", func() bool {
		sw := w.records.Last()
		return !sw.Ended()
	})
	w.locked(func() { source.stop(forever) })
	time.Sleep(time.Second)
	w.locked(func() { lag(false) })
	time.Sleep(decideTime)
	w.locked(func() { w.hook = nil })
}

// stopInHook: one node sees a shutdown while the hook of a failover runs.
func (w *world) stopInHook(_ context.Context, source *machine) {
	w.locked(func() {
		w.hook = func() {
			w.locked(func() { source.stop(forever) })
			time.Sleep(time.Second)
		}
	})
	w.cutOff(source, 1)
	w.until("the hook runs", func() bool { return !source.up })
	time.Sleep(decideTime)
	w.locked(func() { w.hook = nil })
}

// stopWithLink: the source is replaced after a shutdown that the link has read.
func (w *world) stopWithLink(_ context.Context, source *machine) {
	w.locked(func() { source.stop(forever) })
	w.replaced(source, "after a shutdown that the link has read")
}

// stopUnseen is the documented exception: the source is stopped while no node reaches it.
func (w *world) stopUnseen(_ context.Context, source *machine) {
	w.cutOff(source, 2)
	w.locked(func() { source.stop(forever) })
	w.replaced(source, "of a source that no node reaches")
}
