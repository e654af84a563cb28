package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// leading returns the present leader.
func (w *world) leading() (leader *member) {
	w.locked(func() { leader = w.leader })
	return leader
}

func (w *world) prioritize(ctx context.Context, m *machine, p mysqlctl.Priority) {
	err := w.leading().runner.fleet.Store.SetPriority(ctx, m.Name, p)
	w.expect(err == nil, "the priority of %s: %v", m.Name, err)
}

func (w *world) expectSource(m *machine, why string) {
	got := followedIn(w.leading().Settings()).Server
	w.expect(got == m.Name, "%s is the source, and not %s, %s", got, m.Name, why)
}

// preferred: the higher priority wins, unless that server does not catch up.
func (w *world) preferred(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	want, high := others[1], others[1]
	w.prioritize(ctx, high, "90")
	w.locked(func() {
		clear(w.leader.runner.failed)
		if w.seed%2 == 0 {
			high.lags, want = true, others[0]
		}
	})
	time.Sleep(2 * time.Second)
	w.locked(source.crash)
	w.replaced(source, "with priorities")
	w.expectSource(want, "after "+high.Name+" got a higher priority")
	w.locked(func() { high.lags = false })
	w.prioritize(ctx, high, "")
}

// excluded: no switch promotes a server with the priority never, even if there is no other one.
func (w *world) excluded(ctx context.Context, source *machine) {
	others := w.replicas(source, func(*machine) {})
	for _, m := range others {
		w.prioritize(ctx, m, mysqlctl.Never)
	}
	w.refused(ctx, roster.Switch{To: others[0].Name, Seconds: 2}, "priority is never")
	w.locked(source.crash)
	time.Sleep(decideTime)
	w.prioritize(ctx, others[1], "")
	w.replaced(source, "after a change of the priority")
	w.prioritize(ctx, others[0], "")
}

// excludedInHook: the priority changes after the check of the server.
func (w *world) excludedInHook(ctx context.Context, source *machine) {
	to := w.replicas(source, func(*machine) {})[0]
	w.locked(func() { w.hook = func() { w.prioritize(ctx, to, mysqlctl.Never) } })
	w.refused(ctx, roster.Switch{To: to.Name, Seconds: 10}, "set to never")
	w.locked(func() { w.hook = nil })
	w.prioritize(ctx, to, "")
}

// pausedFailover: a pause outlasts a change of the leader, and ends by itself.
func (w *world) pausedFailover(ctx context.Context, source *machine) {
	const length = 3 * decideTime
	err := w.leading().runner.fleet.Store.Put(ctx, roster.PauseKey, meta.Encode(roster.Pause{ID: "id", Left: length}))
	w.expect(err == nil, "the pause: %v", err)
	w.locked(source.crash)
	for _, n := range w.members {
		w.elect(n)
		time.Sleep(decideTime - time.Second/4)
	}
	w.expectSource(source, "during a pause")
	w.replaced(source, "after a pause")
}
