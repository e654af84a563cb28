package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// known waits until the next start of a node will know that all its applied entries are committed.
func (m *member) known() {
	m.g.t.Helper()
	m.g.await("the commit index of "+m.name+" is persisted", func() bool {
		committed, _ := m.node.hard.committed()
		return committed == m.node.applied.Load()
	})
}

// flip damages an entry of a stopped node. offset is the offset of the entry in its segment.
func (m *member) flip(segment uint64, offset int64) {
	m.g.t.Helper()
	if !m.fs.Flip(filepath.Join("d/log", fmt.Sprintf("%020d.seg", segment)), (offset+60)*8) {
		m.g.t.Fatal("nothing to flip")
	}
}

// TestRemoveWhileDamaged: a node with a damaged log asks only a leader that has a majority without
// it. If a removal would make the leader need that node, it must be refused, because the cluster
// could never continue.
func TestRemoveWhileDamaged(t *testing.T) { bubble.Test(t, testRemoveWhileDamaged) }

func testRemoveWhileDamaged(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	leader := g.leader()
	lost, third := g.others(leader)[0], g.others(leader)[1]
	lost.known()
	left := lost.node.segments.Segments()[3].First - 1
	lost.crash(1)
	lost.loseTail()
	gate := make(chan struct{})
	lost.change = func(c *Config) { c.Machine = slowMachine{c.Machine.(*counter), left, gate} }
	lost.start()
	g.await("the leader hears of it", func() bool {
		r, up := leader.node.peers.reportOf(lost.node.id)
		return up && r.Installing != nil
	})
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	err := leader.node.Remove(ctx, third.name)
	if !errors.Is(err, ErrUnsafe) {
		t.Errorf("remove %s while the log of %s is corrupted: %v", third.name, lost.name, err)
		fs := lost.fs.Crash(2) // restart the damaged node, because no other node can help it now
		lost.node.stop()
		close(gate)
		lost.close()
		lost.fs, lost.change = fs, nil
		lost.start()
	} else {
		if err := leader.node.HandOver(t.Context()); err != nil || third.node.Leader() != third.node.id {
			t.Errorf("hand over while the log of %s is corrupted: %v", lost.name, err)
		}
		close(gate)
	}
	g.await("all take part", func() bool { return !lost.node.CatchingUp() })
	g.propose(numbered(60, 100))
	g.converge(61)
}

// TestTransferToNodeCatchingUp: a node that is catching up cannot lead yet. The leader must not drop
// proposals while it is asked to hand over to that node.
func TestTransferToNodeCatchingUp(t *testing.T) { bubble.Test(t, testTransferToNodeCatchingUp) }

func testTransferToNodeCatchingUp(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Patience = shortTimeout }
	}
	g.start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	leader := g.leader()
	lost := g.others(leader)[0]
	lost.known()
	left := lost.node.segments.Segments()[3].First - 1
	lost.crash(1)
	lost.loseTail()
	gate := make(chan struct{})
	lost.change = func(c *Config) { c.Machine = slowMachine{c.Machine.(*counter), left, gate} }
	lost.start()
	g.await("the leader hears of it", func() bool {
		r, up := leader.node.peers.reportOf(lost.node.id)
		return up && r.Installing != nil
	})
	refused := make(chan error, 1)
	go func() { refused <- leader.node.Transfer(t.Context(), lost.name) }()
	n := 60
	for done := false; !done; {
		if err := leader.node.Propose(t.Context(), numbered(n, 10)); err != nil {
			t.Errorf("propose: %v", err)
			break
		}
		n++
		select {
		case err := <-refused:
			done = true
			if !errors.Is(err, ErrBehind) {
				t.Errorf("transfer: %v", err)
			}
		case <-time.After(time.Millisecond):
		}
	}
	close(gate)
	g.converge(n)
	g.await("the node takes over after it has caught up", func() bool {
		return leader.node.Transfer(t.Context(), lost.name) == nil || lost.node.Leading() != nil
	})
}

// TestDamagedWithUncommittedEntries damages a log that ends with entries that were never committed.
// The node must take part in Raft again, although the others have fewer entries and no new ones are
// written.
func TestDamagedWithUncommittedEntries(t *testing.T) {
	bubble.Test(t, testDamagedWithUncommittedEntries)
}

func testDamagedWithUncommittedEntries(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 20 {
		g.propose(numbered(i, 1000))
	}
	g.converge(20)
	old := g.leader()
	old.known()
	common := old.node.segments.LastIndex()
	g.proposeAlone(old, 20, 1000)
	at, err := old.node.segments.Seek(common - 5)
	if err != nil {
		t.Fatal(err)
	}
	old.crash(1)
	old.flip(at.Segment, at.Offset)
	g.cut(old, false)
	old.start()
	g.await("it takes part", func() bool { return !old.node.CatchingUp() })
	g.converge(20)
}

// TestDamageBehindCommitIndex: a start finds damage in a sealed segment, in entries that the node
// does not know to be committed yet. It must fetch them from a peer, like entries that it knows to
// be committed.
func TestDamageBehindCommitIndex(t *testing.T) { bubble.Test(t, testDamageBehindCommitIndex) }

func testDamageBehindCommitIndex(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	m := g.others(g.leader())[0]
	n := 0
	for {
		m.known()
		for range 40 {
			g.propose(numbered(n, 5000))
			n++
		}
		g.converge(n)
		all := m.node.segments.Segments()
		sealed := all[len(all)-2]
		fs := m.fs.Crash(1)
		if committed, _ := m.node.hard.committed(); committed >= sealed.First {
			continue // it may have been persisted at this moment
		}
		m.node.stop()
		m.close()
		m.fs = fs
		m.flip(sealed.First, 5000)
		break
	}
	m.start()
	g.propose(numbered(n, 10))
	g.converge(n + 1)
}

