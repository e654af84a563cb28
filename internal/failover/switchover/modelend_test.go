package switchover

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// ending checks, without other faults, that kingbus keeps applications writing:
//
//   - Applications commit all the time, also with XA COMMIT on a source that has become read-only. Neither
//     planned switches nor a source that was cut off lose anything that was confirmed, whatever trouble
//     there is.
//   - kingbus fails over by itself when that is safe, and only then: see fenceFormers.
//   - A switch to a server that lags leaves the source writable.
//   - The source is lost, together with the node that feeds a replica. Another replica cannot be
//     promoted, because its disk is full. The first one has run FLUSH PRIVILEGES. It must become the
//     source.
func (w *world) ending(ctx context.Context) {
	w.locked(func() {
		for _, m := range w.machines {
			m.timesOut = false
		}
	})
	time.Sleep(90 * time.Second) // until the last statement has arrived that the network has delayed
	w.busy(ctx)
	w.guards(ctx)
	if !w.good() {
		return
	}
	w.mu.Lock()
	source, others := w.rebuilt()
	broken, good := others[0], others[1]
	var silent *member
	for _, n := range w.members {
		if n != w.leader {
			silent = n
		}
	}
	good.lags = true
	closed := source.closed
	w.mu.Unlock()
	time.Sleep(10 * time.Second) // applications commit meanwhile
	if sw := w.finish(ctx, roster.Switch{To: good.Name, Seconds: 10}); sw.Step != roster.StepFailed {
		w.locked(func() { w.failed("a switch to a server that lags has ended as %+v", sw) })
	}
	w.locked(func() {
		if source.closed != closed {
			w.failed("%s was read-only for a switch to a server that lags", source.Name)
		}
		good.lags, broken.broken = false, true
		good.flush()
		good.feeder, silent.frozen, w.faithful = silent, true, true
		source.crash()
	})
	const attempts = 3
	for range attempts {
		if sw := w.finish(ctx, roster.Switch{Failover: true, Seconds: 60}); sw.Step == roster.StepDone {
			break
		}
	}
	w.locked(func() {
		if good.readOnly || w.machine(followedIn(w.settings).Server) != good {
			w.failed("%s has not replaced the lost source after %d attempts", good.Name, attempts)
		}
		silent.frozen = false
	})
}

// rebuilt returns the source, and the other servers, which the operator has rebuilt.
func (w *world) rebuilt() (source *machine, others []*machine) {
	source = w.machine(followedIn(w.settings).Server)
	for _, m := range w.machines {
		if m == source {
			continue
		}
		m.replaceBinlog(w.stored)
		m.waiting, m.client = gtid.Set{}, 0
		m.replica, m.replicating, m.readOnly, m.startsReadOnly = true, true, true, true
		m.semiSync, m.readOnlySessions = false, false
		others = append(others, m)
	}
	return source, others
}

// replaceBinlog is what a rebuild or a rewind does to the GTIDs. No file lists the removed ones any more.
func (m *machine) replaceBinlog(executed gtid.Set) {
	m.executed = executed
	for i := range m.files {
		m.files[i] = executed
	}
}

// busy changes the source several times while applications commit all the time.
func (w *world) busy(ctx context.Context) {
	writing, stop := context.WithCancel(ctx)
	defer stop()
	w.locked(func() { w.eager = true })
	defer w.locked(func() { w.eager = false })
	for _, m := range w.machines {
		w.repeat(writing, time.Millisecond, 4*time.Millisecond, func() {
			w.locked(func() {
				// Otherwise, the source never becomes read-only.
				if m.readOnly || w.with == newLeader || m.Name != followedIn(w.settings).Server {
					m.write()
				}
			})
		})
	}
	for _, with := range []trouble{"", cutOff, dies, dies, lateRejoin, newLeader, newLeader, noSemiSync} {
		if w.good() {
			w.change(ctx, with)
		}
	}
	w.locked(func() {
		w.with = ""
		for _, m := range w.machines {
			m.crashes = 0 // a crash that is still due would spoil a later scene
		}
		w.machine(followedIn(w.settings).Server).semiSync = true
	})
}

// trouble is what happens during a change of the source.
type trouble string

const (
	cutOff     trouble = "the source is cut off from all nodes"
	dies       trouble = "the same, and the source crashes later, while kingbus makes it read-only"
	newLeader  trouble = "the source is cut off from the leader, and another node becomes the leader"
	lateRejoin trouble = "an operator makes the new source a replica, and a statement for this arrives late"
	noSemiSync trouble = "the commits do not wait for kingbus"
)

