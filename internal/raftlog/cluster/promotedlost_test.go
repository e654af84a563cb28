package cluster

import (
	"errors"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// TestPromotedAndLost: once the operator is told that there are three voters, any two of them must
// be able to continue, even if the leader dies at that moment.
func TestPromotedAndLost(t *testing.T) { bubble.Test(t, testPromotedAndLost) }

func testPromotedAndLost(t *testing.T) {
	g := newGroup(t, "n1", "n2")
	disks := g.gateDisks()
	g.start()
	leader := g.leader()
	second := g.others(leader)[0]
	third := g.add("n3")
	g.propose(numbered(0, 100))
	g.converge(1)
	g.await("it has caught up",
		func() bool { return third.node.segments.LastIndex() == leader.node.segments.LastIndex() })
	gate := make(chan struct{})
	disks.set(second, gate) // the disk of the new voter blocks
	before := leader.lastEntry()
	answered := make(chan error, 1)
	go func() {
		answered <- wait.Until(t.Context(), func() error {
			err := leader.node.Promote(t.Context(), "n3")
			if errors.Is(err, ErrBehind) { // Raft may not have heard from the node recently
				return err
			}
			return wait.Abort(err)
		})
	}()
	g.await("the change is on its way to the disk",
		func() bool { return second.lastEntry() > before && third.lastEntry() > before })
	// From now on, no message of the leader arrives, because it is about to die.
	g.net.set(leader.name, second.name, true)
	g.net.set(leader.name, third.name, true)
	disks.set(second, nil)
	close(gate)
	select {
	case err := <-answered:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(time.Second):
		return // the operator got no confirmation and waits, so all nodes must stay
	}
	leader.crash(1) // the leader is lost for good
	g.await("one of the other two voters is elected",
		func() bool { return second.node.Leading() != nil || third.node.Leading() != nil })
}
