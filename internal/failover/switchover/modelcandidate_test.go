package switchover

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/journal"
	"kingbus/test/kit/instancetest"
)

// work is what people do at a server of the model.
type work struct {
	backup string // the user whose backup blocks the applier and STOP REPLICA, or ""
	// paused means that an operator has stopped the applier. errant means that it applies beside errant
	// transactions, and purged that the binlog no longer has them.
	paused, errant, purged bool
	held                   bool // an operator has made it read-only
}

// candidateScenes lead the replicas into each situation for which a switch has a guard.
func (w *world) candidateScenes() []func(context.Context, *machine) {
	return []func(context.Context, *machine){
		w.oneBackup, w.allBackups, w.backupInHook, w.lateUnlock, w.overruled, w.pausedWhileWaiting, w.pausedAndUndone,
		w.heldSource, w.preferred, w.excluded, w.excludedInHook, w.pausedFailover,
	}
}

// atWork executes the statements that work changes. done is false for all others.
func (m *machine) atWork(sql string) (done bool, err error) {
	has := func(text string) bool { return strings.Contains(sql, text) }
	current := func() *roster.Switch {
		sw := m.w.records.Last()
		return sw
	}
	switch {
	case sql == "KILL "+instancetest.ReaderID:
		m.w.failed("a session at %s is ended, which blocks nothing", m.Name)
	case sql == "KILL "+instancetest.BackupID && m.backup == "root":
		return true, wire.Errorf(wire.ErKillDenied, "You are not owner of thread")
	case sql == "KILL "+instancetest.BackupID:
		if sw := current(); !sw.Failover || sw.Ended() {
			m.w.failed("the backup at %s is ended without a failover: %+v", m.Name, sw)
		}
		m.backup = ""
		return true, nil
	case m.backup != "" && strings.HasPrefix(sql, "STOP "):
		return true, wire.Errorf(3857, "the instance is locked for backup")
	case m.paused && (has("START REPLICA") || has("START SLAVE")):
		if sw := current(); !sw.Overrules(health.Replication) || sw.To != m.Name {
			m.w.failed("kingbus starts the stopped applier of %s by itself: %+v", m.Name, sw)
		}
		m.paused = false
	case m.held && (has("fence the read-only source") || has("SET GLOBAL super_read_only")):
		return true, nil
	case m.held && sql == closeServer:
		m.decided = false
	}
	return false, nil
}

// replicas calls f for the servers other than the source, and returns them.
func (w *world) replicas(source *machine, f func(*machine)) (others []*machine) {
	w.locked(func() {
		for _, m := range w.machines {
			if m != source {
				others = append(others, m)
				f(m)
			}
		}
	})
	return others
}

func (w *world) expect(holds bool, format string, args ...any) {
	if !holds {
		w.locked(func() { w.failed(format, args...) })
	}
}

// refused runs a switch that must fail with a text.
func (w *world) refused(ctx context.Context, want roster.Switch, text string) roster.Switch {
	sw := w.finish(ctx, want)
	w.expect(sw.Step == roster.StepFailed && strings.Contains(sw.Error, text), "want a refusal with %q: %+v", text, sw)
	return sw
}

func (w *world) note(_ context.Context, e journal.Event) {
	w.locked(func() { w.noted = append(w.noted, e.Kind) })
}

// oneBackup: a switchover names the backup. A failover prefers the free replica, although that is behind.
func (w *world) oneBackup(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	busy, free := others[0], others[1]
	w.locked(func() { free.lags = true })
	time.Sleep(time.Second)
	w.locked(func() { source.quiet = true })
	time.Sleep(time.Second)
	w.locked(func() { busy.backup = "backup" })
	sw := w.refused(ctx, roster.Switch{To: busy.Name, Seconds: 2}, "connection "+instancetest.BackupID)
	w.expect(len(sw.Took) == 1, "the source was fenced for a blocked server: %+v", sw)
	w.locked(func() {
		clear(w.leader.runner.failed) // a failed switch counts for more than a lock
		source.crash()
	})
	time.Sleep(decideTime)
	w.locked(func() { free.lags, source.quiet = false, false })
	w.replaced(source, "beside a backup")
	w.locked(func() {
		if busy.backup == "" {
			w.failed("the backup at %s was ended, although %s was free", busy.Name, free.Name)
		}
		busy.backup = ""
	})
}

// allBackups: all nodes say why the failover waits. It ends the backup as soon as it may, and records that.
func (w *world) allBackups(_ context.Context, source *machine) {
	w.replicas(source, func(m *machine) { m.backup, w.noted = "root", nil })
	time.Sleep(time.Second) // applications commit meanwhile
	w.locked(source.crash)
	time.Sleep(2 * decideTime)
	for _, n := range w.members {
		f := verdict.Summarize(n.monitor.Facts(), verdict.Situation{}).Failover
		x := f.Waiting
		w.expect(x != nil && x.Server != "" && x.Backlog != nil && *x.Backlog > 0 &&
			strings.Contains(f.Text, "SYSTEM_USER"), "the failover waits, and %s says %+v", n.name, f)
	}
	w.replicas(source, func(m *machine) { m.backup = "backup" })
	w.replaced(source, "while each replica has a backup")
	w.replicas(source, func(m *machine) {
		m.backup = ""
		if !slices.Contains(w.noted, journal.SessionsEnded) {
			w.failed("no event says that a backup was ended")
		}
	})
}

