package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
)

// applySlowly lets a server that lags apply one transaction at a time, until ctx ends.
func (w *world) applySlowly(ctx context.Context, m *machine, every time.Duration) {
	w.repeat(ctx, every, every+1, func() {
		w.locked(func() {
			if lacks := w.stored.Subtract(m.executed); !lacks.IsEmpty() && ctx.Err() == nil {
				var one gtid.Set
				one.Add(lacks.First(lacks.SIDs()[0]))
				m.noteUnsynced()
				m.executed = plus(m.executed, one)
			}
		})
	})
}

// longBacklog: the leader measures the rate of an applier. A server that only needs more time stays the choice.
func (w *world) longBacklog(ctx context.Context, source *machine) {
	time.Sleep(20 * time.Second)
	to, m := w.replicas(source, func(*machine) {})[0], w.leader.parts()
	measure := func() *verdict.Backlog {
		return m.MeasureBacklog(ctx, m.Polling().Look(ctx, to.Server, health.Parts))
	}
	b := measure()
	w.expect(b.Transactions > 0 && b.Rate == 0, "an applier that stands: %+v", b)
	applying, stop := context.WithCancel(ctx)
	defer stop()
	w.applySlowly(applying, to, time.Second/10)
	b = measure()
	w.expect(b.Rate > 8 && b.Rate < 12, "10 transactions a second: %+v", b)
	w.locked(func() {
		clear(w.leader.runner.failed) // of earlier switches
		source.crash()
	})
	w.refused(ctx, roster.Switch{To: to.Name, Failover: true, Seconds: 10}, "within 10 s. It goes on replicating")
	w.until("the next attempt chooses the same server", func() bool { return followedIn(w.settings).Server == to.Name })
}
