package switchover

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/semirole"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/variable"
)

// This file has what the model knows about kingbus_source_syncs = innodb. These rules hold in each history:
//
//   - A server whose binlog is not on disk has a record of that.
//   - A server that has crashed in that state is neither promoted nor made a replica before it has a copy.
//   - Neither a replica, nor a source that is fenced for a switchover, nor a source in an emergency skips the sync.

// binlogDisk is the state of a server's binlog.
type binlogDisk struct {
	// noSync means that sync_binlog is 0. dirty lasts from then until a rotation with sync_binlog = 1.
	noSync, dirty bool
	// holes means that the server has crashed while dirty, and has got no copy since.
	holes bool
	// unlogged are the transactions that it has without their binlog.
	unlogged gtid.Set
	// restored means that an operator has put a snapshot in place of its data, and wants it to stay the source.
	restored bool
	// relogged are the transactions that it has, although they are not where kingbus has read them in its binlog.
	relogged gtid.Set
	// lateSkip is the last statement that has set sync_binlog to 0.
	lateSkip string
}

// runBinlogSync executes the statements that only this setting sends.
func (m *machine) runBinlogSync(sql string) (done bool, columns []string, rows [][]string) {
	var point string
	switch {
	case strings.Contains(sql, " AS direct "):
		return true, []string{"direct"}, nil
	case strings.Contains(sql, " AS skipped "):
		return true, []string{"skipped"}, [][]string{{shown(m.noSync, "1", "0")}}
	case strings.HasPrefix(sql, "SET GLOBAL sync_binlog = IF(") && !strings.Contains(sql, "innodb_flush"):
		point, m.noSync, m.lateSkip = "skip binlog", !outdated(sql, m.resyncs), sql
		m.dirty = m.dirty || m.noSync
	case sql == "SET GLOBAL sync_binlog = 1":
		point, m.noSync = "sync binlog", false
	default:
		return false, nil, nil
	}
	m.resyncs++
	m.w.checkBinlogSync()
	if m.w.atSyncs != nil {
		m.w.atSyncs(m, point)
	}
	return true, nil, nil
}

// checkBinlogSync runs after each change of the settings or of sync_binlog.
func (w *world) checkBinlogSync() {
	sw := w.records.Last()
	for _, m := range w.machines {
		switch x := w.records.Relaxed(m.UUID); {
		case m.dirty && !x.Own, m.holes && !x.ByKingbus():
			w.failed("the binlog of %s may be incomplete, and it has the record %+v", m.Name, x)
		case m.dirty && m.replicating, m.dirty && sw != nil && !sw.Failover && sw.Fenced() && sw.From == m.Name:
			w.failed("%s is not durable as a replica, or in a switchover: %+v", m.Name, sw)
		}
	}
}

// loseBinlog is the part of a crash that concerns the binlog. Half of the crashes take a commit of the current file.
func (m *machine) loseBinlog() {
	if m.dirty && m.w.rng.IntN(2) == 0 {
		m.loseLastCommit()
	}
	m.binlogDisk = binlogDisk{holes: m.holes || m.dirty, unlogged: m.unlogged}
}

func (m *machine) loseLastCommit() {
	uuid, _ := gtid.ParseUUID(m.UUID)
	var last gtid.Set
	if g := m.executed.Last(gtid.SID{UUID: uuid}); g.GNO > 0 && m.w.stored.Contains(g) {
		last.Add(g)
	}
	if len(m.files) > 0 {
		last = last.Subtract(m.files[len(m.files)-1])
	}
	m.executed, m.waiting = m.executed.Subtract(last), gtid.Set{}
	for _, n := range m.w.members {
		if n.linked == m {
			n.linked, n.unlinked, n.closed = nil, time.Now(), true
		}
	}
}

// copied gives a server with holes the binlog that CLONE leaves.
func (m *machine) copied() {
	if m.holes {
		m.binlogDisk, m.files, m.stops, m.rotations = binlogDisk{unlogged: m.executed}, nil, nil, nil
	}
}

// short reports whether the server is the source, and kingbus cannot follow it because of lost commits.
func (m *machine) short() bool {
	return m.holes && m.up && followedIn(m.w.settings).Server == m.Name && m.w.source.Name == m.Name &&
		!m.inPlace().ContainsSet(m.w.stored)
}

// inPlace returns the transactions of the server without those that kingbus would miss in its binlog.
func (m *machine) inPlace() gtid.Set { return plus(m.executed, m.waiting).Subtract(m.relogged) }

// acceptHoles acts as an operator who has replaced or verified the data of a server.
func (w *world) acceptHoles(ctx context.Context, m *machine) {
	var crash health.RelaxedCrash
	w.locked(func() {
		if crash = w.records.Relaxed(m.UUID).Crash; crash.Own() {
			m.holes = false
		}
	})
	if crash.Own() {
		_ = w.leading().parts().Accept(ctx, health.Findings{crash.Finding(m.Name, false)}) // it is repeated
	}
}

