package switchover

import (
	"context"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/variable"
)

// TestModelDiffer has replicas whose rows are known to differ.
func TestModelDiffer(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.locked(func() { w.machines[0].quiet = true })
		w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
		w.playRejoins(ctx, variable.RejoinRebuild, []func(context.Context, *machine){
			w.differingIsAvoided, w.differingWaits, w.differingNeedsWord, w.handoverAvoidsDiffering,
			w.differingIsRebuilt,
		})
	})
}

// differ records different rows at some replicas, and waits for the leader's next look.
func (w *world) differ(ctx context.Context, source *machine, replicas ...*machine) {
	for _, m := range replicas {
		result := roster.Result{Source: source.UUID, Replica: m.UUID, Tables: []string{"d.t"}}
		result.Different = 1
		err := w.leading().parts().RecordComparison(ctx, result, time.Now().UTC())
		w.expect(err == nil, "record: %v", err)
	}
	time.Sleep(lookTime)
}

func (w *world) acceptDifferences(ctx context.Context) {
	m := w.leading().parts()
	w.expect(m.Accept(ctx, m.DifferenceFindings()) == nil && len(m.DifferenceFindings()) == 0, "not accepted")
}

func (w *world) followed() (m *machine) {
	w.locked(func() { m = w.machine(followedIn(w.settings).Server) })
	return m
}

// differingIsAvoided: the third server takes over, and the former source still keeps its rows.
func (w *world) differingIsAvoided(ctx context.Context, old *machine) {
	others := w.replicas(old, func(*machine) {})
	w.differ(ctx, old, others[0])
	w.refused(ctx, roster.Switch{To: others[0].Name, Seconds: 10}, "finding accept rows_differ")
	w.locked(func() { clear(w.leader.runner.failed) }) // a failed switch counts for more
	loss := w.leaderVerdict().Loss
	w.expect(loss.Code == verdict.LossNothing, "%+v", loss)
	w.returnWith(old, past{refusal: errCascade})
	w.expect(w.followed() == others[1], "%s is the source", w.followed().Name)
	w.left(ctx, old, "may have the only right")
	w.acceptDifferences(ctx)
	w.rebuiltOnce(old)
}

// differingWaits: without a better server, the failover waits for an acceptance. The verdict says so beforehand.
func (w *world) differingWaits(ctx context.Context, old *machine) {
	w.differ(ctx, old, w.replicas(old, func(*machine) {})...)
	v := w.leaderVerdict()
	w.expect(v.Loss.Code == verdict.LossPossible && v.Failover.Code == verdict.FailoverBlocked, "before: %+v", v)
	w.crashIdle(old)
	time.Sleep(4 * decideTime)
	w.expectSource(old, "although both replicas differ")
	w.acceptDifferences(ctx)
	w.replaced(old, "after an acceptance")
	w.locked(old.start)
	w.rejoined(old)
}

// differingNeedsWord: --despite ends that wait, too. The finding stays, so the status does not say "nothing is lost".
func (w *world) differingNeedsWord(ctx context.Context, old *machine) {
	w.differ(ctx, old, w.replicas(old, func(*machine) {})...)
	w.waitsForOperator(ctx, old, health.RowsDiffer)
	sw := w.leading().parts().Store.Now().Last()
	w.expect(strings.Contains(sw.Error, "its rows differ from those of "+old.Name), "%+v", sw)
	time.Sleep(lookTime)
	w.expect(w.leaderVerdict().Loss.Code == verdict.LossPossible, "after: %+v", w.leaderVerdict().Loss)
	w.acceptDifferences(ctx)
}

func (w *world) handoverAvoidsDiffering(ctx context.Context, source *machine) {
	others := w.replicas(source, func(m *machine) { m.quiet, source.quiet = true, true })
	w.differ(ctx, source, others[0])
	done := w.handOver(ctx, source)
	w.expect(done.To == others[1].Name && done.Reason == "", "%+v", done)
	w.locked(source.restart)
	w.rejoined(source)

	w.differ(ctx, others[1], source)
	done = w.handOver(ctx, others[1])
	w.expect(done.To == "" && strings.Contains(done.Reason, "its rows differ"), "%+v", done)
	w.locked(others[1].restart)
	time.Sleep(2 * decideTime)
	w.expectSource(others[1], "although both replicas differ")
	w.acceptDifferences(ctx)
}

// differingIsRebuilt: the server with the finding has become the source. Only its own copy ends the difference, and
// only once that has arrived.
func (w *world) differingIsRebuilt(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	former, third := others[0], others[1]
	w.differ(ctx, former, source)
	m := w.leading().parts()
	w.refused(ctx, roster.Switch{To: former.Name, Seconds: 10}, "finding accept rows_differ "+former.Name)
	plan, err := m.DryRebuild(ctx, former.Name, true)
	w.expect(err == nil && plan.From == source.Name && len(plan.Warnings) == 0, "%+v, %v", plan, err)
	plan, err = m.DryRebuild(ctx, third.Name, true)
	w.expect(err == nil && len(plan.Warnings) == 1, "a doubtful donor: %+v, %v", plan, err)
	for _, tc := range []struct {
		donor          *machine
		arrives, stays bool
	}{{source, false, true}, {third, true, true}, {source, true, false}} {
		var copied gtid.Set
		w.locked(func() { copied = former.executed })
		w.expect(m.Rebuilds().NoteCopy(ctx, former.Server, tc.donor.Server, copied) == nil, "the copy is not noted")
		w.locked(func() {
			restartNormally(former)
			former.purged, former.cloned = tc.arrives, tc.arrives
		})
		err := m.Attach(ctx, former.Name)
		stays := m.DifferenceFindings().Contains(health.RowsDiffer)
		w.expect(err == nil && stays == tc.stays, "from %s, arrived %v: %v, %v", tc.donor.Name, tc.arrives, stays, err)
	}
}
