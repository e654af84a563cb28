package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/peer"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// do calls a function that changes the membership on the current leader.
func (g *group) do(what func(context.Context, *Node) error) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := what(ctx, g.leader().node); err != nil {
		g.t.Fatal(err)
	}
}

func (g *group) add(name string) *member {
	g.t.Helper()
	m := g.nodes[name]
	if m == nil {
		m = g.member(name)
	}
	m.start()
	g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, name, m.address) })
	return m
}

func (g *group) promote(name string) {
	g.t.Helper()
	g.await(name+" may vote", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
		defer cancel()
		err := g.leader().node.Promote(ctx, name)
		if err != nil && !errors.Is(err, ErrBehind) {
			g.t.Fatal(err)
		}
		return err == nil
	})
}

// TestGrow: a single node becomes a group and keeps its log, which is longer than the window.
func TestGrow(t *testing.T) { bubble.Test(t, testGrow) }

func testGrow(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window = 10 }
	one.start()
	for i := range 300 {
		g.propose(numbered(i, 500))
	}
	g.converge(300)
	g.add("n2")
	g.add("n3")
	for _, name := range []string{"n2", "n3"} {
		g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, name, g.nodes[name].address) }) // again
		g.promote(name)
		g.promote(name)
	}
	for i := range 100 {
		g.propose(numbered(300+i, 500))
	}
	g.converge(400)
	if st := one.node.Status(); !st.Voter || len(one.node.Members()) != 3 {
		t.Fatalf("%+v, members %+v", st, one.node.Members())
	}
	// The first node can be removed now.
	one.close()
	g.propose(numbered(400, 10))
	g.converge(401)
	one.start()
	g.converge(401)
}

// TestRemove: a removed node stops by itself, even if it was down during the removal. Its folder
// can never join again, but an empty folder can.
func TestRemove(t *testing.T) { bubble.Test(t, testRemove) }

func testRemove(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 10))
	g.converge(1)
	leader := g.leader()
	for _, m := range g.nodes { // remove the leader last
		if m != leader && len(leader.node.Members()) == 3 {
			down := m
			down.close()
			g.do(func(ctx context.Context, n *Node) error { return n.Remove(ctx, down.name) })
			g.do(func(ctx context.Context, n *Node) error { return n.Remove(ctx, down.name) })
			down.start()
			<-down.node.Failed()
			if err := down.node.Err(); !errors.Is(err, ErrRemoved) {
				t.Fatalf("a removed node that was down ends with %v", err)
			}
			down.close()
			down.fs, down.initial = memfs.New(2), nil
			g.add(down.name)
			g.promote(down.name)
		}
	}
	g.converge(1)
	leader = g.leader()
	g.do(func(ctx context.Context, n *Node) error { return n.Remove(ctx, leader.name) })
	<-leader.node.Failed()
	if err := leader.node.Err(); !errors.Is(err, ErrRemoved) {
		t.Fatalf("a removed leader ends with %v", err)
	}
	leader.close()
	g.propose(numbered(1, 10))
	g.converge(2)
}

// TestRemoveAndCrash: when a removal is reported as done, the operator may discard the node at
// once. Even after a power loss, the remaining node must not need its vote.
//
// The simulation found this defect: the commit index is persisted late. A node that had forgotten
// that the removal was committed still counted two voters.
func TestRemoveAndCrash(t *testing.T) { bubble.Test(t, testRemoveAndCrash) }

func testRemoveAndCrash(t *testing.T) {
	for seed := range uint64(5) {
		g := newGroup(t, "n1", "n2").start()
		g.propose(numbered(0, 10))
		g.converge(1)
		leader := g.leader()
		other := g.nodes["n1"]
		if leader.name == "n1" {
			other = g.nodes["n2"]
		}
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
		err := leader.node.Remove(ctx, other.name)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		leader.crash(seed)
		other.close()
		leader.start()
		g.await("the remaining node to lead", func() bool { return leader.node.Leading() != nil })
		leader.close()
	}
}

// TestUnsafeRemoval: a removal is refused if the remaining nodes that are up would not be a
// majority, or if it would remove the last voter.
func TestUnsafeRemoval(t *testing.T) { bubble.Test(t, testUnsafeRemoval) }