func (w *world) voters() int {
	if w.twoVoters.Load() {
		return 2
	}
	return len(w.members)
}

// useSourceSyncs turns the setting on, with what it needs.
func (w *world) useSourceSyncs(ctx context.Context) {
	w.setRejoin(ctx, variable.RejoinRebuild)
	w.acceptUnseen(ctx)
	w.innoDB.Store(true)
}

// beginWithSourceSyncs makes the first switchover of a script, which repair needs, and turns the setting on.
func (w *world) beginWithSourceSyncs(ctx context.Context) {
	if w.maria { // without a commit, kingbus does not know its GTIDs, and refuses the switchover
		w.until("the first commit", func() bool { return !w.leader.stored.IsEmpty() })
	}
	w.locked(func() { w.machines[0].quiet = true })
	w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
	w.useSourceSyncs(ctx)
}

// endSourceSyncs turns the setting off, and waits until no server has a record.
func (w *world) endSourceSyncs(ctx context.Context) {
	if !w.innoDB.Swap(false) {
		return
	}
	for late := time.Now().Add(5 * time.Minute); w.good(); time.Sleep(time.Second) {
		for _, m := range w.machines {
			w.acceptHoles(ctx, m)
		}
		if w.leading().Settings().Values[formats.RelaxedKey] == nil && w.settled() == nil {
			return
		}
		w.expect(time.Now().Before(late), "the records stay: %s", w.leading().Settings().Values[formats.RelaxedKey])
	}
}

// TestModelSourceSyncs has one scene for each rule of the setting. TestModel has it among random faults.
func TestModelSourceSyncs(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.beginWithSourceSyncs(ctx)
		scenes := []func(context.Context, *machine){
			w.syncsFollowRole, w.syncsConditions, w.syncsByHand, w.syncsNewLeaders, w.syncsEmergency,
			w.crashedIsReplaced, w.crashedReturns, w.syncsCutOff, w.crashedGuards,
			w.crashedIsRestored, w.syncsRemoved,
		}
		for i, scene := range scenes {
			scenes[i] = func(ctx context.Context, source *machine) {
				w.skips(source)
				scene(ctx, source)
			}
		}
		w.playRejoins(ctx, variable.RejoinRebuild, scenes)
	})
}

// TestModelSourceSyncsOfMariaDB: the setting changes nothing at a MariaDB, and the status says why.
func TestModelSourceSyncsOfMariaDB(t *testing.T) {
	longModel(t)
	inCalmWorld(t, true, func(w *world, ctx context.Context) {
		w.beginWithSourceSyncs(ctx)
		source := w.repair(ctx)
		time.Sleep(lookTime)
		s := w.syncsStatus()
		w.expect(s.Code == verdict.SyncsAll && strings.Contains(s.Text, "only for MySQL"), "%+v", s)
		w.locked(func() {
			if source.lateSkip != "" {
				w.failed("%s has got %s", source.Name, source.lateSkip)
			}
		})
	})
}

// TestModelUnmanagedSkipsSync: a removal has not restored the sync of the source, so its record stays. kingbus would
// not replace that server after a crash, so the record must not hide the finding about sync_binlog.
func TestModelUnmanagedSkipsSync(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.beginWithSourceSyncs(ctx)
		source := w.repair(ctx)
		w.skips(source)
		f := w.leading().parts().Fleet
		w.expect(semirole.Cluster{Fleet: f}.OwnSyncs(), "the value that kingbus has set counts as a finding")
		err := f.Store.RemoveServer(ctx, source.Name)
		time.Sleep(decideTime)
		w.expect(err == nil && f.Now().Relaxed(source.UUID).Own, "the record has ended: %v", err)
		w.expect(!semirole.Cluster{Fleet: f}.OwnSyncs(), "the record hides the finding")
		w.expect(f.Syncs().SyncBinlogNow(ctx, source.Server) == nil, "the record stays")
	})
}

func (w *world) syncsStatus() verdict.Syncs {
	if s := verdict.Summarize(w.others()[0].monitor.Facts(), verdict.Situation{}).Syncs; s != nil {
		return *s
	}
	return verdict.Syncs{}
}

func (w *world) skips(source *machine) {
	w.until(source.Name+" skips the sync of its binlog", func() bool { return source.noSync })
	time.Sleep(decideTime)
	s := w.syncsStatus()
	w.expect(s.Code == verdict.SyncsInnoDB && w.leaderVerdict().Loss.Code == verdict.LossNothing, "%+v", s)
}

