package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/port/primaryproxy"
)

// showCommits answers the statements of a prover.
func (m *machine) showCommits(sql string) (columns []string, rows [][]string) {
	switch {
	case strings.Contains(sql, "AS writer"):
		return []string{"writer", "owned", "completed"},
			[][]string{{m.UUID, m.waiting.String() + "#7", m.executed.String()}}
	case sql == "SELECT @@GLOBAL.gtid_executed LIMIT 1":
		return []string{"gtids"}, [][]string{{m.executed.String()}}
	case sql == "SELECT @@gtid_binlog_pos LIMIT 1":
		return []string{"gtids"}, [][]string{{newest(plus(m.executed, m.waiting))}}
	case strings.Contains(sql, "Binlog_snapshot_%"):
		end := sourceEnd(m.executed)
		end.File = fileName(len(m.files))
		return []string{"name", "value"},
			[][]string{{"Binlog_snapshot_file", end.File}, {"Binlog_snapshot_position", fmt.Sprint(end.Pos)}}
	case strings.Contains(sql, "AS semi_sync_on"):
		return []string{"semi_sync_on"}, [][]string{{shown(m.semiSync, "1", "0")}}
	}
	return nil, nil
}

// roundTrip is the longest time of a statement in the model, and of its way back.
const roundTrip = 6 * time.Millisecond

// port is the connection of an application through a follower.
type port struct {
	*primaryproxy.Lane
	gate   *primaryproxy.Gate
	w      *world
	node   *member
	source *machine
	full   *atomic.Bool // the source refuses new sessions of the port
}

func (w *world) follower() (n *member) {
	w.locked(func() { n = w.members[(slices.Index(w.members, w.leader)+1)%len(w.members)] })
	return n
}

// portScenes let the source confirm commits without an acknowledgement, as at KILL QUERY or at a stop.
func (w *world) portScenes() (scenes []func(context.Context, *machine)) {
	for _, scene := range []func(port, context.Context){
		port.hungLink, port.quickCancel, port.acceptedWindow,
		port.noLink, port.noSession, port.replacedSource, port.becomesStrict,
	} {
		scenes = append(scenes, func(ctx context.Context, source *machine) {
			n, full := w.follower(), new(atomic.Bool)
			gate, run := primaryproxy.NewGate(w.log, n.parts().Prover(routing.ProverConfig{
				Address: source.Address(),
				Log:     w.log,
				Has:     func(set gtid.Set) bool { return n.Status().Executed.ContainsSet(set) },
				Dial: func(ctx context.Context) (mysqlctl.Conn, error) {
					if full.Load() {
						return mysqlctl.Conn{}, wire.Errorf(wire.ErConCount, "Too many connections")
					}
					c, err := n.dialSteady(ctx, source.Server)
					return mysqlctl.Conn{Client: c}, err
				},
				Leader: func(context.Context) (fleet.Stored, error) {
					return fleet.StoredIn(w.leader.Status()), nil
				},
			}))
			w.group.Go(run)
			defer gate.Close()
			p := port{gate.Lane(), gate, w, n, source, full}
			p.read("while all works")
			time.Sleep(time.Second)
			p.read("while all works")
			w.locked(func() { source.quiet = true })
			time.Sleep(time.Second)
			if took := p.read("at a quiet source"); took > 2*roundTrip { // a proof may be ahead of it
				w.locked(func() { w.failed("the port delays a response of a quiet source by %s", took) })
			}
			scene(p, ctx)
			w.locked(func() { source.quiet = false })
			n.monitor.NotePort(primaryproxy.Checks{Forwards: true}, false) // this ends a refusal
			n.monitor.NotePort(primaryproxy.Checks{}, false)
			n.report()
		})
	}
	return scenes
}

// read expects that a quick response passes.
func (p port) read(when string) time.Duration {
	began := time.Now()
	p.Request()
	if err := p.Response(); err != nil {
		p.w.locked(func() { p.w.failed("a read fails %s: %w", when, err) })
	}
	return time.Since(began)
}

// begin begins a commit.
func (p port) begin() {
	p.Request()
	p.w.locked(func() { p.source.waiting = p.source.next() })
}

// cancel ends the wait of the commit. The client may get the confirmation only if kingbus has the commit.
func (p port) cancel(passes bool, when string) {
	var commit gtid.Set
	p.w.locked(func() {
		p.source.finish()
		commit = p.source.executed
	})
	err := p.Response()
	p.w.locked(func() {
		if has := p.w.stored.ContainsSet(commit); (err == nil) != passes || passes && !has {
			p.w.failed("a commit is cancelled %s; passed: %v, kingbus has it: %v", when, err == nil, has)
		}
	})
}

