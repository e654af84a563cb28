package cluster

import (
	"context"
	"testing"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// TestCatchUpAlone: the only voter starts with a commit index that was persisted late. Until it has
// committed an entry of its new term, it lacks entries that it has acknowledged.
func TestCatchUpAlone(t *testing.T) { bubble.Test(t, testCatchUpAlone) }

func testCatchUpAlone(t *testing.T) {
	g := newGroup(t, "n1")
	disks := g.gateDisks()
	m := g.start().leader()
	for i := range 10 {
		g.propose(numbered(i, 100))
	}
	g.converge(10)
	m.crash(1)
	gate := make(chan struct{})
	disks.set(m, gate)
	m.start()
	g.await("it is elected", func() bool { return m.node.Leader() == m.node.id })
	ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
	defer cancel()
	err := m.node.CatchUp(ctx)
	if n := m.machine.count(); err == nil && n != 10 {
		t.Errorf("it has caught up with %d of 10 entries", n)
	}
	close(gate)
	ctx, cancel = context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	err = m.node.CatchUp(ctx)
	if n := m.machine.count(); err != nil || n != 10 {
		t.Errorf("with a disk that works, it has %d of 10 entries: %v", n, err)
	}
}

// TestCatchUpLearner: a learner asks the only voter, which has started with a commit index that was
// persisted late.
func TestCatchUpLearner(t *testing.T) { bubble.Test(t, testCatchUpLearner) }

func testCatchUpLearner(t *testing.T) {
	g := newGroup(t, "n1")
	disks := g.gateDisks()
	m := g.start().leader()
	learner := g.add("n2")
	for i := range 10 {
		g.propose(numbered(i, 100))
	}
	g.converge(10)
	acknowledged := m.lastEntry()
	m.crash(1)
	gate := make(chan struct{})
	defer close(gate)
	disks.set(m, gate)
	m.start()
	g.await("it is elected", func() bool { return m.node.Leader() == m.node.id })
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	index, err := learner.node.readIndex(ctx)
	if err != nil || index < acknowledged {
		t.Errorf("the read index is %d, but entry %d was acknowledged: %v", index, acknowledged, err)
	}
}