func testUnsafeRemoval(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 10))
	g.converge(1)
	leader := g.leader()
	var up, down *member
	for _, m := range g.nodes {
		if m == leader {
			continue
		}
		if down == nil {
			down = m
		} else {
			up = m
		}
	}
	down.close()
	g.await("it is seen to be down", func() bool {
		for _, s := range leader.node.Members() {
			if s.Name == down.name {
				return !s.Up
			}
		}
		return false
	})
	ctx := context.Background()
	if err := leader.node.Remove(ctx, up.name); !errors.Is(err, ErrUnsafe) ||
		!strings.Contains(err.Error(), "only 1 of the 2 remaining") {
		t.Errorf("remove the second of two that are up: %v", err)
	}
	if err := leader.node.Remove(ctx, "nobody"); !errors.Is(err, ErrNoMember) {
		t.Errorf("remove an unknown node: %v", err)
	}
	if err := up.node.Transfer(ctx, up.name); err != nil {
		t.Errorf("transfer through another node: %v", err)
	}
	if got := g.leader(); got != up {
		t.Errorf("%s leads, not %s", got.name, up.name)
	}
}

// TestReplaced: the list of initial members causes no harm later. A node with an empty folder does
// not bootstrap a cluster if a peer knows the existing one, and does not vote.
func TestReplaced(t *testing.T) { bubble.Test(t, testReplaced) }

func testReplaced(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient().start()
	g.propose(numbered(0, 10))
	g.converge(1)
	cluster := g.leader().node.Status().ClusterID
	m := g.nodes["n1"] // the founder
	m.close()
	m.fs = memfs.New(3)
	m.start()
	g.propose(numbered(1, 10))
	if st := m.node.Status(); st.ClusterID != 0 || st.Voter {
		t.Errorf("an empty directory: %+v", st)
	}
	ctx := context.Background()
	if err := g.leader().node.Add(ctx, "n1", m.address); !errors.Is(err, ErrNameTaken) {
		t.Errorf("add under a name that is taken: %v", err)
	}
	g.do(func(ctx context.Context, n *Node) error { return n.Remove(ctx, "n1") })
	g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, "n1", m.address) })
	g.promote("n1")
	g.converge(2)
	g.await("it votes", func() bool { return m.node.Status().Voter })
	if st := m.node.Status(); st.ClusterID != cluster {
		t.Errorf("taken in again: %+v, want cluster %d", st, cluster)
	}
}

// TestStaleFolder: a node's folder was replaced by an old copy, and the leader knows that the node
// had more entries. The node must get them back before it counts for a majority again.
func TestStaleFolder(t *testing.T) { bubble.Test(t, testStaleFolder) }

func testStaleFolder(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 20 {
		g.propose(numbered(i, 100))
	}
	g.converge(20)
	leader := g.leader()
	m, other := g.others(leader)[0], g.others(leader)[1]
	m.close()
	old := m.fs.Crash(1)
	m.start()
	for i := range 20 {
		g.propose(numbered(20+i, 100))
	}
	g.converge(40)
	m.close()
	m.fs = old
	log, healed := told("the log is complete again")
	m.change = func(c *Config) { c.Log = log }
	term := leader.node.Status().Term
	m.start()
	g.await("the node gets its entries back", func() bool {
		select {
		case <-healed:
			return true
		default: // a new leader does not know how many entries the node had, and sends them as usual
			return g.leader().node.Status().Term != term
		}
	})
	g.converge(40)
	other.close()
	g.propose(numbered(40, 100))
	g.converge(41)
}

// TestForgedHeartbeat: an attacker that can impersonate the leader can claim that a node has lost
// entries. A healthy node must then pause only for a moment. Its process and its data folder must
// survive.
func TestForgedHeartbeat(t *testing.T) { bubble.Test(t, testForgedHeartbeat) }

func testForgedHeartbeat(t *testing.T) {
	// With two nodes, neither has a majority without the other.
	for _, names := range [][]string{{"n1", "n2", "n3"}, {"n1", "n2"}} {
		g := newGroup(t, names...)
		if len(names) == 2 { // the leader has to step down
			g.impatient()
		}
		heard := map[string]<-chan struct{}{}
		for _, m := range g.nodes {
			m.change = func(c *Config) { c.Log, heard[m.name] = told("lacks entries that it has acknowledged") }
		}
		g.start()
		g.propose(numbered(0, 100))
		g.converge(1)
		leader := g.leader()
		m := g.others(leader)[0]
		m.node.inbox.push(incoming{m: &pb.Message{
			Type: pb.MsgHeartbeat.Enum(), From: new(leader.node.id), To: new(m.node.id),
			Term: new(leader.node.Status().Term), Commit: new(uint64(1 << 40)),
		}})
		select {
		case <-heard[m.name]:
		case <-m.node.Failed():
			t.Fatalf("of %d nodes, one ended by a forged heartbeat: %v", len(names), m.node.Err())
		}
		g.propose(numbered(1, 100))
		g.converge(2)
		g.await("it takes part again", func() bool { return !m.node.CatchingUp() })
	}
}

// TestManyCallers: without TLS, an attacker can call a node in the name of many other nodes, and
// make it call arbitrary addresses. The node must neither stop nor run out of memory.
func TestManyCallers(t *testing.T) { bubble.Test(t, testManyCallers) }

