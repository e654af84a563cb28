package switchover

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/port/primaryproxy"
)

// drainedPort is the port of a member, as its real routing.Drainer sees it.
type drainedPort struct {
	drainer *routing.Drainer
	paused  atomic.Bool
	pauses  atomic.Int64
	cutOff  atomic.Bool // a switchover may cut off running
	// running is a statement of the connection 7 that does not end by itself, or nil.
	running atomic.Pointer[string]
}

const (
	// cleanUp stands for a client that stalls between its COMMIT and its clean-up. The source shows no statement.
	cleanUp = "SET autocommit=1"
	// unread stands for a write that a stalled source begins only after the next look at its statements.
	unread = "INSERT -- unread"
)

func (p *drainedPort) Pause() {
	p.paused.Store(true)
	p.pauses.Add(1)
}

func (p *drainedPort) Resume()    { p.paused.Store(false) }
func (*drainedPort) SealAll() int { return 0 }

func (p *drainedPort) Await(ctx context.Context, limit time.Duration) (left primaryproxy.Unfinished) {
	for late := time.Now().Add(limit); ; {
		text := p.running.Load()
		if text == nil {
			return left
		}
		if time.Now().After(late) || !notify.Pause(ctx, pollEvery) {
			if *text == cleanUp {
				left.Commits = 1
			}
			left.Sessions = []uint32{7}
			return left
		}
	}
}

// ports implements routing.Ports.
func (m *member) ports() map[string]routing.AskPort {
	all := map[string]routing.AskPort{}
	for _, to := range m.w.members {
		all[to.name] = func(ctx context.Context, q routing.DrainRequest) (primaryproxy.Unfinished, error) {
			m.awake()
			m.w.pauseOf(m.name+to.name, time.Millisecond, 20*time.Millisecond)
			var cut bool
			m.w.locked(func() { cut = to != m && (m.cut || to.cut) })
			if cut && to.port.running.Load() == nil { // it has no clients
				return primaryproxy.Unfinished{}, nil
			} else if cut {
				return primaryproxy.Unfinished{}, errCut
			}
			return to.port.drainer.Answer(ctx, q)
		}
	}
	return all
}

// oldWrite ends a statement that has run for a minute.
const oldWrite = " -- old"

// showRunning answers mysqlctl.Conn.RunningWrites.
func (w *world) showRunning() (columns []string, rows [][]string, err error) {
	for _, m := range w.members {
		switch text := m.port.running.Load(); {
		case text == nil || *text == cleanUp:
		case *text == unread:
			if m.port.paused.Load() {
				m.port.running.Store(new("INSERT"))
			}
		default:
			age, committing := "1", "0"
			if strings.HasSuffix(*text, oldWrite) {
				age = "60"
			}
			if strings.HasPrefix(*text, "COMMIT") {
				committing = "1"
			}
			rows = append(rows, []string{"7", "app@" + m.name, age, *text, "0", committing})
		}
	}
	return []string{"running", "client", "time", "info", "changed", "commits"}, rows, nil
}

// checkDrain checks a change of the settings. The caller holds the mutex.
func (w *world) checkDrain(before, now *roster.Switch) {
	if before == nil || now == nil || now.Step == before.Step {
		return
	}
	if now.Step == roster.StepDrain && now.Failover {
		w.failed("a failover waits for the ports: %+v", now)
	}
	if now.Step != roster.StepFence || now.Failover {
		return
	}
	if before.Step != roster.StepDrain {
		w.failed("a switchover fences the source without a drain: %+v", now)
	}
	for _, m := range w.members {
		if text := m.port.running.Load(); text != nil && (m.cut || *text != "SELECT") && !m.port.cutOff.Load() {
			w.failed("a switchover cuts off %q at %s: %+v", *text, m.name, now)
		}
	}
}

// awaitOneLeader waits until former leaders have stopped. With a wrong clock, one of them would cancel a switchover.
func (w *world) awaitOneLeader() {
	for _, m := range w.members {
		w.until(
			m.name+" knows the leader",
			func() bool { return m == w.leader || m.leads == nil || m.leads.Err() != nil },
		)
	}
}

