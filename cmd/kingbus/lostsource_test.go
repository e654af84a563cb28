package main

import (
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// gate is a connection to the source that can be cut.
type gate struct {
	addr    string
	running sync.WaitGroup
	slow    atomic.Bool // a new connection waits, as at a distant or busy source

	mu      sync.Mutex
	changed *sync.Cond
	is      gateState
	conns   map[net.Conn]struct{} // both ends
}

type gateState int

const (
	open   gateState = iota
	silent           // no data passes, as if a firewall dropped all packets
	shut             // all connections are closed, new ones at once
)

// newGate accepts connections and forwards them to behind, until the test ends.
func newGate(t *testing.T, behind string) *gate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{addr: l.Addr().String(), conns: map[net.Conn]struct{}{}}
	g.changed = sync.NewCond(&g.mu)
	g.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			g.running.Go(func() { g.serve(c, behind) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		g.set(shut)
		g.running.Wait()
	})
	return g
}

func (g *gate) serve(c net.Conn, behind string) {
	defer c.Close()
	if !g.pass(c) {
		return
	}
	if g.slow.Load() {
		time.Sleep(600 * time.Millisecond)
	}
	s, err := net.Dial("tcp", behind)
	if err != nil {
		return
	}
	defer s.Close()
	back := make(chan struct{})
	go func() {
		defer close(back)
		g.pump(c, s)
	}()
	g.pump(s, c)
	<-back
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.conns, c)
	delete(g.conns, s)
}

// pump copies data in one direction. A silent gate also holds back the end of the stream.
func (g *gate) pump(dst, src net.Conn) {
	defer dst.Close()
	b := make([]byte, 64<<10)
	for {
		n, err := src.Read(b)
		if !g.pass(src) {
			return
		}
		if _, failed := dst.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}

// pass waits while the gate is silent, and reports whether it is open.
func (g *gate) pass(c net.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.conns[c] = struct{}{}
	for g.is == silent {
		g.changed.Wait()
	}
	return g.is == open
}

func (g *gate) set(is gateState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.is = is
	if is == shut {
		for c := range g.conns {
			_ = c.Close()
		}
	}
	g.changed.Broadcast()
}

// sockets returns the number of open sockets.
func (g *gate) sockets() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.conns)
}

// gated is a cluster of three nodes and its source. Each node connects to the source through its
// own gate.
type gated struct {
	t     *testing.T
	db    *testSource
	gates map[string]*gate // gates by the name of the node
	all   []*member
}

// TestLeaderCannotReachSource separates the leader from a real source. Another node must take over,
// and nothing may be lost. If the source itself is down, leadership must stay where it is.
func TestLeaderCannotReachSource(t *testing.T) {
	t.Parallel()
	c := startGated(t)
	c.db.insertAndAwait(c.all)
	c.followersStayAway()
	c.stopSource()
	next := c.cutOffLeader()
	c.cutOffNextLeader(next)

	for _, g := range c.gates {
		g.set(open)
	}
	c.db.insertAndAwait(c.all)
	for _, m := range c.all {
		m.compareFiles(c.db)
	}
	c.all[0].want(0, []string{"no difference"}, "verify")
	wait.For(t, "a voter to report that it can reach the source", func() error {
		return wait.That(slices.ContainsFunc(c.all, func(m *member) bool {
			return len(m.logged("the leader cannot reach the source; this node can")) > 0
		}), "no log has the message")
	})
}

func startGated(t *testing.T) *gated {
	t.Helper()
	c := &gated{t: t, db: startSource(t, mysqltest.Options{}), gates: map[string]*gate{}}
	password := writeFile(t, "source.pw", secret+"\n")
	c.all = threeOf(t, func(name string) []string {
		c.gates[name] = newGate(t, c.db.Addr())
		return append([]string{
			"--source", "mysql://repl@" + c.gates[name].addr, "--source-password-file", password,
			"--source-heartbeat", "500ms",
		}, quickElections...)
	})
	return c
}

// connectedLeader waits until the leader is connected to the source, and returns it.
func (c *gated) connectedLeader() *member {
	c.t.Helper()
	leader := find(c.all, c.all[0].settled(3).Cluster.Leader)
	leader.awaitStatus("the link", func(st api.Status) bool { return st.Source.Connected })
	return leader
}

const handedOver = "leadership moved: this node cannot reach the source, the other one can"

// handovers returns how often nodes have handed leadership over because they could not reach the
// source.
func handovers(nodes ...*member) (n int) {
	for _, m := range nodes {
		n += len(m.logged(handedOver))
	}
	return n
}

// followersStayAway checks that a follower keeps only its standby session with a source without semi-sync.
func (c *gated) followersStayAway() {
	wait.For(c.t, "the followers to have one connection each", func() error {
		var n []int
		for _, m := range others(c.all, c.connectedLeader().name) {
			n = append(n, c.gates[m.name].sockets()/2) // a gate has a socket for each side
		}
		return wait.That(slices.Equal(n, []int{1, 1}), "they have %v", n)
	})
}

// stopSource stops the source and starts it again. No node can reach it, so leadership must not
// move.
func (c *gated) stopSource() {
	if err := c.db.Stop(); err != nil {
		c.t.Fatal(err)
	}
	for _, m := range c.all {
		m.awaitStatus("the report that no node can reach the source", func(st api.Status) bool {
			return strings.Contains(st.Source.NextStep, "cannot follow it either: ")
		})
	}
	leader := find(c.all, c.all[0].settled(3).Cluster.Leader)
	leader.want(0, []string{"ERROR", "check that the source runs", "cannot follow it either"}, "status")
	if err := c.db.Start(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	c.db.insertAndAwait(c.all)
	if n := handovers(c.all...); n != 0 {
		c.t.Errorf("leadership moved %d times, and no node reached the source", n)
	}
}

// cutOffLeader drops all packets between the leader and the source. It returns the node that takes
// over, and checks that every node reports the change.
func (c *gated) cutOffLeader() (next *member) {
	leader := c.connectedLeader()
	c.gates[leader.name].set(silent)
	c.db.insert()
	for _, m := range c.all {
		st := m.awaitStatus("another leader", func(st api.Status) bool {
			moved := st.Source.Moved
			return moved != nil && moved.From == leader.name && moved.To == st.Cluster.Leader
		})
		next = find(c.all, st.Cluster.Leader)
		r := m.want(0, []string{
			"new leader",
			next.name + " took over from " + leader.name,
			leader.name + " could not reach the source (log in to ",
		}, "status")
		if m == leader {
			c.t.Logf("status of %s:\n%s", m.name, r.stdout)
		}
	}
	c.db.insertAndAwait(c.all)
	leader.awaitLogged(handedOver)
	if n := handovers(leader); n != 1 {
		c.t.Errorf("%s logged %d times that it handed leadership over, want once", leader.name, n)
	}
	return next
}

// cutOffNextLeader separates the new leader from the source, too. Leadership must not move again so
// soon, and the status must say why. A slow login of a voter makes no exception.
func (c *gated) cutOffNextLeader(leader *member) {
	for _, g := range c.gates {
		g.slow.Store(true)
		defer g.slow.Store(false)
	}
	c.gates[leader.name].set(shut)
	leader.awaitStatus("the reason why leadership stays", func(st api.Status) bool {
		return strings.Contains(st.Source.NextStep, "leadership has just moved")
	})
	if n := handovers(c.all...); n != 1 {
		c.t.Errorf("leadership moved %d times, want once", n)
	}
}