// syncs waits until a source is durable, and checks the reason in the status of a follower.
func (w *world) syncs(source *machine, why string) {
	w.until(source.Name+" is durable: "+why, func() bool {
		return !source.dirty && !w.records.Relaxed(source.UUID).Own
	})
	time.Sleep(decideTime)
	s := w.syncsStatus()
	w.expect(s.Code != verdict.SyncsInnoDB && strings.Contains(s.Text, why), "want %q: %+v", why, s)
	w.locked(func() { _, _, _ = source.runBinlogSync(source.lateSkip) }) // the network has delayed it
}

func (w *world) syncsFollowRole(ctx context.Context, source *machine) {
	list, err := w.others()[0].parts().List(ctx)
	for _, l := range list {
		w.expect(!l.Findings.Contains("sync_binlog", health.RelaxedFailover), "%s", l.Findings.Line())
	}
	to := w.replicas(source, func(*machine) {})[0]
	w.locked(func() { source.quiet = true })
	sw := w.finish(ctx, roster.Switch{To: to.Name, Seconds: 10})
	w.expect(err == nil && sw.Step == roster.StepDone && sw.Error == "", "%+v, %v", sw, err)
	w.skips(to)
}

func (w *world) syncsConditions(ctx context.Context, source *machine) {
	m := w.others()[0].parts()
	replicas := w.replicas(source, func(*machine) {})
	variables := func(on *machine, text string) func(bool) {
		return func(broken bool) { w.locked(func() { on.variables = shown(broken, text, "") }) }
	}
	for _, c := range []struct {
		why    string
		change func(broken bool)
	}{
		{"", func(broken bool) { w.innoDB.Store(!broken) }},
		{"rejoin=rebuild", func(broken bool) { w.rejoin.Store(shown(broken, "rewind", "rebuild")) }},
		{"accept unseen_rewind", func(broken bool) {
			w.acceptUnseen(ctx)
			if broken {
				w.expect(m.Revoke(ctx, health.UnseenRewind().ID) == nil, "it stays accepted")
			}
		}},
		{"three voters", func(broken bool) { w.twoVoters.Store(broken) }},
		{"the archive is down", func(broken bool) { w.locked(func() { w.noArchive = broken }) }},
		{"neither a tested backup", func(broken bool) { w.locked(func() { replicas[0].replicating = !broken }) }},
		{"no replica syncs", func(broken bool) { w.replicas(source, func(r *machine) { r.relaxed = broken }) }},
		{"has a timeout", func(broken bool) { w.locked(func() { source.timesOut = broken }) }},
		{"binlog_order_commits", variables(source, "binlog_order_commits=OFF")},
		{"binlog_format", variables(source, "binlog_format=MIXED")},
		{"innodb_flush_log_at_trx_commit = 2", variables(source, "innodb_flush_log_at_trx_commit=2")},
	} {
		c.change(true)
		w.syncs(source, c.why)
		c.change(false)
		w.skips(source)
	}
}

// syncsByHand: the setting counts, and neither an operator's SET nor a normal restart costs a copy.
func (w *world) syncsByHand(_ context.Context, source *machine) {
	w.locked(func() { source.noSync = false })
	w.skips(source)
	w.locked(func() {
		source.noSync, source.dirty = false, false
		restartNormally(source)
	})
	w.skips(source)
}

// syncsNewLeaders replaces the leader at each step of the beginning and of the end.
func (w *world) syncsNewLeaders(_ context.Context, source *machine) {
	for _, point := range []string{"sync binlog", "binlog", "token", "skip binlog"} {
		w.locked(func() {
			w.atSyncs = func(m *machine, at string) {
				if at == point {
					w.atSyncs = nil
					w.killLeader(m)
				}
			}
		})
		w.innoDB.Store(false)
		w.syncs(source, "")
		w.innoDB.Store(true)
		w.skips(source)
		w.until("the point "+point, func() bool { return w.atSyncs == nil })
	}
}

// syncsEmergency: machine.runEmergency checks the order of the statements.
func (w *world) syncsEmergency(ctx context.Context, source *machine) {
	o := &outage{w: w, node: w.follower(), source: source}
	o.startNode()
	w.locked(func() {
		o.cut(true)
		source.cut[w.leader] = true
	})
	time.Sleep(time.Second)
	// After a power loss, the source can lack commits that the survivor lacks, too.
	w.locked(func() {
		source.readOnly = true
		source.finish()
	})
	o.refuses(ctx, "may lack confirmed commits")
	w.locked(func() { source.readOnly = false })
	o.begin(ctx)
	w.until("the rotation", func() bool { return !source.dirty })
	w.heal()
	w.until("the link is back", func() bool { return w.stored.ContainsSet(w.confirmed) })
	w.expect(!o.Review(ctx), "the emergency lasts")
	w.syncs(source, "emergency")
	w.locked(func() { source.semiSync = true })
}