// drainScenes let something happen while a switchover waits for a statement. All ports must forward afterwards.
func (w *world) drainScenes() (scenes []func(context.Context, *machine)) {
	for _, c := range []struct {
		statement string
		meanwhile func(context.Context, *member) // nil means that the node of the statement is silent
		want      roster.Step
	}{
		{"INSERT", func(_ context.Context, n *member) { n.port.running.Store(nil) }, roster.StepDone},
		{"INSERT", func(_ context.Context, n *member) { w.elect(n) }, roster.StepFailed},
		{"INSERT", nil, roster.StepFailed},
		{"SELECT", nil, roster.StepFailed},
		{"SELECT", func(context.Context, *member) {}, roster.StepDone},
		{cleanUp, func(context.Context, *member) {}, roster.StepFailed},
		{cleanUp, func(_ context.Context, n *member) { n.port.running.Store(nil) }, roster.StepDone},
		{unread, func(context.Context, *member) {}, roster.StepFailed},
		{"INSERT", func(ctx context.Context, _ *member) {
			w.finish(ctx, roster.Switch{Failover: true, Force: true, Seconds: 60})
		}, roster.StepDone},
	} {
		scenes = append(scenes, func(ctx context.Context, source *machine) {
			w.awaitOneLeader()
			defer w.awaitOneLeader()
			n, to := w.follower(), w.machines[0]
			if to == source {
				to = w.machines[1]
			}
			w.locked(func() { source.quiet = true }) // a direct write could block the fence
			defer w.locked(func() { source.quiet = false })
			w.until("the last commit ends", func() bool { return source.waiting.IsEmpty() })
			n.port.running.Store(&c.statement)
			defer n.port.running.Store(nil)
			_, err := n.parts().Start(ctx, roster.Switch{To: to.Name, Seconds: 60}, n.clock())
			w.expect(err == nil, "the switchover does not begin: %v", err)
			if c.meanwhile == nil {
				w.locked(func() { n.cut = true })
			} else {
				w.until("the port pauses", n.port.paused.Load)
				c.meanwhile(ctx, n)
			}
			w.until("the switch is "+string(c.want), func() bool { return w.records.Last().Step == c.want })
			for _, m := range w.members {
				w.until(m.name+" forwards again", func() bool { return !m.port.paused.Load() })
			}
		})
	}
	return append(scenes, w.refusedByWrite, w.cutsOffCleanUp)
}

// cutsOffCleanUp: the last switchover of a handover goes on where another one is cancelled.
func (w *world) cutsOffCleanUp(ctx context.Context, source *machine) {
	w.awaitOneLeader()
	n, to := w.follower(), w.machines[0]
	if to == source {
		to = w.machines[1]
	}
	w.locked(func() { source.quiet = true })
	defer w.locked(func() { source.quiet = false })
	w.until("the last commit ends", func() bool { return source.waiting.IsEmpty() })
	n.port.running.Store(new(cleanUp))
	defer n.port.running.Store(nil)
	sw := w.finish(ctx, roster.Switch{To: to.Name, Seconds: 60})
	w.expect(cancelledInDrain(&sw) && strings.Contains(sw.Error, "clean-up"), "an open clean-up: %+v", sw)
	n.port.cutOff.Store(true)
	defer n.port.cutOff.Store(false)
	sw = w.finish(ctx, roster.Switch{To: to.Name, Seconds: 60, Despite: []string{cutOffCode}})
	w.expect(sw.Step == roster.StepDone, "despite an open clean-up: %+v", sw)
}

// refusedByWrite: a write that is already long refuses a switchover before any port pauses. Only a commit that hangs
// is a reason to advise a failover.
func (w *world) refusedByWrite(ctx context.Context, source *machine) {
	w.awaitOneLeader()
	n, to := w.follower(), w.machines[0]
	if to == source {
		to = w.machines[1]
	}
	defer n.port.running.Store(nil)
	for _, verb := range []string{"INSERT", "COMMIT"} {
		n.port.running.Store(new(verb + oldWrite))
		pauses := n.port.pauses.Load()
		sw := w.finish(ctx, roster.Switch{To: to.Name, Seconds: 60})
		w.expect(sw.Step == roster.StepFailed && n.port.pauses.Load() == pauses, "%s: %+v", verb, sw)
		w.expect(strings.Contains(sw.Error, "--force") == (verb == "COMMIT"), "%s: %s", verb, sw.Error)
	}
}
