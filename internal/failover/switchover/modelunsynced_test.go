package switchover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
)

// TestModelUnsynced has what operators do to a server that skips syncs, or that has restarted meanwhile.
func TestModelUnsynced(t *testing.T) {
	longModel(t)
	for name, c := range map[string]struct {
		maria bool
		scene func(*world, context.Context, *machine)
	}{
		"removed":      {false, (*world).removedChoice},
		"restarted":    {true, (*world).restartedChoice},
		"inconsistent": {false, (*world).crashedGetsNoReads},
		"promoted":     {false, (*world).crashedIsPromoted},
		"restored":     {false, (*world).restoredIsPromoted},
		"copied":       {false, (*world).crashedIsCopied},
	} {
		t.Run(name, func(t *testing.T) {
			inCalmWorld(t, c.maria, func(w *world, ctx context.Context) {
				w.withBacklog(ctx, func(ctx context.Context, source *machine) { c.scene(w, ctx, source) })
			})
		})
	}
}

// removedChoice: `kingbus server remove` comes after a failover has chosen the server. The failover takes another
// one, and the first can get no record, however late the step is.
func (w *world) removedChoice(ctx context.Context, source *machine) {
	to, other := w.skipping(source)
	r := w.leader.runner
	m := r.parts()
	chosen := m.Polling().Look(ctx, to.Server, health.Parts)
	w.expect(m.Remove(ctx, to.Name) == nil, "the server stays managed")
	w.until("the failover waits for the other server", func() bool { return other.skips })
	sw, _ := m.Switch()
	r.skipSyncs(ctx, sw, chosen, m.Stream.Status().Executed)
	w.locked(func() {
		if to.skips {
			w.failed("%s is not managed, and skips syncs", to.Name)
		}
		source.start()
	})
	w.expect(m.Store.AddServer(ctx, to.Server) == nil, "the server is not added again")
}

// restartedChoice: a MariaDB shows its configuration only until kingbus changes it. The wait for it does that.
func (w *world) restartedChoice(ctx context.Context, source *machine) {
	_, other := w.skipping(source)
	r := w.leader.runner
	m := r.parts()
	key := roster.StartedPrefix + other.Name
	w.expect(m.Put(ctx, key, nil) == nil, "the old result stays")
	w.locked(func() { powerCycle(other) })
	sw, _ := m.Switch()
	r.skipSyncs(ctx, sw, m.Polling().Look(ctx, other.Server, health.Parts), m.Stream.Status().Executed)
	w.expect(m.Stream.Settings().Values[key] != nil, "the configuration of %s was not checked", other.Name)
	w.locked(source.start)
}

// crashed returns a replica that has restarted without syncs. The source has returned.
func (w *world) crashed(source *machine) *machine {
	to, _ := w.skipping(source)
	w.locked(func() {
		powerCycle(to)
		source.start()
	})
	w.until("the source accepts writes", func() bool { return !source.readOnly })
	time.Sleep(decideTime)
	return to
}

// crashedGetsNoReads: load balancers and `kingbus server leave` go by the field Inconsistent.
func (w *world) crashedGetsNoReads(ctx context.Context, source *machine) {
	to := w.crashed(source)
	list, err := w.leader.parts().Roles(ctx)
	w.expect(err == nil && len(list) == len(w.machines), "%v", err)
	for _, l := range list {
		w.expect(l.Inconsistent == (l.Name == to.Name), "%s: inconsistent is %v", l.Name, l.Inconsistent)
	}
}

// crashedIsPromoted: the operator or the tool that has promoted the server may not know of its restart.
func (w *world) crashedIsPromoted(ctx context.Context, source *machine) {
	to := w.crashed(source)
	w.locked(func() { source.quiet, to.quiet, to.lags = true, true, false })
	time.Sleep(time.Second)
	w.locked(func() { to.readOnly = false })
	err := w.leader.runner.promoted(ctx, &roster.Switch{}, to.Server)
	w.expect(err != nil && strings.Contains(err.Error(), "accept "+health.CrashedUnsynced), "got %v", err)
	w.locked(func() { to.readOnly = true })
}

// crashedIsCopied: the command of a rebuild ends before the copy does. The record must end, too.
func (w *world) crashedIsCopied(ctx context.Context, source *machine) {
	to := w.crashed(source)
	var copied gtid.Set
	w.locked(func() { copied = source.executed })
	err := w.leader.parts().Rebuilds().NoteCopy(ctx, to.Server, source.Server, copied)
	w.expect(err == nil, "%v", err)
	time.Sleep(decideTime)
	w.expect(roster.Read(w.leader.Settings()).SkipsSyncs(to.UUID), "the record ends before the copy")
	w.locked(func() {
		powerCycle(to)
		to.executed, to.purged, to.disk = copied, true, disk{cloned: true}
	})
	w.until("the record ends", func() bool { return !w.records.SkipsSyncs(to.UUID) })
}

// restoredIsPromoted: a restore has given a managed server a new UUID. The record of its syncs needs that one, too.
func (w *world) restoredIsPromoted(ctx context.Context, source *machine) {
	to, m := w.replicas(source, func(*machine) {})[0], w.leader.parts()
	added := to.Server
	added.UUID = "99999999-1111-2222-3333-444444444444"
	w.expect(errors.Join(m.Remove(ctx, to.Name), m.Store.AddServer(ctx, added)) == nil, "its UUID stays")
	w.locked(func() {
		w.atSyncs = func(m *machine, _ string) { m.lags = m.lags && !m.skips }
		source.crash()
	})
	sw := w.finish(ctx, roster.Switch{To: to.Name, Failover: true, Seconds: 60})
	stored, _ := m.Server(to.Name)
	w.expect(sw.Step == roster.StepDone && !sw.Unfollowed() && stored.UUID == to.UUID, "%s: %+v", stored.UUID, sw)
}
