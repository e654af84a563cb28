package cluster

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// TestRenewWithoutThird: while a node is catching up, the entries that it needs are purged, and the
// third node is lost for good. The two remaining nodes are a majority, and one of them has all
// entries. So the cluster must continue as soon as the other one has caught up.
func TestRenewWithoutThird(t *testing.T) { bubble.Test(t, testRenewWithoutThird) }

func testRenewWithoutThird(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 64<<10 }
	}
	g.start()
	n := 0
	propose := func(count int) {
		for range count {
			g.propose(numbered(n, 4000))
			n++
		}
	}
	propose(10)
	g.converge(10)
	leader := g.leader()
	behind, third := g.others(leader)[0], g.others(leader)[1]
	g.cut(behind, true)
	propose(100)
	g.await("the leader no longer keeps what it needs", func() bool {
		first, _ := leader.node.window.FirstIndex()
		return first > behind.node.segments.LastIndex()+1
	})
	behind.fs.SetLimit(0) // keep it from getting far
	g.cut(behind, false)
	g.await("it catches up", behind.node.CatchingUp)
	state := leader.node.applied.Load() // the node received this state or an older one
	propose(200)
	g.await("the others have it", func() bool { return third.machine.count() == n })
	g.await("the entries that the snapshot needs are purged", func() bool {
		for _, m := range []*member{leader, third} {
			last := m.node.applied.Load()
			m.node.Release(last, last)
		}
		propose(1)
		return leader.node.segments.FirstIndex() > state+1 && third.node.segments.FirstIndex() > state+1
	})
	third.close() // lost for good
	behind.fs.SetLimit(-1)
	g.await("it has caught up", func() bool { return !behind.node.CatchingUp() })
}