// replaceGate is a state machine whose Replace waits for its gate.
type replaceGate struct {
	*counter
	reached, gate chan struct{}
}

func (m replaceGate) Replace(state []byte) error {
	close(m.reached)
	<-m.gate
	return m.counter.Replace(state)
}

// TestCrashWhileDamagedLogBeginsAnew: a node has lost the end of its log, but still has its
// checkpoints. The peers no longer have the entries that follow. The power fails after the node has
// reset its log, and before it has removed the old checkpoints.
func TestCrashWhileDamagedLogBeginsAnew(t *testing.T) {
	bubble.Test(t, testCrashWhileDamagedLogBeginsAnew)
}

func testCrashWhileDamagedLogBeginsAnew(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.SegmentBytes = 16 << 10 }
	}
	lost := g.nodes["n3"]
	lost.change = nil
	g.start()
	n := 0
	var ends []uint64 // number of checkpoints
	for len(lost.node.segments.Segments()) < 5 {
		g.propose(numbered(n, 5000))
		n++
		g.converge(n)
		g.await("the checkpoint is saved", func() bool {
			all := lost.node.segments.Segments()
			found, err := onDisk(lost.fs).Checkpoints()
			ends = found
			return err == nil && (len(all) == 1 || found[len(found)-1]+1 == all[len(all)-1].First)
		})
	}
	lost.known()
	lost.crash(1)
	lost.loseTail()
	from := ends[0] + 6 // in the first lost segment
	if len(ends) != 2 || from >= ends[1] {
		t.Fatalf("checkpoints %d", ends)
	}
	for range 2 { // the peers have newer checkpoints
		for range 6 {
			g.propose(numbered(n, 5000))
			n++
		}
		g.converge(n)
		g.others(lost)[0].known()
		g.others(lost)[1].known()
	}
	g.await("the peers have purged what follows", func() bool {
		for _, m := range g.others(lost) {
			last := m.node.applied.Load()
			m.node.Release(from, last)
			if m.node.segments.FirstIndex() <= ends[0]+1 {
				return false
			}
		}
		return true
	})
	machine := replaceGate{reached: make(chan struct{}), gate: make(chan struct{})}
	lost.change = func(c *Config) {
		machine.counter = c.Machine.(*counter)
		c.Machine = machine
	}
	lost.start()
	<-machine.reached
	first := lost.node.segments.FirstIndex()
	lost.node.saver.files <- struct{}{} // no checkpoint can be removed
	close(machine.gate)
	g.await("the log begins anew", func() bool { return lost.node.segments.FirstIndex() != first })
	fs := lost.fs.Crash(2)
	lost.node.stop()
	<-lost.node.saver.files
	lost.close()
	lost.fs, lost.change = fs, nil
	lost.start()
	g.await("it takes part", func() bool { return !lost.node.CatchingUp() })
	g.propose(numbered(n, 10))
	g.await("it has the new entry", func() bool { return lost.node.applied.Load() >= g.leader().node.applied.Load() })
}

// TestLeaderLostWhileCatchingUp: a node that is catching up must not report a leader if there is
// none.
func TestLeaderLostWhileCatchingUp(t *testing.T) { bubble.Test(t, testLeaderLostWhileCatchingUp) }

func testLeaderLostWhileCatchingUp(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient().start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	others := g.others(g.leader())
	lost := others[0]
	lost.known()
	left := lost.node.segments.Segments()[3].First - 1
	lost.crash(1)
	lost.loseTail()
	gate := make(chan struct{})
	lost.change = func(c *Config) { c.Machine = slowMachine{c.Machine.(*counter), left, gate} }
	lost.start()
	g.await("it knows who leads", func() bool { return lost.node.Leader() != 0 })
	for _, m := range g.others(lost) {
		m.close()
	}
	g.await("it knows that nobody leads", func() bool { return lost.node.Leader() == 0 })
	close(gate)
	for _, m := range g.others(lost) {
		m.start()
	}
	g.propose(numbered(60, 10))
	g.converge(61)
}

// TestDamagedSealedUncommitted damages entries in a sealed segment that were never committed. So no
// peer has them. A start does not read sealed segments at first, but Raft needs these entries.
func TestDamagedSealedUncommitted(t *testing.T) {
	for name, others := range map[string]int{"the peers have other entries": 60, "the peers have none": 0} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newGroup(t, "n1", "n2", "n3").start()
			for i := range 20 {
				g.propose(numbered(i, 1000))
			}
			g.converge(20)
			old := g.leader()
			old.known()
			common := old.node.segments.LastIndex()
			g.proposeAlone(old, 50, 5000)
			at, err := old.node.segments.Seek(common + 20)
			if all := old.node.segments.Segments(); err != nil || at.Segment == all[len(all)-1].First {
				t.Fatalf("the entry is not in a sealed segment: %+v, %v", all, err)
			}
			old.crash(1)
			old.flip(at.Segment, at.Offset)
			for i := range others {
				g.propose(numbered(20+i, 1000))
			}
			g.cut(old, false)
			old.start()
			g.await("it takes part", func() bool { return !old.node.CatchingUp() })
			g.propose(numbered(20+others, 10))
			g.converge(21 + others)
		})
	}
}
