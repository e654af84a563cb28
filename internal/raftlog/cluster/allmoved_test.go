package cluster

import (
	"testing"
	"time"

	"kingbus/internal/raftlog/peer"
	"kingbus/test/kit/bubble"
)

// TestAllMoved: two of three nodes have new addresses after a restart. They can connect to the
// third node, which learns the new addresses from them.
func TestAllMoved(t *testing.T) { bubble.Test(t, testAllMoved) }

func testAllMoved(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient().start()
	g.propose(numbered(0, 10))
	g.converge(1)
	for _, name := range []string{"n2", "n3"} {
		old := g.nodes[name]
		old.close()
		now := g.member(name) // at a new address
		now.fs = old.fs
	}
	g.await("n1 alone does not lead", func() bool { return g.nodes["n1"].node.Leading() == nil })
	for _, name := range []string{"n2", "n3"} {
		g.nodes[name].start()
	}
	began := time.Now()
	g.leader()
	if took := time.Since(began); took > 15*time.Second {
		t.Errorf("all three nodes run, but one is elected only after %s", took)
	}
}

// TestTwoMovedFindEachOther: two of three nodes have moved, and know only each other's old address.
// The third node tells both of them the other's new address, whichever node leads.
func TestTwoMovedFindEachOther(t *testing.T) { bubble.Test(t, testTwoMovedFindEachOther) }

func testTwoMovedFindEachOther(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 10))
	g.converge(1)
	for _, name := range []string{"n2", "n3"} {
		old := g.nodes[name]
		old.close()
		now := g.member(name) // at a new address
		now.fs = old.fs
	}
	two, three := g.nodes["n2"].start(), g.nodes["n3"].start()
	for _, m := range []*member{two, three} {
		g.await(m.name+" reaches the other one", func() bool {
			other := two
			if m == two {
				other = three
			}
			_, broken := m.node.peers.linkTo(other.node.id)
			_, heard := m.node.peers.reportOf(other.node.id)
			return heard && broken == nil
		})
	}
}

// TestLateHello: a member moves, and the hello of its previous process arrives after that of the
// new one. The other nodes must not keep the old address.
func TestLateHello(t *testing.T) { bubble.Test(t, testLateHello) }

func testLateHello(t *testing.T) {
	g := newGroup(t, "n1", "n2").start()
	m := g.leader()
	moved := g.others(m)[0]
	peers, member := m.node.peers, Member{ID: moved.node.id}
	g.await("it is connected", func() bool { _, heard := peers.reportOf(member.ID); return heard })
	peers.noteAddress(peer.Hello{From: member.ID, Address: "127.0.0.1:1"})
	g.await("the present address counts", func() bool { return peers.addresses(member)[0] == moved.address })
}

// TestLateReport: a member moves, and the last report of its previous process arrives after the
// first one of the new process. The leader must not write the old address to the log again.
// Otherwise, if the leader died then, the others could not find the member.
func TestLateReport(t *testing.T) {
	p := &peers{
		n: &Node{}, senders: map[uint64]*sender{3: {}}, reports: map[uint64]receivedReport{},
		announced: map[uint64]string{}, reporting: map[uint64]*peer.Conn{},
	}
	before, after := new(peer.Conn), new(peer.Conn)
	p.begin(p.reporting, 3, before)
	p.takeReport(3, before, report{Address: "a:1"})
	end := p.begin(p.reporting, 3, after)
	p.takeReport(3, after, report{Address: "a:2"})
	p.takeReport(3, before, report{Address: "a:1"})
	if r, _ := p.reportOf(3); r.Address != "a:2" || p.announced[3] != "a:2" {
		t.Errorf("the old address counts: report %q, announced %q", r.Address, p.announced[3])
	}
	end() // the hello of the previous process may also arrive later than that of the new one
	p.takeReport(3, before, report{Address: "a:3"})
	if r, _ := p.reportOf(3); r.Address != "a:3" {
		t.Errorf("a connection that is left does not count: %q", r.Address)
	}
}