// hungLink: the link hangs, and no node knows that.
func (p port) hungLink(context.Context) {
	hang := func() { p.w.locked(func() { p.source.slowUntil = time.Now().Add(2 * time.Second) }) }
	hang()
	p.begin()
	time.Sleep(100 * time.Millisecond)
	p.cancel(true, "soon after the link began to hang")

	hang()
	p.begin()
	time.Sleep(time.Second)
	if took := p.read("while a commit waits"); took > time.Second/2 {
		p.w.locked(func() { p.w.failed("a read waits %s for a commit", took) })
	}
	p.w.locked(func() { p.node.cut = true }) // it stores nothing, as with a full disk
	p.Request()
	p.cancel(true, "together with an older one")
}

// quickCancel: the link hangs, and a client cancels its commit at once. Nothing suggests a fault yet.
func (p port) quickCancel(context.Context) {
	p.read("before the link hangs")
	p.w.locked(func() { p.source.slowUntil = time.Now().Add(2 * time.Second) })
	p.begin()
	p.cancel(true, "as soon as the link hangs")
}

// acceptedWindow: with primary-accept-window, a quick response does not wait for the commits of others, and the
// verdict names that exception. A slow response is still checked.
func (p port) acceptedWindow(ctx context.Context) {
	names := func() bool { return p.node.monitor.Facts().PortWindow }
	before := names()
	p.node.window.Store(true)
	defer p.node.window.Store(false)
	p.w.locked(func() { p.source.quiet = false })
	time.Sleep(2 * time.Second)
	if took := p.read("with the window"); took > 0 || before || !names() {
		p.w.locked(func() { p.w.failed("with the window, a read takes %s; it was named before: %t", took, before) })
	}
	p.w.locked(func() { p.source.quiet = true })
	time.Sleep(time.Second)
	p.hungLink(ctx)
}

// noLink: the nodes know that the link has ended. Later, an operator turns semi-sync off.
func (p port) noLink(context.Context) {
	p.w.locked(func() { p.source.cut[p.w.leader] = true })
	time.Sleep(time.Second)
	p.read("without a link")
	p.begin()
	p.cancel(false, "at once without a link")
	p.w.locked(func() { p.source.semiSync = false })
	p.read("without semi-sync")
	p.w.locked(func() { p.source.semiSync = true })
}

// replacedSource: the node misses a failover, after which the old source has no semi-sync.
func (p port) replacedSource(ctx context.Context) {
	p.w.locked(func() { p.node.cut, p.source.cut[p.w.leader] = true, true })
	p.begin()
	p.w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	p.w.locked(func() { p.source.readOnly, p.source.semiSync = true, false })
	p.cancel(false, "at a replaced source")
}

// noSession: the source ends the session of the port, and refuses the next one.
func (p port) noSession(context.Context) {
	p.full.Store(true)
	p.w.locked(func() { p.source.life++ })
	time.Sleep(time.Second)
	p.read("without a session")
	if p.claimed() {
		p.w.locked(func() { p.w.failed("nothing is lost, although the port has no session") })
	}
	p.full.Store(false)
	p.awaitClaim() // without a client
	p.full.Store(true)
	p.w.locked(func() { p.source.life++ })
	time.Sleep(time.Second)
	p.read("without a session")
	p.w.locked(func() { p.source.cut[p.w.leader] = true })
	p.begin()
	time.Sleep(time.Second)
	p.cancel(false, "without a session and without a link")
}

// claimed lets the node report its port. It returns whether the leader then says that nothing is lost.
func (p port) claimed() bool {
	var own, leader *detect.Monitor
	p.w.locked(func() { own, leader = p.node.monitor, p.w.leader.monitor })
	own.NotePort(p.gate.Checks(), false)
	p.node.report()
	return leader.Verdict().Loss.Code == verdict.LossNothing
}

// awaitClaim returns as soon as the leader says that nothing is lost.
func (p port) awaitClaim() {
	for late := time.Now().Add(2 * refusedRetry); !p.claimed(); time.Sleep(usableEvery) {
		if time.Now().After(late) {
			p.w.locked(func() { p.w.failed("the claim does not come, although the port can check") })
			return
		}
	}
}

// becomesStrict: semi-sync loses its timeout, and the link ends right after the claim. The leader can store
// nothing about the source after that.
func (p port) becomesStrict(context.Context) {
	p.w.locked(func() { p.source.timesOut = true })
	time.Sleep(2 * monitorEvery) // the leader stores the guarantee
	p.read("with a timeout")
	p.w.locked(func() { p.source.timesOut = false })
	p.awaitClaim()
	p.w.locked(func() { p.source.cut[p.w.leader], p.w.leader.linked = true, nil })
	time.Sleep(time.Second)
	p.begin()
	p.cancel(false, "after the claim for a source that has just become strict")
}
