package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/seed"
)

// disk is what a server of the model has synced.
type disk struct {
	skips bool
	// relaxed means that an operator has run SET GLOBAL.
	relaxed bool
	// redo and binlog mean that this log has commits that are not synced. corrupt means that a crash has lost them.
	// The server keeps their GTIDs.
	redo, binlog, corrupt bool
	resyncs               int
	lastSkip              string // the statement
	denied                bool   // the account may not set sync_binlog
	cloned                bool   // its binlog begins with the first file
}

func (m *machine) noteUnsynced() { m.redo, m.binlog = m.redo || m.skips, m.binlog || m.skips }

func (m *machine) loseUnsynced() {
	m.disk = disk{corrupt: m.corrupt || m.redo || m.binlog}
	m.loseBinlog()
}

// checkDurable runs when a server becomes writable.
func (m *machine) checkDurable() {
	if m.skips || m.redo || m.binlog || m.corrupt {
		m.w.failed("%s becomes writable, and its commits are not durable: %+v", m.Name, m.disk)
	}
}

// runSyncs executes the statements about syncs.
func (m *machine) runSyncs(sql string) (done bool, columns []string, rows [][]string, err error) {
	var point string
	switch has := func(text string) bool { return strings.Contains(sql, text) }; {
	case has(" AS started,"):
		point, columns = "start time", []string{"started", "uptime"}
		rows = [][]string{{fmt.Sprint(m.began), fmt.Sprint(time.Now().Unix() - m.began)}}
	case has(" AS resyncs"):
		point, columns, rows = "token", []string{"resyncs"}, [][]string{{fmt.Sprint(m.resyncs)}}
	case has("GLOBAL sync_binlog") && m.denied:
		return true, nil, nil, wire.Errorf(wire.ErSpecificAccessDenied, "no")
	case has("GLOBAL sync_binlog = IF("):
		point, m.skips, m.lastSkip = "skip", has(fmt.Sprintf("IF('%d' = ", m.resyncs)), sql
		if m.skips && !m.w.records.SkipsSyncs(m.UUID) {
			m.w.failed("%s skips syncs without a record", m.Name)
		}
	case has("GLOBAL sync_binlog = 1"):
		point, m.skips = shown(m.skips, "restore", "trial"), false
		m.resyncs++
	case sql == "SHOW BINARY LOGS" && m.cloned:
		return true, []string{"Log_name"}, [][]string{{"binlog.000001"}}, nil
	case sql == "FLUSH LOCAL ENGINE LOGS":
		point, m.redo = "redo", false
	case sql == "FLUSH LOCAL BINARY LOGS":
		m.rotations, m.dirty = append(m.rotations, len(m.files)), m.noSync
		point, m.binlog, m.files = "binlog", false, append(m.files, m.executed)
	default:
		return false, nil, nil, nil
	}
	if m.w.atSyncs != nil {
		m.w.atSyncs(m, point)
	} else if !m.w.calm && m.skips && m.w.rng.IntN(4) == 0 {
		m.restart()
	}
	return true, columns, rows, nil
}

// verifyCrashed acts as an operator, who repairs the servers that kingbus names, and accepts their finding.
func (w *world) verifyCrashed(ctx context.Context, leader *member) {
	for _, m := range w.machines {
		ask, done := leader.runner.fleet.Asking(0)
		id, err := ask.CrashOf(ctx, m.Server)
		done()
		if err == nil && id != "" {
			w.locked(func() { m.corrupt = false })
			_ = leader.runner.fleet.Store.Accept(ctx,
				health.Findings{health.Crashed(m.Name, id, w.maria)}) // it is repeated
		}
	}
}

// TestModelSyncs fails over to servers with a backlog. It kills the server or the leader at each point.
func TestModelSyncs(t *testing.T) {
	longModel(t)
	for _, maria := range []bool{false, true} {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			inCalmWorld(t, maria, (*world).syncScenes)
		})
	}
}

// TestModelSyncsErrant: the rotation after skipped syncs could purge a FLUSH that kingbus has yet to read.
func TestModelSyncsErrant(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.withBacklog(ctx, func(_ context.Context, source *machine) {
			w.replicas(source, (*machine).flush)
			w.locked(source.crash)
			time.Sleep(decideTime)
			w.expect(w.leader.Settings().Values[formats.UnsyncedKey] == nil, "the server skips syncs")
			w.replicas(source, func(m *machine) { m.lags = false })
			w.replaced(source, "with errant transactions")
		})
	})
}

func inCalmWorld(t *testing.T, maria bool, script func(*world, context.Context)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed.Of(t), maria)
		w.calm, w.script = true, func(ctx context.Context) { script(w, ctx) }
		for _, m := range w.machines {
			m.timesOut = false
		}
		w.run()
	})
}

func (w *world) syncScenes(ctx context.Context) {
	scenes := []func(context.Context, *machine){
		w.longBacklog, w.sourceReturns, w.otherCandidate, w.lastServer, w.mayNotSkip,
	}
	for _, point := range []string{
		"trial", "token", "start time", "skip", "applied",
		string(roster.StepFence), string(roster.StepCatchUp), string(roster.StepPromote),
		"restore", "redo", "binlog",
	} {
		for _, fault := range []func(*machine){powerCycle, w.killLeader} {
			scenes = append(scenes, func(_ context.Context, source *machine) { w.hurried(source, point, fault) })
		}
	}
	w.withBacklog(ctx, scenes...)
}

