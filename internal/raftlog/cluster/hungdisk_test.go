package cluster

import (
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// backdate makes the present work, if there is any, so old that it counts as hanging.
func (p *pulse) backdate() {
	if since := p.since.Load(); since != 0 {
		p.since.CompareAndSwap(since, time.Now().Add(-5*election).UnixNano())
	}
}

// TestLeaderWithHungDisk: a leader whose disk hangs acknowledges nothing to the source, although a
// quorum of other nodes has everything. It must transfer leadership to a node that can acknowledge.
func TestLeaderWithHungDisk(t *testing.T) { bubble.Test(t, testLeaderWithHungDisk) }

func testLeaderWithHungDisk(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	disks := g.gateDisks()
	g.start()
	g.propose(numbered(0, 100))
	g.converge(1)
	leader := g.leader()
	gate := make(chan struct{})
	defer close(gate)
	disks.set(leader, gate)
	if err := leader.node.Propose(t.Context(), numbered(1, 100)); err != nil {
		t.Fatal(err)
	}
	others := g.others(leader)
	g.await("the others have committed it", func() bool {
		a := others[0].machine.count()
		b := others[1].machine.count()
		return a == 2 && b == 2
	})
	g.await("another node leads", func() bool {
		leader.node.appending.backdate()
		return others[0].node.Leading() != nil || others[1].node.Leading() != nil
	})
}

// TestElectedWithHungDisk: if a node's disk hangs right after its election, it has applied nothing
// of its own term. Even so, it must transfer leadership.
func TestElectedWithHungDisk(t *testing.T) { bubble.Test(t, testElectedWithHungDisk) }

func testElectedWithHungDisk(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	machines := map[string]*gated{}
	for _, m := range g.nodes {
		m.change = func(c *Config) { machines[m.name] = newGated(t, c, 0) }
	}
	g.start()
	g.propose(numbered(0, 100))
	g.converge(1)
	old := g.leader()
	hung := g.others(old)[0]
	machines[hung.name].still.Store(true)
	old.node.call(func() { old.node.raw.TransferLeader(hung.node.id) })
	g.await("it is elected", func() bool { return old.node.Leader() == hung.node.id })
	g.await("another node leads", func() bool {
		hung.node.applying.backdate()
		return old.node.Leading() != nil || g.others(old)[1].node.Leading() != nil
	})
}
