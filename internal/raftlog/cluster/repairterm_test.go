package cluster

import (
	"testing"

	"kingbus/internal/raftlog/segment"
	"kingbus/test/kit/bubble"
)

// TestRepairBeyondApplied: a node that is catching up has a damaged entry. The only other remaining
// node has this entry on disk, but does not know that it is committed. It cannot know that before
// the first node takes part again.
func TestRepairBeyondApplied(t *testing.T) { bubble.Test(t, testRepairBeyondApplied) }

func testRepairBeyondApplied(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 5 {
		g.propose(numbered(i, 100))
	}
	g.converge(5)
	leader := g.leader()
	peer := g.others(leader)[0]
	last := peer.node.segments.LastIndex()
	g.await("it has noted what it has applied", func() bool { return peer.node.applied.Load() == last })
	peer.pauseRaft()
	peer.node.applied.Store(last - 2) // as after a start
	m, _ := leader.node.group().ByID(peer.node.id)
	if e, err := leader.node.fetchEntry(t.Context(), m, last); err != nil || e.Index != last {
		t.Errorf("entry %d: %v", e.Index, err)
	}
}

// TestRepairOfPurged: an entry is purged on all nodes before it could be repaired. No reader waits
// for it any more.
func TestRepairOfPurged(t *testing.T) { bubble.Test(t, testRepairOfPurged) }

func testRepairOfPurged(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	n := 0
	g.await("the first entries are purged", func() bool {
		for range 10 {
			g.propose(numbered(n, 5000))
			n++
		}
		purged := true
		for _, m := range g.nodes {
			last := m.node.applied.Load()
			m.node.Release(last, last)
			purged = purged && m.node.segments.FirstIndex() > 5
		}
		return purged
	})
	m := g.leader()
	if !m.node.Damaged(&segment.CorruptError{Index: 5, At: segment.Location{Segment: 2, Offset: 20_000}}) {
		t.Fatal("it is not to be repaired")
	}
	g.await("nothing is to be repaired", func() bool { return m.node.Status().Damaged == 0 })
}
