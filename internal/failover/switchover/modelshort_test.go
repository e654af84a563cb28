package switchover

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/scan"
)

// logged are transactions that the stream has stored at once. statement is "" for rows.
type logged struct {
	set       gtid.Set
	at        time.Time
	statement string
}

func (w *world) store(set gtid.Set, statement string) {
	w.binlog = append(w.binlog, logged{set.Subtract(w.stored), time.Now(), statement})
	w.stored = plus(w.stored, set)
}

// readBinlog implements fleet.Binlog.
func (w *world) readBinlog(
	_ context.Context, after gtid.Set, each func(*scan.Transaction, *scan.Statement) bool,
) error {
	var all []logged
	w.locked(func() { all = w.binlog })
	first := slices.IndexFunc(all, func(l logged) bool { return !after.ContainsSet(l.set) })
	for i := first; i >= 0 && i < len(all); i++ {
		var s *scan.Statement
		if text := all[i].statement; text != "" {
			s = new(scan.StatementOf(&binlog.Query{Text: []byte(text), TextLength: len(text)}, "9.7.4"))
		}
		for _, sid := range all[i].set.SIDs() {
			for g := all[i].set.First(sid); g.GNO <= all[i].set.Last(sid).GNO; g.GNO++ {
				if !each(&scan.Transaction{GTID: g, Time: all[i].at}, s) {
					return nil
				}
			}
		}
	}
	return nil
}

// beforeEnd implements fleet.BeforeEnd. The binlog of the model has no bytes, so it asks the source.
func (w *world) beforeEnd(context.Context, uint64) (set gtid.Set, _ error) {
	w.locked(func() { set = w.machine(w.source.Name).inPlace().Intersect(w.stored) })
	return set, nil
}

// TestModelShortBinlog has a source that returns without the end of its binlog, before any failover.
func TestModelShortBinlog(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.beginWithSourceSyncs(ctx)
		scenes := []func(context.Context, *machine){
			w.shortAfterCrash, w.shortAndOpened, w.shortAfterShutdown, w.shortInPause, w.shortWithoutReceiver,
		}
		for _, trace := range []func(*machine){
			func(m *machine) { m.marked = true },
			func(m *machine) { m.readOnly = false },
			func(m *machine) { // a normal stop after the crash
				m.crash()
				m.stops = append(m.stops, len(m.files))
				m.start()
			},
		} {
			scenes = append(scenes, func(ctx context.Context, source *machine) { w.shortUnwatched(ctx, source, trace) })
		}
		for _, c := range []shortCase{
			{busy: 2 * time.Second},
			{busy: 50 * time.Second, dark: time.Hour},
			{busy: time.Second, idle: 45 * time.Second, dark: 2 * time.Minute},
			{busy: 2 * time.Second, keepsGTIDs: true},
			{busy: 62 * time.Second, keepsGTIDs: true, why: "too long before it vanished"},
			{busy: 62 * time.Second, why: "too long before it vanished"},
			{busy: 30 * time.Second, idle: 32 * time.Second, dark: time.Second, why: "too long before it vanished"},
			{busy: time.Second, idle: 3 * time.Minute, dark: time.Second, why: "too long before it vanished"},
		} {
			scenes = append(scenes, func(ctx context.Context, source *machine) { w.returnsShort(ctx, source, c) })
		}
		for i, scene := range scenes {
			scenes[i] = func(ctx context.Context, source *machine) {
				w.skips(source)
				scene(ctx, source)
				w.replacedByCopy(source)
			}
		}
		w.playRejoins(ctx, variable.RejoinRebuild, scenes)
	})
}

// shortCase is a source that loses the commits of its last busy time. It was idle after them. With dark, all nodes
// lose power for that long. why is the reason for which kingbus must leave the decision to an operator, or "".
type shortCase struct {
	busy, idle, dark time.Duration
	why              string
	// keepsGTIDs means that only its binlog lacks them: InnoDB has kept them, or an operator has rolled a snapshot
	// forward, with an empty transaction in place of a mistake.
	keepsGTIDs bool
}

// snapshot returns the transactions of a source, and then lets it commit for a time.
func (w *world) snapshot(source *machine, busy time.Duration) (set gtid.Set) {
	w.locked(func() { set = source.executed })
	time.Sleep(busy)
	w.locked(func() { source.quiet = true })
	time.Sleep(time.Second)
	return set
}

// reboot takes the source back to a set, without a word to the nodes.
func (m *machine) reboot(set gtid.Set, restored bool) {
	m.powerOff()
	m.executed, m.restored = set, restored
	m.start()
}