func testManyCallers(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 100))
	g.converge(1)
	n := g.leader().node
	hello := n.hello(peer.KindControl, n.id)
	for i := range uint64(200) {
		hello.From, hello.Name, hello.Address = 1000+i, fmt.Sprint("x", i), "127.0.0.1:1"
		if _, err := n.peers.Welcome(hello); err != nil {
			t.Fatal(err)
		}
	}
	n.peers.mu.Lock()
	senders := len(n.peers.senders)
	n.peers.mu.Unlock()
	if senders > 2+maxCallers {
		t.Errorf("it connects to %d other nodes", senders)
	}
	for _, code := range []string{refusedRemoved, refusedFormat} {
		refusal := &peer.Refusal{Code: code}
		if err := n.refused(Member{ID: 1000, Name: "x0"}, refusal); err != nil {
			t.Errorf("a stranger ends it: %v", err)
		}
		if err := n.refused(n.group().Members[0], refusal); err == nil {
			t.Errorf("it goes on although a member refuses it: %s", code)
		}
	}
	g.await("unreachable callers are removed", func() bool {
		hello.From++
		_, err := n.peers.Welcome(hello)
		n.peers.mu.Lock()
		defer n.peers.mu.Unlock()
		_, is := n.peers.callers[hello.From]
		return err == nil && is
	})
}

// TestManyChanges: no membership change is lost, even if they follow each other closely.
func TestManyChanges(t *testing.T) { bubble.Test(t, testManyChanges) }

func testManyChanges(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	leader := g.leader()
	for range 300 {
		if err := leader.node.proposeNothing(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// TestOtherCluster: a node of another cluster is refused by all nodes.
func TestOtherCluster(t *testing.T) { bubble.Test(t, testOtherCluster) }

func testOtherCluster(t *testing.T) {
	a, b := newGroup(t), newGroup(t)
	b.net = a.net
	for i, g := range []*group{a, b} {
		m := g.member(fmt.Sprintf("n%d", i))
		m.initial = []Member{{Name: m.name, Address: m.address}}
		m.start()
	}
	other := b.nodes["n1"]
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := a.leader().node.Add(ctx, "n1", other.address); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("add a node of another cluster: %v", err)
	}
}

// TestNewNameAndAddress: a node may return with another name and address.
func TestNewNameAndAddress(t *testing.T) { bubble.Test(t, testNewNameAndAddress) }

func testNewNameAndAddress(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 10))
	g.converge(1)
	leader := g.leader()
	var m *member
	for _, m = range g.nodes {
		if m != leader {
			break
		}
	}
	m.close()
	delete(g.nodes, m.name)
	moved := g.member("moved")
	moved.fs = m.fs
	moved.start()
	g.propose(numbered(1, 10))
	g.converge(2)
	g.await("everybody knows", func() bool {
		for _, m := range g.nodes {
			found := false
			for _, s := range m.node.Members() {
				found = found || s.Name == "moved" && s.Address == moved.address
			}
			if !found {
				return false
			}
		}
		return true
	})
}

// TestHandOver: a leader transfers leadership before it stops.
func TestHandOver(t *testing.T) { bubble.Test(t, testHandOver) }

func testHandOver(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	leader := g.leader()
	g.propose(numbered(0, 10))
	g.converge(1)
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := leader.node.HandOver(ctx); err != nil {
		t.Fatal(err)
	}
	if leader.node.Leading() != nil || leader.node.Leader() == 0 {
		t.Errorf("after handing over: %+v", leader.node.Status())
	}
	leader.close()
	g.propose(numbered(1, 10))
	g.converge(2)
}

func TestHandOverPrefers(t *testing.T) { bubble.Test(t, testHandOverPrefers) }

func testHandOverPrefers(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	next := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}
	for range 10 {
		leader := g.leader().node
		time.Sleep(2 * reportEvery)
		want := next[leader.cfg.Name]
		leader.Prefer(func(name string) bool { return name == want })
		if err := leader.HandOver(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := g.leader().node.cfg.Name; got != want {
			t.Fatalf("%s leads, want %s", got, want)
		}
	}
}

// TestAddStartingNode adds a node that does not accept peers yet.
func TestAddStartingNode(t *testing.T) { bubble.Test(t, testAddStartingNode) }

func testAddStartingNode(t *testing.T) {
	g := newGroup(t, "n1").start()
	leader, m := g.leader().node, g.member("n2")
	added := make(chan error, 1)
	go func() { added <- leader.Add(t.Context(), "n2", m.address) }()
	time.Sleep(300 * time.Millisecond)
	m.start()
	if err := <-added; err != nil {
		t.Fatal(err)
	}
}
