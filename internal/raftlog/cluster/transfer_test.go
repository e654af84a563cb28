package cluster

import (
	"context"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// slowApply is a state machine whose Apply takes time. A slow disk would sleep with the mutex of the
// hard state, and virtual time stands still while a goroutine waits for a mutex.
type slowApply struct{ StateMachine }

func (m slowApply) Apply(entries []Entry) error {
	time.Sleep(announceAfter)
	return m.StateMachine.Apply(entries)
}

// TestTransferToNewVoter: a node ignores a transfer while it applies a membership change. The transfer
// must not wait for an election timeout then, because the leader accepts nothing meanwhile.
func TestTransferToNewVoter(t *testing.T) {
	for gap := time.Duration(0); gap <= 2*announceAfter; gap += 4 * time.Millisecond {
		bubble.Run(t, gap.String(), func(t *testing.T) { testTransferToNewVoter(t, gap) })
	}
}

func testTransferToNewVoter(t *testing.T, gap time.Duration) {
	const election = 10 * time.Second
	g := newGroup(t, "n1")
	one, two := g.nodes["n1"], g.member("n2")
	for _, m := range []*member{one, two} {
		m.change = func(c *Config) {
			c.Heartbeat, c.Election, c.Patience = election/4, election, 0
			if m == two {
				c.Machine, c.Locked = slowApply{c.Machine}, func() bool { return true }
			}
		}
		m.start()
	}
	if err := g.leader().node.Add(t.Context(), two.name, two.address); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "a voter", func() error { return one.node.Promote(t.Context(), two.name) })
	time.Sleep(gap)
	ctx, cancel := context.WithTimeout(t.Context(), election/2)
	defer cancel()
	if err := one.node.Transfer(ctx, two.name); err != nil {
		t.Fatal(err)
	}
	if got := g.leader(); got != two {
		t.Errorf("%s leads", got.name)
	}
}
