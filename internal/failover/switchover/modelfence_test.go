package switchover

import (
	"context"
	"strings"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
)

// lateFence: a server accepts writes after a failed promotion, and a commit waits there. Its fence
// pauses before it ends that commit, and goes on after a promotion of the same server.
func (w *world) lateFence(ctx context.Context, _ *machine) {
	w.overtake(ctx, "offline_mode = IF(", func(m *machine) {
		m.readOnly, m.semiSync = false, true
		m.write()
	}, func(*machine) {})
}

// lateOff: the statement that disables semi-sync arrives after a promotion, and after another late
// statement has made the new source read-only.
func (w *world) lateOff(ctx context.Context, _ *machine) {
	statement := "source_enabled = (SELECT"
	if w.maria {
		statement = offMaria
	}
	w.overtake(ctx, statement, func(m *machine) {
		m.semiSync, m.quiet = true, true // a commit that waits would also prevent the statement
	}, func(m *machine) {
		m.readOnly = true
		m.changes++
	})
}

// overtake prepares a replica, and makes it rejoin. Before the first statement with a text is sent, a
// switchover promotes the replica, and promoted runs. machine.change finds a source without semi-sync.
func (w *world) overtake(ctx context.Context, text string, prepare, promoted func(*machine)) {
	var m, source *machine
	var leader *member
	w.locked(func() {
		old, others := w.rebuilt()
		source, m, leader = old, others[0], w.leader
		source.quiet = true // a commit that waits would prevent the switchover
	})
	defer w.locked(func() { source.quiet, m.quiet = false, false })
	time.Sleep(time.Second)
	w.locked(func() { prepare(m) })
	switchover := sync.OnceFunc(func() {
		sw := w.finish(ctx, roster.Switch{To: m.Name, Seconds: 10})
		w.locked(func() {
			if sw.Step != roster.StepDone {
				w.failed("the switchover beside a fence has ended as %+v", sw)
			}
			promoted(m)
		})
	})
	own := *leader.runner.fleet
	own.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		c, err := leader.runner.fleet.Dial(ctx, s)
		if l, ok := c.(*line); ok {
			l.before = func(sql string) {
				if strings.Contains(sql, text) {
					switchover()
				}
			}
		}
		return c, err
	}
	_ = rejoin.NewRejoiner(&own, nil, nil).Attach(ctx, m.Name) // it fails, because the server is the source by then
	time.Sleep(time.Second)                                    // the last statement of the fence arrives
}
