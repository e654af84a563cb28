package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
)

// gated is a state machine that can be made to block, like a disk that hangs.
type gated struct {
	*counter
	still atomic.Bool
	held  atomic.Bool // it blocks
	least int         // enough entries at once to make it block
	gate  chan struct{}
	open  func() // ends the block for good; the end of the test does that, too
}

// newGated replaces the state machine of c. Like the real one, it tells the node when it would block.
// Otherwise it could stop the goroutine that receives the leader's messages.
func newGated(t testing.TB, c *Config, least int) *gated {
	g := &gated{counter: c.Machine.(*counter), least: least, gate: make(chan struct{})}
	c.Machine, c.Locked = g, g.still.Load
	g.open = sync.OnceFunc(func() { close(g.gate) })
	t.Cleanup(g.open)
	return g
}

func (g *gated) Apply(entries []Entry) error {
	if len(entries) >= g.least && g.still.Load() {
		g.held.Store(true)
		<-g.gate
	}
	return g.counter.Apply(entries)
}

// cut disconnects a member from all others, or connects it again.
func (g *group) cut(m *member, off bool) {
	// A leader must not hear from the next one, which the others may elect at once.
	for _, other := range g.nodes {
		if other != m {
			g.net.set(other.name, m.name, off)
		}
	}
	for _, other := range g.nodes {
		if other != m {
			g.net.set(m.name, other.name, off)
		}
	}
}

// proposeAlone cuts a leader off, and gives it entries that no other node gets. It stops the leader's
// clock, because a leader without a majority would soon refuse them. The others elect another
// leader. The caller must crash the node.
func (g *group) proposeAlone(leader *member, count, size int) {
	g.t.Helper()
	n := leader.node
	last := n.segments.LastIndex() + uint64(count)
	n.onRaft(func(*raft.RawNode) { n.clock.Stop() })
	g.cut(leader, true)
	for i := range count {
		if err := n.Propose(g.t.Context(), numbered(200+i, size)); err != nil {
			g.t.Fatal(err)
		}
	}
	g.await("they are on its disk", func() bool { return n.segments.LastIndex() >= last })
	g.elect(g.others(leader)...)
}

// lastEntry returns the last entry that Raft has, on disk or not.
func (m *member) lastEntry() (last uint64) {
	m.node.call(func() { last = m.node.last })
	return last
}

// checkMembers returns an error if Raft uses other members than the applied entries define, which
// would be a bug in kingbus. It first waits until all committed entries are applied.
func (n *Node) checkMembers() error {
	return n.inApplier(func(a *applier) error {
		var wrong error
		n.onRaft(func(raw *raft.RawNode) {
			conf, want := raw.Status().Config, a.group
			voters, learners := slices.Sorted(maps.Keys(conf.Voters.IDs())), slices.Sorted(maps.Keys(conf.Learners))
			if !slices.Equal(voters, slices.Sorted(slices.Values(want.Voters))) ||
				!slices.Equal(learners, slices.Sorted(slices.Values(want.Learners))) {
				wrong = fmt.Errorf(
					"the voters in Raft are %x and the learners %x; after entry %d they should be %x and %x",
					voters, learners, a.last.index, want.Voters, want.Learners)
			}
		})
		return wrong
	})
}

// TestChangeBehindSnapshot: a node finds out that it lacks entries while membership changes wait to
// be applied. After it has caught up, Raft must use the members of the log.
func TestChangeBehindSnapshot(t *testing.T) { bubble.Test(t, testChangeBehindSnapshot) }

func testChangeBehindSnapshot(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	machines := map[string]*gated{}
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			machines[m.name] = newGated(t, c, 0)
			c.Window = 10
		}
	}
	g.start()
	for i := range 20 {
		g.propose(numbered(i, 100))
	}
	g.converge(20)
	leader := g.leader()
	far, third := g.others(leader)[0], g.others(leader)[1]
	for _, name := range []string{"n4", "n5"} {
		g.member(name).change = func(c *Config) { c.Window = 10 }
		g.nodes[name].start()
	}
	g.await("it gets its entries from Raft", func() bool { return !far.node.CatchingUp() })
	machines[far.name].still.Store(true)
	g.propose(numbered(20, 100))
	g.await("its state machine blocks at this entry", machines[far.name].held.Load)
	for _, name := range []string{"n4", "n5"} {
		g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, name, g.nodes[name].address) })
	}
	last := leader.lastEntry()
	g.await("it has both changes, and knows that they are committed", func() (has bool) {
		far.node.call(func() { has = far.node.raw.BasicStatus().GetCommit() >= last })
		return has && far.node.applies.len() > 0
	})
	g.cut(far, true)
	g.promote("n4")
	g.promote("n5")
	for i := range 100 {
		g.propose(numbered(21+i, 100))
	}
	g.await("the others go on", func() bool { return third.machine.count() == 121 })
	g.cut(far, false)
	g.await("it catches up", far.node.CatchingUp)
	machines[far.name].still.Store(false)
	machines[far.name].open()
	g.await("it has what it lacked",
		func() bool { return far.machine.count() == 121 && !far.node.CatchingUp() })
	if voters := far.node.group().Voters; len(voters) != 5 {
		t.Errorf("the group has the voters %d, not", voters)
	}
	if err := far.node.checkMembers(); err != nil {
		t.Error(err)
	}
	far.node.call(func() {
		far.node.raw.ApplyConfChange(
			&pb.ConfChangeV2{
				Changes: []*pb.ConfChangeSingle{{Type: pb.ConfChangeAddLearnerNode.Enum(), NodeId: new(far.node.id)}},
			},
		)
	})
	if far.node.checkMembers() == nil {
		t.Error("Raft uses one voter less than the log has, and checkMembers does not notice")
	}
}