// withBacklog begins each scene with replicas that lag. Afterwards, all servers must be durable.
func (w *world) withBacklog(ctx context.Context, scenes ...func(context.Context, *machine)) {
	w.setRejoin(ctx, variable.RejoinOff) // repair replaces the data of a former source, which would break its rewind
	w.locked(func() { w.machines[0].quiet = true })
	w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
	w.locked(func() { w.machines[0].quiet = false })
	for _, scene := range scenes {
		source := w.repair(ctx)
		if !w.good() {
			return
		}
		w.replicas(source, func(m *machine) { m.lags = true })
		time.Sleep(time.Second) // applications commit meanwhile
		scene(ctx, source)
		w.replicas(source, func(m *machine) { m.lags, m.denied, w.atSyncs = false, false, nil })
		w.verifyCrashed(ctx, w.leader)
		w.until("all servers are durable", func() bool {
			return w.settings.Values[formats.UnsyncedKey] == nil &&
				!slices.ContainsFunc(w.machines, func(m *machine) bool { return m.skips || m.redo || m.corrupt })
		})
		w.replicas(source, func(m *machine) { _, _, _, _ = m.runSyncs(m.lastSkip) }) // the network has delayed it
	}
}

func powerCycle(m *machine) {
	m.crash()
	m.start()
}

func (w *world) killLeader(*machine) {
	next := w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)]
	w.leader.cancel()
	w.group.Go(func() { w.elect(next) })
}

// hurried causes a fault at one point of a failover. Until then, only a replica that skips syncs catches up.
func (w *world) hurried(source *machine, point string, fault func(*machine)) {
	w.log.Info("scene", "point", point)
	var to *machine
	reached := false
	at := func(m *machine, now string) {
		to, m.lags = m, m.lags && !m.skips
		if now == point && !reached {
			reached = true
			fault(m)
		}
	}
	w.locked(func() {
		w.atSyncs = at
		source.crash()
	})
	for done, late := false, time.Now().Add(time.Minute); !done; time.Sleep(time.Millisecond) {
		w.locked(func() {
			if to != nil && to.redo {
				at(to, "applied")
			}
			if to != nil {
				sw := w.records.Last()
				at(to, string(sw.Step))
			}
			done = reached || time.Now().After(late)
		})
	}
	w.expect(reached, "the failover does not reach the point %q", point)
	time.Sleep(time.Second)
	w.replicas(source, func(m *machine) { m.lags = false })
	time.Sleep(decideTime)
	if w.leader.runner.fleet.Now().Last().Step == roster.StepFailed { // the next attempt depends on the clocks
		w.finish(context.Background(), roster.Switch{Failover: true, Seconds: 60})
	}
	w.until("a failover after a fault at "+point, func() bool { return followedIn(w.settings).Server != source.Name })
}

// skipping loses the source, and returns the server that skips syncs, and the other replica.
func (w *world) skipping(source *machine) (to, other *machine) {
	w.locked(source.crash)
	others := w.replicas(source, func(*machine) {})
	w.until("a server skips syncs", func() bool {
		slices.Reverse(others)
		return others[0].skips
	})
	return others[0], others[1]
}

// sourceReturns: the failover is cancelled.
func (w *world) sourceReturns(_ context.Context, source *machine) {
	to, _ := w.skipping(source)
	w.locked(source.start)
	w.until("it syncs again", func() bool { return !to.skips })
}

// otherCandidate: the first server syncs again while a failover waits for the one that an operator has named.
func (w *world) otherCandidate(ctx context.Context, source *machine) {
	to, other := w.skipping(source)
	_, err := w.leader.runner.fleet.Store.Begin(ctx, roster.Switch{To: other.Name, Failover: true, Seconds: 600},
		w.leader.clock())
	w.expect(err == nil, "%v", err)
	w.until("the servers change places", func() bool { return !to.skips && other.skips })
}

// lastServer: a server that has crashed is neither promoted nor copied. The refusal names the way on.
func (w *world) lastServer(ctx context.Context, source *machine) {
	to, other := w.skipping(source)
	w.locked(func() {
		other.crash()
		to.lags = false
		to.replicate()
		powerCycle(to)
	})
	time.Sleep(decideTime)
	want := roster.Switch{To: to.Name, Failover: true, Seconds: 60}
	w.refused(ctx, want, "`kingbus finding accept crashed_unsynced "+to.Name+"`")
	m := w.leader.parts()
	l := m.Polling().Look(ctx, to.Server, health.Parts)
	l.Name = "recipient"
	_, err := m.Polling().Donor(ctx, l, []mysqlctl.Server{to.Server})
	w.expect(strings.Contains(fmt.Sprint(err), "accept "+health.CrashedUnsynced), "as a donor: %v", err)
	w.verifyCrashed(ctx, w.leader)
	sw := w.finish(ctx, want)
	w.expect(sw.Step == roster.StepDone, "after the verification: %+v", sw)
}

// mayNotSkip: without the privilege, the failover waits, and records nothing.
func (w *world) mayNotSkip(_ context.Context, source *machine) {
	w.replicas(source, func(m *machine) { m.denied = true })
	w.locked(source.crash)
	time.Sleep(decideTime)
	w.expect(w.leader.Settings().Values[formats.UnsyncedKey] == nil, "a server that syncs has a record")
	w.replicas(source, func(m *machine) { m.lags = false })
	w.replaced(source, "without the privilege to skip syncs")
}