// replacedByCopy waits for the automatic rebuild of a former source.
func (w *world) replacedByCopy(old *machine) {
	w.rebuiltOnce(old)
	w.until("its record ends", func() bool { return !old.holes && !w.records.Relaxed(old.UUID).Exists() })
}

// powerOff takes the last commit away. Nobody sees the end of the process.
func (m *machine) powerOff() {
	m.loseLastCommit()
	m.tell(verdict.EndUnknown)
	m.crash()
	m.quiet = true
}

// crashedIsReplaced: one source has an errant transaction, and the next one has lost a confirmed commit.
func (w *world) crashedIsReplaced(ctx context.Context, source *machine) {
	w.locked(func() { source.dirty, source.holes = false, true }) // the page cache survives
	w.returnWith(source, past{})
	w.replacedByCopy(source)
	source = w.repair(ctx)
	w.locked(func() { source.quiet, source.copies = false, 0 })
	w.skips(source)
	w.locked(source.powerOff)
	w.replaced(source, "of a source without power")
	w.locked(source.start)
	w.replacedByCopy(source)
}

// crashedReturns: the source keeps its role, and the status names the switchover.
func (w *world) crashedReturns(ctx context.Context, source *machine) {
	w.locked(func() {
		source.dirty, source.holes = false, true
		powerCycle(source)
	})
	w.syncs(source, "kingbus switchover")
	w.expectSource(source, "after its return")
	w.locked(func() { source.quiet = true })
	sw := w.finish(ctx, roster.Switch{To: w.replicas(source, func(*machine) {})[0].Name, Seconds: 10})
	w.expect(sw.Step == roster.StepDone && sw.AwaitsCopy, "%+v", sw)
	w.replacedByCopy(source)
}

// syncsCutOff: a former source that has kept running becomes durable, and needs no copy.
func (w *world) syncsCutOff(_ context.Context, source *machine) {
	w.cutOff(source, len(w.members))
	w.replaced(source, "of a source that is cut off")
	w.locked(func() {
		source.quiet, source.spared = true, false
		clear(source.cut)
	})
	w.rejoined(source)
	w.until("it has no copy", func() bool { return source.copies == 0 && !source.dirty })
}

// crashedGuards: no copy destroys what only the former source has.
func (w *world) crashedGuards(ctx context.Context, source *machine) {
	for _, c := range []struct {
		why   string
		after func(*machine)
	}{
		{"which its binlog has lost", func(m *machine) {
			m.last += 10
			m.unlogged = m.next()
			m.executed = plus(m.executed, m.unlogged)
			m.start()
		}},
		{"after its restart, which may change data", func(m *machine) {
			m.start()
			uuid, _ := gtid.ParseUUID(m.UUID)
			reused := m.executed.Last(gtid.SID{UUID: uuid})
			reused.GNO++ // kingbus has that GTID
			m.executed = m.executed.Clone()
			m.executed.Add(reused)
		}},
		{"its crash does not explain that", func(m *machine) {
			m.executed = gtid.Set{}
			m.start()
		}},
		{"lacks its table d.own", func(m *machine) {
			m.table = []string{"table d.own", "InnoDB"}
			m.start()
		}},
	} {
		w.skips(source)
		old := source
		w.locked(old.powerOff)
		w.replaced(old, "of a source without power")
		w.locked(func() { c.after(old) })
		w.left(ctx, old, c.why)
		err := w.leading().parts().Attach(ctx, old.Name)
		w.expect(old.copies == 0 && err != nil && strings.Contains(err.Error(), "--rebuild"), "%s: %v", c.why, err)
		w.expect(w.leading().parts().TakeOver(ctx, old.Server) == nil, "the leader keeps the server")
		w.acceptHoles(ctx, old)
		w.locked(func() { old.past, old.unlogged, old.quiet = past{}, gtid.Set{}, false })
		source = w.repair(ctx)
	}
}

// crashedIsRestored: an operator has restored a backup at the former source, which has a new UUID since.
func (w *world) crashedIsRestored(ctx context.Context, source *machine) {
	w.locked(source.powerOff)
	w.replaced(source, "of a source without power")
	w.locked(func() {
		source.UUID, source.executed, source.holes = "99999999-1111-2222-3333-444444444444", w.stored, false
		source.start()
	})
	time.Sleep(lookTime)
	err := w.leading().parts().Attach(ctx, source.Name)
	w.expect(err == nil, "an operator's rejoin: %v", err)
}

// syncsRemoved: nobody would restore the sync of a server that is not managed.
func (w *world) syncsRemoved(ctx context.Context, source *machine) {
	err := w.others()[0].parts().Remove(ctx, source.Name)
	w.locked(func() {
		if slices.ContainsFunc(w.machines, func(m *machine) bool { return m.dirty }) || err != nil {
			w.failed("a removed source is not durable: %w", err)
		}
	})
}
