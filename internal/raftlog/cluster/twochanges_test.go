package cluster

import (
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// TestTwoChangesAndCrash promotes two nodes, one right after the other. An old voter has both
// changes in its log. It loses power before it has persisted that the first change is committed.
// After its restart, it must not use the three old voters: two of the old three and three of the
// new five have no node in common, so two leaders could be elected.
func TestTwoChangesAndCrash(t *testing.T) { bubble.Test(t, testTwoChangesAndCrash) }

func testTwoChangesAndCrash(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	machines := map[string]*gated{}
	for _, m := range g.nodes {
		m.change = func(c *Config) { machines[m.name] = newGated(t, c, 0) }
	}
	g.start()
	leader := g.leader()
	lost, third := g.others(leader)[0], g.others(leader)[1]
	four, five := g.add("n4"), g.add("n5")
	g.propose(numbered(0, 100))
	g.converge(1)
	g.await("the commit index is persisted, which happens once a second", func() bool {
		written, _ := lost.node.hard.committed()
		return written == lost.node.applied.Load()
	})
	machines[lost.name].still.Store(true) // this node applies nothing from now on
	g.propose(numbered(1, 100))
	g.await("its state machine blocks at this entry", machines[lost.name].held.Load)
	g.promote("n4")
	g.promote("n5")
	last := leader.lastEntry()
	g.await("the old three have both changes on disk", func() bool {
		return lost.node.segments.LastIndex() >= last && third.node.segments.LastIndex() >= last
	})
	// Two of the old three are disconnected from the other three nodes, and one of the two loses
	// power.
	fs := lost.fs.Crash(1)
	g.cut(lost, true)
	g.cut(third, true)
	g.net.set(lost.name, third.name, false)
	g.net.set(third.name, lost.name, false)
	machines[lost.name].open()
	lost.node.stop()
	lost.close()
	lost.fs, lost.change = fs, nil
	lost.start()
	t.Logf("%s starts with %d voters", lost.name, len(lost.node.group().Voters))

	if err := leader.node.Propose(t.Context(), numbered(2, 100)); err != nil {
		t.Fatal(err)
	}
	g.await("a majority of the five has committed it", func() bool {
		for _, m := range []*member{leader, four, five} {
			if n := m.machine.count(); n != 3 {
				return false
			}
		}
		return true
	})
	for late := time.Now().Add(3 * time.Second); time.Now().Before(late); time.Sleep(shortTimeout) {
		if lost.node.Leading() == nil {
			lost.campaign(third)
			continue
		}
		index := lost.node.applied.Load()
		own, _ := lost.node.segments.Term(index)
		other, _ := leader.node.segments.Term(index)
		t.Fatalf("%s is a second leader, elected by %s: committed entry %d has term %d there, and term %d at %s",
			lost.name, third.name, index, own, other, leader.name)
	}
}
