package cluster

import (
	"errors"
	"syscall"
	"testing"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// withoutTimeouts starts three nodes whose election timeouts never expire, and commits one entry.
func withoutTimeouts(t *testing.T) *group {
	t.Helper()
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Election = 100 * wait.Limit() }
	}
	g.start().elect(g.nodes["n1"]) // the founder itself tries only once
	g.propose(numbered(0, 100))
	g.converge(1)
	return g
}

// TestLeaderKilled: if the process of the leader ends, the others do not wait for an election timeout.
func TestLeaderKilled(t *testing.T) { bubble.Test(t, testLeaderKilled) }

func testLeaderKilled(t *testing.T) {
	g := withoutTimeouts(t)
	old := g.leader()
	old.crash(1)
	g.propose(numbered(1, 100))
	g.converge(2)
	old.start()
	g.propose(numbered(2, 100))
	g.converge(3)
}

// TestReadsDeadLeader: the leader's process has ended, but a follower still reads what it has sent. Each
// message makes Raft know that leader again, so the follower must not forget it before the end.
func TestReadsDeadLeader(t *testing.T) { bubble.Test(t, testReadsDeadLeader) }

func testReadsDeadLeader(t *testing.T) {
	g := withoutTimeouts(t)
	old := g.leader()
	id, slow := old.node.id, g.others(old)[0].node
	if err := slow.intake.reserve(t.Context(), intakeBytes); err != nil {
		t.Fatal(err)
	}
	g.propose(numbered(1, 100))
	g.await("the follower waits for room", slow.intake.room.Waited)
	old.crash(1)
	g.await("the follower cannot reach the leader", func() bool {
		slow.peers.mu.Lock()
		defer slow.peers.mu.Unlock()
		return slow.peers.reporting[id] == nil && errors.Is(slow.peers.senders[id].failure(), syscall.ECONNREFUSED)
	})
	if slow.peers.seemsDead(id) {
		t.Error("the follower forgets the leader too early")
	}
	slow.intake.release(intakeBytes)
	g.leader()
}