// change changes the source, and checks that nothing was lost.
func (w *world) change(ctx context.Context, with trouble) {
	w.mu.Lock()
	source, others := w.rebuilt()
	leader, which := w.leader, 1+w.rng.IntN(2)
	want := roster.Switch{To: others[0].Name, Seconds: 10}
	if with == cutOff || with == dies || with == newLeader {
		want = roster.Switch{Failover: true, Seconds: 60}
		for _, n := range w.members {
			source.cut[n] = with != newLeader || n == leader
		}
	}
	if with == dies { // so soon after `kingbus server add` that it would start writable
		source.startsReadOnly = false
	}
	w.with, source.semiSync = with, with != noSemiSync
	w.mu.Unlock()
	switch with {
	case lateRejoin:
		w.group.Go(func() { w.rejoinLate(ctx, leader, others[0], which) })
		w.pause(50*time.Millisecond, 400*time.Millisecond)
	case newLeader:
		w.group.Go(w.replaceLeader)
	}
	w.finish(ctx, want)
	w.locked(func() {
		clear(source.cut)
		if with == dies {
			source.crashes = 1 + w.rng.IntN(8)
		}
	})
	time.Sleep(5 * time.Second)
	w.locked(func() {
		stored := w.stored
		if with == noSemiSync {
			stored = plus(stored, w.machine(followedIn(w.settings).Server).executed)
		}
		if lost := w.confirmed.Subtract(stored); !lost.IsEmpty() {
			w.failed("the confirmed transactions %s were lost with %+v; %s", lost, want, with)
		}
	})
}

// rejoinLate makes a server a replica that is one already. The network delays one of the statements until
// the server is the source.
func (w *world) rejoinLate(ctx context.Context, leader *member, m *machine, which int) {
	dial, own := leader.runner.fleet.Dial, *leader.runner.fleet
	own.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		c, err := dial(ctx, s)
		if l, ok := c.(*line); ok {
			l.slow = which
		}
		return c, err
	}
	_ = rejoin.NewRejoiner(&own, nil, nil).Attach(ctx, m.Name)
}

// replaceLeader elects another leader while a failover fences the source. The new leader still reaches the
// source.
func (w *world) replaceLeader() {
	late := time.Now().Add(10 * time.Second)
	for ; time.Now().Before(late); w.pause(time.Millisecond, 5*time.Millisecond) {
		w.mu.Lock()
		sw := w.records.Last()
		next := (slices.Index(w.members, w.leader) + 1) % len(w.members)
		w.mu.Unlock()
		if sw != nil && sw.Failover && sw.Step == roster.StepFence {
			w.elect(w.members[next])
			return
		}
	}
}

// finish starts a switch, and waits for its end.
func (w *world) finish(ctx context.Context, want roster.Switch) roster.Switch {
	w.mu.Lock()
	leader := w.leader
	w.mu.Unlock()
	_, err := leader.runner.fleet.Store.Begin(ctx, want, leader.clock())
	for late := time.Now().Add(10 * time.Minute); err == nil && time.Now().Before(late); time.Sleep(resultTime / 2) {
		var sw *roster.Switch
		if sw, err = leader.runner.fleet.Store.Switch(); err == nil && sw.Ended() {
			return *sw
		}
	}
	w.locked(func() { w.failed("the switch %+v does not end: %w", want, errors.Join(err)) })
	return roster.Switch{}
}

// flush runs FLUSH PRIVILEGES, which even a read-only server writes to its binlog.
func (m *machine) flush() {
	one := m.next()
	m.executed, m.w.flushed = plus(m.executed, one), plus(m.w.flushed, one)
}

// StartedWith is true, because the model's servers never rotate.
func (l *line) StartedWith(context.Context, string) (bool, error) { return true, nil }

// FirstBeyond finds nothing, because the model's crashes leave the GTID state correct.
func (l *line) FirstBeyond(context.Context, binlog.Position, gtid.Set) (gtid.GTID, error) {
	return gtid.GTID{}, nil
}

// CopyTransactions writes a binlog file that has an event with a row if one of the transactions changes
// data.
func (l *line) CopyTransactions(_ context.Context, want gtid.Set, to io.Writer) error {
	l.to.w.mu.Lock()
	l.to.w.copiedOut = want
	file := []byte(binlog.Magic)
	for _, text := range l.to.logged {
		file = append(file, queryEvent(text)...)
	}
	if !l.to.w.flushed.ContainsSet(want) {
		row := binlog.Header{Type: binlog.TypeWriteRows, Length: binlog.HeaderSize}
		event := make([]byte, binlog.HeaderSize)
		row.Put(event)
		file = append(file, event...)
	}
	l.to.w.mu.Unlock() // the reader may take its time
	_, err := to.Write(file)
	return err
}
