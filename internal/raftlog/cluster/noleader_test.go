package cluster

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// TestDamagedWithoutLeader: one of two nodes finds damage in its newest segment. There can be no leader
// without that node, but the other one has the entries.
func TestDamagedWithoutLeader(t *testing.T) { bubble.Test(t, testDamagedWithoutLeader) }

func testDamagedWithoutLeader(t *testing.T) {
	g := newGroup(t, "n1", "n2").start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	m := g.others(g.leader())[0]
	m.known()
	all := m.node.segments.Segments()
	m.close()
	m.flip(all[len(all)-1].First, 4096+5200)
	m.start()
	g.propose(numbered(60, 10))
	g.converge(61)
	m.close()
	m.start()
	g.propose(numbered(61, 10))
	g.converge(62)
}
