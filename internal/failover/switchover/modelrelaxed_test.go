package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/variable"
)

// lookTime is enough for one survey of the leader.
const lookTime = 15 * time.Second

// TestModelRelaxed has servers whose operator has relaxed their syncs.
func TestModelRelaxed(t *testing.T) {
	longModel(t)
	for _, maria := range []bool{false, true} {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			inCalmWorld(t, maria, func(w *world, ctx context.Context) {
				w.locked(func() { w.machines[0].quiet = true })
				w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
				w.playRejoins(ctx, variable.RejoinOff, []func(context.Context, *machine){
					w.relaxedRestarts, w.crashInFirstSecond, w.allLosePower, w.acceptedRisk, w.relaxedIsCopied,
				})
			})
		})
	}
}

// relax is SET GLOBAL. It returns when the leader has seen that.
func (w *world) relax(machines ...*machine) {
	for _, m := range machines {
		w.locked(func() { m.relaxed = true })
	}
	time.Sleep(lookTime)
}

func restartNormally(m *machine) {
	m.stops = append(m.stops, len(m.files))
	powerCycle(m)
}

// verifyRelaxed accepts each finding crashed_relaxed, and returns them.
func (w *world) verifyRelaxed(ctx context.Context) (found health.Findings) {
	m := w.others()[0].parts()
	list, _ := m.List(ctx) // the caller misses its findings
	for _, l := range list {
		found = append(found, l.Findings...)
	}
	found = slices.DeleteFunc(found, func(f health.Finding) bool { return f.ID != health.CrashedRelaxed })
	err := m.Accept(ctx, found)
	w.expect(err == nil, "accept: %v", err)
	return found
}

// relaxedRestarts has what can happen to a replica between two looks.
func (w *world) relaxedRestarts(ctx context.Context, source *machine) {
	m := w.replicas(source, func(*machine) {})[0]
	steps := map[string]func(*machine){
		"stop": restartNormally, "crash": powerCycle,
		"rotate":  func(m *machine) { _, _, _, _ = m.runSyncs("FLUSH LOCAL BINARY LOGS") },
		"purge":   func(m *machine) { m.firstFile = len(m.files) },
		"restore": func(m *machine) { m.relaxed = false },
	}
	for _, tc := range []struct{ steps, want string }{
		{"stop", ""},
		{"rotate stop rotate stop", ""},
		{"rotate purge, stop", ""},
		{"stop, crash", ""},
		{"restore, , crash", ""},
		{"restore crash", "has crashed"},
		{"crash", "has crashed"},
		{"rotate crash stop rotate", "has crashed"},
		{"crash, purge stop", "has crashed"},
		{"crash stop purge", "no longer shows"},
	} {
		w.relax(m)
		for i, unseen := range strings.Split(tc.steps, ",") { // the leader looks at each comma
			time.Sleep(time.Duration(min(i, 1)) * lookTime)
			w.locked(func() {
				for _, step := range strings.Fields(unseen) {
					steps[step](m)
				}
			})
		}
		got := w.verifyRelaxed(ctx).Line()
		w.expect((got == "") == (tc.want == "") && strings.Contains(got, tc.want), "%s: got %q", tc.steps, got)
		w.until("the record ends", func() bool { return w.settings.Values[formats.RelaxedKey] == nil })
	}
}

// crashInFirstSecond: a fast server starts, is checked, crashes and starts again, all without a pause.
func (w *world) crashInFirstSecond(ctx context.Context, source *machine) {
	m := w.replicas(source, func(*machine) {})[0]
	time.Sleep(time.Until(time.Now().Add(time.Second).Truncate(time.Second)))
	w.locked(func() {
		restartNormally(m)
		m.relaxed = true
	})
	w.expect(len(w.verifyRelaxed(ctx)) == 0, "a normal stop counts as a crash")
	w.locked(func() { powerCycle(m) })
	w.expect(len(w.verifyRelaxed(ctx)) == 1, "the crash goes unnoticed")
	w.until("the record ends", func() bool { return w.settings.Values[formats.RelaxedKey] == nil })
}

// allLosePower: the replicas are back first. kingbus waits for the source, which keeps its role despite its own doubt.
func (w *world) allLosePower(ctx context.Context, source *machine) {
	w.relax(w.machines...)
	w.replicas(source, powerCycle)
	w.locked(source.crash)
	time.Sleep(decideTime)
	w.refused(ctx, roster.Switch{Failover: true, Seconds: 60}, "--despite crashed_relaxed")
	w.locked(source.start)
	w.until("the source is back", func() bool { return w.leader.linked == source && !source.readOnly })
	time.Sleep(lookTime)
	v := w.leaderVerdict()
	w.expect(v.Loss.Code == verdict.LossPossible && v.Failover.Code == verdict.FailoverBlocked, "%+v", v)
	found := w.verifyRelaxed(ctx)
	w.expect(len(found.With(health.BlocksCopy)) == len(w.machines) && len(found.With(health.ClaimNoLoss)) == 1,
		"%s", found.Line())
}

func (w *world) leaderVerdict() verdict.Verdict {
	var monitor *detect.Monitor
	w.locked(func() { monitor = w.leader.monitor })
	return monitor.Verdict()
}

// acceptedRisk: the failover happens. From its beginning, kingbus does not say that nothing is lost.
func (w *world) acceptedRisk(ctx context.Context, source *machine) {
	w.expect(w.others()[0].parts().Accept(ctx, health.Findings{health.RelaxedRisk()}) == nil, "not accepted")
	w.relax(w.replicas(source, func(*machine) {})...)
	w.expect(strings.Contains(w.leaderVerdict().Loss.Except, health.RelaxedFailover), "no exception")
	w.replicas(source, powerCycle)
	w.locked(source.crash)
	begun := false
	for end := time.Now().Add(lookTime); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		w.locked(func() { begun = begun || w.records.Switching() })
		w.expect(!begun || w.leaderVerdict().Loss.Code != verdict.LossNothing, "it says that nothing is lost")
	}
	w.replaced(source, "with an accepted risk")
	w.expect(begun && len(w.verifyRelaxed(ctx)) == 2, "the doubts have ended")
}

// relaxedIsCopied: a rebuild ends the doubt, but not one that fails.
func (w *world) relaxedIsCopied(ctx context.Context, source *machine) {
	if w.maria {
		return
	}
	m := w.replicas(source, func(*machine) {})[0]
	w.relax(m)
	w.locked(func() { powerCycle(m) })
	for _, succeeds := range []bool{false, true} {
		var copied gtid.Set
		w.locked(func() { copied = m.executed })
		err := w.others()[0].parts().Rebuilds().NoteCopy(ctx, m.Server, source.Server, copied)
		w.locked(func() {
			restartNormally(m)
			m.purged, m.cloned = succeeds, succeeds
		})
		time.Sleep(lookTime)
		x := w.others()[0].parts().Store.Now().Relaxed(m.UUID)
		w.expect(err == nil && x.Exists() != succeeds, "copied %v: %+v, %v", succeeds, x, err)
	}
}
