package cluster

import (
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"kingbus/test/kit/bubble"
)

// TestCandidateWithHungDisk: a node may ask for votes only after its new term is on disk. Otherwise
// the votes of the others could make it the leader. After a power loss, it could lead the same term
// again, with other entries.
func TestCandidateWithHungDisk(t *testing.T) { bubble.Test(t, testCandidateWithHungDisk) }

func testCandidateWithHungDisk(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 100))
	g.converge(1)
	leader := g.leader()
	candidate := g.others(leader)[0]
	term := candidate.node.Status().Term
	busy := candidate.node.writer.busy
	busy <- struct{}{} // the disk does not answer
	unlock := sync.OnceFunc(func() { <-busy })
	defer unlock()
	leader.node.call(func() { leader.node.raw.TransferLeader(candidate.node.id) }) // both others will vote for it
	for late := time.Now().Add(500 * time.Millisecond); time.Now().Before(late); time.Sleep(time.Millisecond) {
		for _, m := range g.nodes {
			if m.node.Leader() == candidate.node.id {
				t.Fatalf("%s leads, but its disk has only term %d", candidate.name, term)
			}
		}
	}
	var asks uint64
	candidate.node.onRaft(func(raw *raft.RawNode) { asks = raw.BasicStatus().GetTerm() })
	if asks <= term {
		t.Fatalf("%s has not become a candidate: its term is still %d", candidate.name, asks)
	}
	unlock()
	g.leader()
}
