package cluster

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/test/kit/bubble"
)

// TestFullDiskForDays: the leader keeps sending heartbeats to a node whose disk is full. The
// answers wait for the disk, and must not pile up.
func TestFullDiskForDays(t *testing.T) { bubble.Test(t, testFullDiskForDays) }

func testFullDiskForDays(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 100))
	g.converge(1)
	leader := g.leader()
	full := g.others(leader)[0]
	full.known()
	last := full.lastEntry()
	full.fs.SetLimit(0)
	for i := range 20 {
		g.propose(numbered(1+i, 5000))
	}
	g.await("there is something that finds no room", func() bool { return full.lastEntry() > last })
	const asked = 2000
	for range asked {
		full.node.onRaft(func(raw *raft.RawNode) {
			_ = raw.Step(
				&pb.Message{
					Type: pb.MsgApp.Enum(),
					From: new(leader.node.id),
					To:   new(full.node.id),
					Term: new(raw.BasicStatus().GetTerm()),
				},
			)
		})
	}
	g.await("few answers wait", func() bool { return full.node.appends.len() < asked/4 })
	full.fs.SetLimit(-1)
	g.converge(21)
}