// backupInHook: backups begin after the check. A switchover is cancelled, and a failover ends them.
func (w *world) backupInHook(ctx context.Context, source *machine) {
	none := func(m *machine) { m.backup = "" }
	w.locked(func() { w.hook = func() { w.replicas(source, func(m *machine) { m.backup = "backup" }) } })
	w.refused(ctx, roster.Switch{To: w.replicas(source, none)[0].Name, Seconds: 3}, "")
	w.replicas(source, none)
	w.locked(source.crash)
	w.replaced(source, "although a backup begins just before the promotion")
	w.replicas(source, none)
	w.locked(func() { w.hook = nil })
}

// pausedWhileWaiting: an operator stops the applier while a failover waits for it. It stays stopped.
func (w *world) pausedWhileWaiting(_ context.Context, source *machine) {
	w.replicas(source, func(m *machine) { m.backup = "root" })
	time.Sleep(time.Second)
	w.locked(source.crash)
	time.Sleep(decideTime)
	w.replicas(source, func(m *machine) { m.work, m.replicating = work{paused: true}, false })
	time.Sleep(decideTime)
	w.replicas(source, func(m *machine) { m.paused = false })
}

// pausedAndUndone: a stopped replica has everything, and its promotion fails. It stays stopped.
func (w *world) pausedAndUndone(ctx context.Context, source *machine) {
	w.locked(func() { source.quiet = true })
	time.Sleep(time.Second)
	to := w.replicas(source, func(m *machine) { m.work, m.replicating = work{paused: true}, false })[0]
	w.locked(func() { w.hook = func() { w.locked(func() { source.quiet = false }); time.Sleep(time.Second) } })
	w.refused(ctx, roster.Switch{To: to.Name, Failover: true, Force: true, Seconds: 5}, string(roster.StepCatchUp))
	w.replicas(source, func(m *machine) { m.paused, w.hook = false, nil })
}

// overruled: each refusal names the command that overrules it, and only that code does. The command replaces an
// automatic attempt, and survives a change of the leader.
func (w *world) overruled(ctx context.Context, source *machine) {
	others := w.replicas(source, func(m *machine) { m.lags = true })
	to := others[0]
	time.Sleep(time.Second)
	w.locked(func() {
		source.crash()
		to.lags, to.replicating, to.work = false, false, work{paused: true, errant: true}
		to.last += 1000
		to.executed, w.hookError = plus(to.executed, to.next()), errors.New("no such program")
	})
	w.until("a failover waits for the other replica", func() bool {
		sw := w.records.Last()
		return !sw.Ended()
	})
	time.Sleep(time.Second)
	began := time.Now()
	want := roster.Switch{To: to.Name, Failover: true, Seconds: 60}
	const both = " --despite errant_transactions,replication`"
	for _, want.Despite = range [][]string{nil, {health.Replication}, {health.ErrantTransactions}} {
		w.refused(ctx, want, "`kingbus failover "+to.Name+both)
	}
	w.expect(time.Since(began) < 30*time.Second, "the operator has waited for the automatic attempt")
	want.Despite = []string{health.ErrantTransactions, health.Replication}
	if !w.maria {
		w.locked(func() { to.purged = true })
		w.refused(ctx, want, "could not follow it")
	} else {
		w.locked(func() { to.replica = false })
		w.refused(ctx, want, "cannot be overruled, because it has no channel")
	}
	w.locked(func() { to.purged, to.replica = false, true })
	w.refused(ctx, want, "--despite errant_transactions,hook,replication`")
	want.Despite = append(want.Despite, roster.HookCode)
	w.locked(func() {
		next := w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)]
		old := w.leader.cancel
		w.hook = func() { w.elect(next); old() }
	})
	sw := w.finish(ctx, want)
	w.expect(sw.Step == roster.StepDone && sw.To == to.Name, "the overruled failover has ended as %+v", sw)
	w.replicas(source, func(m *machine) { m.work, m.lags, w.hook, w.hookError = work{}, false, nil, nil })
}

// heldSource: a cancelled switchover does not open a source that an operator has made read-only.
func (w *world) heldSource(ctx context.Context, source *machine) {
	to := w.replicas(source, func(*machine) {})[0]
	w.locked(func() {
		source.readOnly, source.decided, source.held = true, true, true
		w.hook = func() { w.locked(func() { to.backup = "backup" }) }
	})
	sw := w.refused(ctx, roster.Switch{To: to.Name, Seconds: 3}, "")
	time.Sleep(2 * time.Second) // the leader looks after the source
	w.locked(func() {
		if !source.readOnly || len(sw.Took) <= 2 {
			w.failed("the source is not read-only after the cancelled switchover %+v", sw)
		}
		source.readOnly, source.decided, source.held, to.backup, w.hook = false, false, false, "", nil
	})
}

// lateUnlock: a leader ends no session for a failover that is over, and none at a server that is promoted.
func (w *world) lateUnlock(ctx context.Context, source *machine) {
	var r *Runner
	w.locked(func() { r = w.leader.runner })
	for _, m := range []*machine{w.replicas(source, func(*machine) {})[0], source} {
		sw := &roster.Switch{ID: 1, To: m.Name, Step: roster.StepPromote}
		if m == source { // with the present switch, the leader has the right to go on
			sw, _ = r.fleet.Store.Switch()
		}
		sw.Failover = true
		w.locked(func() { m.backup = "backup" })
		_ = r.fleet.Dial.On(ctx, m.Server, func(c mysqlctl.Conn) error { return r.unlockAll(ctx, sw, c) })
		w.locked(func() { m.backup = "" })
	}
}