func (w *world) returnsShort(ctx context.Context, source *machine, c shortCase) {
	set := w.snapshot(source, c.busy)
	time.Sleep(c.idle)
	w.locked(func() {
		if c.dark > 0 { // to the nodes, all stored times are older by that much
			for i := range w.binlog {
				w.binlog[i].at = w.binlog[i].at.Add(-c.dark)
			}
			w.ageHeard(source, c.dark)
			w.boot(ctx)
		}
		has := set
		if c.keepsGTIDs {
			has = source.executed
		}
		source.reboot(has, c.why != "")
		source.relogged = has.Subtract(set)
	})
	if c.why == "" {
		w.replaced(source, "of a source with a short binlog")
	} else {
		w.staysShort(ctx, source, c.why)
	}
}

func (w *world) ageHeard(source *machine, by time.Duration) {
	if heard := w.records.Source.Heard(source.UUID); heard.UUID != "" {
		heard.At = heard.At.Add(-by)
		w.settings = meta.Settings{Revision: w.settings.Revision + 1, Values: maps.Clone(w.settings.Values)}
		w.settings.Values[roster.HeardKey] = meta.Encode(heard)
		w.records = roster.Read(w.settings)
	}
}

// expectShort checks that the source keeps its role, and that the leader says why.
func (w *world) expectShort(source *machine, why string) {
	time.Sleep(lookTime)
	w.expectSource(source, "although "+why)
	a := w.leading().monitor.Alternatives()
	w.expect(!a.Automatic && strings.Contains(a.Manual, why), "want %q: %+v", why, a)
}

func (w *world) staysShort(ctx context.Context, source *machine, why string) {
	w.expectShort(source, why)
	w.locked(func() { source.restored = false })
	w.finish(ctx, roster.Switch{Failover: true, Force: true, Seconds: 60})
}

// shortAfterCrash: the record is from an earlier process. The last one has synced, so only a restore explains the loss.
func (w *world) shortAfterCrash(ctx context.Context, source *machine) {
	w.locked(func() {
		source.dirty, source.holes = false, true
		powerCycle(source)
	})
	w.syncs(source, "kingbus switchover")
	set := w.snapshot(source, 2*time.Second)
	w.locked(func() { source.reboot(set, true) })
	w.staysShort(ctx, source, "has not seen that the source has crashed")
}

func (w *world) shortAndOpened(ctx context.Context, source *machine) {
	set := w.snapshot(source, 2*time.Second)
	w.locked(func() {
		source.reboot(set, true)
		source.readOnly = false
	})
	w.expectShort(source, "has made the source writable")
	w.locked(func() { source.restored, source.readOnly = false, true })
	w.finish(ctx, roster.Switch{Failover: true, Force: true, Seconds: 60})
}

// shortAfterShutdown: the snapshot is from the running server, so its binlog shows a crash.
func (w *world) shortAfterShutdown(ctx context.Context, source *machine) {
	set := w.snapshot(source, 2*time.Second)
	w.locked(func() {
		source.tell(verdict.EndShutdown)
		source.reboot(set, true)
	})
	w.staysShort(ctx, source, "stopped normally")
}

// shortUnwatched: all nodes have lost power, too, and the source has a trace of more than a crash.
func (w *world) shortUnwatched(ctx context.Context, source *machine, trace func(*machine)) {
	set := w.snapshot(source, 2*time.Second)
	w.locked(func() {
		w.boot(ctx)
		source.reboot(set, true)
		trace(source)
	})
	w.expectShort(source, "no node has watched")
	w.locked(func() {
		source.restored, source.readOnly, source.marked = false, true, false
		source.crash()
	})
	w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	w.locked(source.start)
}

func (w *world) shortInPause(ctx context.Context, source *machine) {
	set, store := w.snapshot(source, 2*time.Second), w.leading().parts().Store
	w.locked(func() { source.reboot(set, true) })
	pause := meta.Encode(roster.Pause{ID: "a", Left: time.Hour})
	w.expect(store.Put(ctx, roster.PauseKey, pause) == nil, "no pause")
	w.expectShort(source, "paused")
	w.locked(func() { source.restored = false })
	w.expect(store.Put(ctx, roster.PauseKey, nil) == nil, "the pause stays")
	w.replaced(source, "after the pause")
}

// shortWithoutReceiver: the advice has the fix for a replica that runs. The failover follows without a command.
func (w *world) shortWithoutReceiver(_ context.Context, source *machine) {
	set := w.snapshot(source, 2*time.Second)
	w.locked(func() { source.reboot(set, false) })
	w.replicas(source, func(m *machine) { m.replicating, m.executed = false, set })
	time.Sleep(lookTime)
	a := w.leading().monitor.Alternatives()
	w.expect(a.Automatic && a.Replica == "" && strings.Contains(a.Unready, "START REPLICA"), "%+v", a)
	w.replicas(source, func(m *machine) { m.replicating = true })
	w.replaced(source, "once a replica is ready")
}