// TestVoteNotWritten: a vote that cannot be written must not be sent. This includes a disk that
// reports ENOSPC when existing data is overwritten.
func TestVoteNotWritten(t *testing.T) {
	for op, name := range map[memfs.Op]string{memfs.OpSync: "sync", memfs.OpWrite: "write"} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newGroup(t, "n1", "n2", "n3").start()
			g.propose(numbered(0, 1000))
			g.converge(1)
			leader := g.leader()
			full, third := g.others(leader)[0], g.others(leader)[1]
			g.await("there is nothing more to write", func() bool {
				written, _ := full.node.hard.committed()
				return written == full.node.segments.LastIndex()
			})
			full.fs.Fail(op, 1, syscall.ENOSPC) // first, because the election begins as soon as the leader is gone
			leader.close()
			g.await("it stops", func() bool {
				third.node.call(func() {
					_ = third.node.raw.ForgetLeader()
					_ = third.node.raw.Campaign()
				})
				return full.node.Err() != nil
			})
			if third.node.Leading() != nil {
				t.Error("the other node was elected with a vote that was not written")
			}
			full.fs.ClearFaults()
		})
	}
}

// TestNoSpaceAtSync: after a failed sync the node must stop, even if the error is ENOSPC.
func TestNoSpaceAtSync(t *testing.T) { bubble.Test(t, testNoSpaceAtSync) }

func testNoSpaceAtSync(t *testing.T) {
	fs := memfs.New(1)
	log, full := told("disk is full")
	n, err := Open(
		Config{
			FS:           fs,
			Dir:          "d",
			Machine:      &counter{},
			Log:          log,
			SegmentBytes: 1 << 20,
			Peering:      Peering{Heartbeat: time.Millisecond},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close() }()
	if _, err := n.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	for written, grown := n.hard.committed(); written < n.applied.Load(); written, grown = n.hard.committed() {
		<-grown // no other file is being synced
	}
	fs.Fail(memfs.OpSync, 1, syscall.ENOSPC)
	if err := n.Propose(t.Context(), make([]byte, 100<<10)); err != nil {
		t.Fatal(err)
	}
	select {
	case <-full:
		t.Error("it waits for room")
	case <-n.Failed():
	}
}

// TestStopsWhileApplying: a node stops between a membership change and later entries of the same
// batch. It must not take a checkpoint that contains the later entries but lacks the change.
func TestStopsWhileApplying(t *testing.T) { bubble.Test(t, testStopsWhileApplying) }

func testStopsWhileApplying(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	machines := map[string]*gated{}
	for _, m := range g.nodes {
		m.change = func(c *Config) { machines[m.name] = newGated(t, c, 5) }
	}
	g.start()
	g.propose(numbered(0, 100))
	g.converge(1)
	leader := g.leader()
	far, third := g.others(leader)[0], g.others(leader)[1]
	resume := far.pauseRaft() // everything that arrives now is applied in one batch
	for i := range 20 {
		g.propose(numbered(1+i, 5000))
	}
	g.member("n4").start()
	g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, "n4", g.nodes["n4"].address) })
	for i := range 40 {
		g.propose(numbered(21+i, 5000))
	}
	g.await("the others have it", func() bool { return third.machine.count() == 61 })
	last := leader.lastEntry()
	machines[far.name].still.Store(true)
	resume()
	g.await("everything is on far's disk, and not yet applied", func() bool {
		far.node.hard.mu.Lock()
		defer far.node.hard.mu.Unlock()
		return far.node.segments.LastIndex() >= last && far.node.hard.commit >= last
	})
	far.node.stop()
	<-far.node.loopEnded
	machines[far.name].still.Store(false)
	machines[far.name].open()
	far.close()
	far.start()
	g.converge(61)
	if has, want := len(far.node.group().Members), len(leader.node.group().Members); has != want {
		t.Errorf("%s knows of %d members, the leader of %d", far.name, has, want)
	}
}

// TestInstallKeepsWhatAgrees: while a node fetches missing entries, the entries that it may have
// acknowledged must stay on its disk. This also holds if the end of its log differs from the
// peer's, and the node does not know which of its entries are committed.
func TestInstallKeepsWhatAgrees(t *testing.T) { bubble.Test(t, testInstallKeepsWhatAgrees) }

func testInstallKeepsWhatAgrees(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Window = 10 }
	}
	g.start()
	for i := range 40 {
		g.propose(numbered(i, 1000))
	}
	g.converge(40)
	behind := g.leader()
	others := g.others(behind)
	common := behind.node.segments.LastIndex()
	g.proposeAlone(behind, 15, 1000)
	behind.crash(1)
	for i := range 100 {
		g.propose(numbered(40+i, 1000))
	}
	g.await("the others have it", func() bool { return others[0].machine.count() == 140 })
	g.cut(behind, false)
	behind.start()
	g.converge(140)
	if wrote, lacked := behind.node.segments.Stats().Appended, behind.node.segments.LastIndex()-common; wrote > lacked {
		t.Errorf("it has written %d entries, although it lacked only %d", wrote, lacked)
	}
}
