package cluster

import (
	"slices"
	"sync"
	"testing"
	"time"

	"kingbus/internal/hook"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// observed records the calls of a node's observer.
type observed struct {
	mu        sync.Mutex
	entries   int
	bytes     int
	last      uint64
	elections []hook.Election
}

func (o *observed) AfterAppend(a hook.Appended) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.entries += a.Entries
	o.bytes += a.Bytes
	o.last = a.Last
}

func (o *observed) AfterElection(e hook.Election) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.elections = append(o.elections, e)
}

// TestHooks: every node reports what it has made durable, and the leader that it knows.
func TestHooks(t *testing.T) { bubble.Test(t, testHooks) }

func testHooks(t *testing.T) {
	g := newGroup(t, "a", "b", "c")
	seen := map[string]*observed{}
	for name, m := range g.nodes {
		o := &observed{}
		seen[name] = o
		m.change = func(c *Config) { c.Hooks = []hook.Raft{o} }
	}
	g.start()
	const payloads, size = 20, 1000
	for range payloads {
		g.propose(make([]byte, size))
	}
	for name, m := range g.nodes {
		o := seen[name]
		g.await("the log of "+name, func() bool {
			o.mu.Lock()
			defer o.mu.Unlock()
			return o.bytes >= payloads*size && o.last == m.node.Status().LastIndex
		})
		g.await("the election seen by "+name, func() bool {
			o.mu.Lock()
			defer o.mu.Unlock()
			n, leader := len(o.elections), g.leader()
			return n > 0 &&
				o.elections[n-1] == hook.Election{
					Term:   leader.node.Status().Term,
					Leader: leader.node.id,
					Self:   m == leader,
				}
		})
	}
	// Finished work is no longer in the queues, except for entries that peers may still need.
	g.await("the queues", func() bool {
		q := g.leader().node.Status().Queues
		return q.Proposals == 0 && q.ProposalBytes == 0 && q.Appends == 0 && q.Applies == 0 && q.Intake == 0 &&
			q.WindowBytes == 0 &&
			q.Window >= payloads
	})
}

// TestQueues: the status shows work that waits for a disk or for a peer.
func TestQueues(t *testing.T) { bubble.Test(t, testQueues) }

func testQueues(t *testing.T) {
	g := newGroup(t, "a", "b", "c")
	disks := g.gateDisks()
	g.start()
	g.propose(numbered(0, 10))
	g.converge(1)
	time.Sleep(shortTimeout) // all messages are answered
	leader := g.leader().node
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	defer open()
	for _, m := range g.nodes {
		disks.set(m, gate)
	}
	const payloads, size = 5, 1000
	for range payloads {
		if err := leader.Propose(t.Context(), make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	wait.For(t, "messages without a response", func() error {
		members := leader.Members()
		idle := func(m MemberStatus) bool { return !m.Self && m.Inflight == 0 }
		return wait.That(len(members) == 3 && !slices.ContainsFunc(members, idle), "the members are %+v", members)
	})
	if q := leader.Status().Queues; q.Proposals != payloads || q.ProposalBytes != payloads*size {
		t.Errorf("what is in flight: %+v", q)
	}
	open()
	g.await("what was stuck", func() bool { return leader.Status().Queues.Proposals == 0 })
}
