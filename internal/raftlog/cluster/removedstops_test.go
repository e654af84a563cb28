package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// TestRemovedStopsTooEarly: a removed node must run until its removal is settled. Here, a learner
// applies the removal before the leader does, and the leader loses power. After its restart, the
// leader still counts the removed node as a voter, and needs its vote.
func TestRemovedStopsTooEarly(t *testing.T) { bubble.Test(t, testRemovedStopsTooEarly) }

func testRemovedStopsTooEarly(t *testing.T) {
	g := newGroup(t, "n1", "n2")
	machines := map[string]*gated{}
	for _, m := range g.nodes {
		m.change = func(c *Config) { machines[m.name] = newGated(t, c, 0) }
	}
	g.start()
	leader := g.leader()
	removed := g.others(leader)[0]
	learner := g.add("n3")
	g.propose(numbered(0, 100))
	g.converge(1)
	g.await("the commit index is persisted, which happens once a second", func() bool {
		written, _ := leader.node.hard.committed()
		return written == leader.node.applied.Load()
	})
	machines[leader.name].still.Store(true) // this node applies nothing from now on
	g.propose(numbered(1, 100))
	g.await("its state machine blocks at this entry", machines[leader.name].held.Load)
	ctx, cancel := context.WithCancel(t.Context())
	answered := make(chan error, 1)
	go func() { answered <- leader.node.Remove(ctx, removed.name) }()
	g.await("the learner has applied the removal", func() bool { return len(learner.node.group().Removed) == 1 })
	select {
	case <-removed.node.Failed():
	case <-time.After(300 * time.Millisecond): // it runs on, as it should
	}
	fs := leader.fs.Crash(1)
	cancel()
	err := <-answered
	machines[leader.name].open()
	if err == nil {
		t.Fatal("the removal was reported as done")
	}
	leader.node.stop()
	leader.close()
	leader.fs, leader.change = fs, nil
	leader.start()
	if errors.Is(removed.node.Err(), ErrRemoved) {
		removed.close()
		removed.change = nil
		removed.start() // as a supervisor would do
	}
	g.await("the node is elected again", func() bool {
		leader.campaign(removed)
		time.Sleep(shortTimeout)
		return leader.node.Leading() != nil
	})
}
