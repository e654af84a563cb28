package cluster

import (
	"errors"
	"testing"
	"time"
)

// TestPromotedAndLost: once the operator is told that there are three voters, any two of them must
// be able to continue, even if the leader dies at that moment.
func TestPromotedAndLost(t *testing.T) {
	t.Parallel()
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
		err := ErrBehind
		for errors.Is(err, ErrBehind) { // Raft may not have heard from the node recently
			err = leader.node.Promote(t.Context(), "n3")
		}
		answered <- err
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
	late := time.Now().Add(patience)
	for ; second.node.Leading() == nil && third.node.Leading() == nil; time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatalf(
				"two of three voters are running, but none is elected: %s knows %d voters; %s considers itself a "+
					"voter: %v",
				second.name,
				len(second.node.group().Voters),
				third.name,
				third.node.Status().Voter,
			)
		}
	}
}
