package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

const (
	// election is the election timeout of a group. It is so long that the leader changes only if a
	// test causes that.
	election = 5 * time.Second
	// shortTimeout replaces a timeout that a test has to wait for.
	shortTimeout = 100 * time.Millisecond
)

// group is a cluster in this process, on a network in memory. Its tests run in virtual time.
type group struct {
	t     testing.TB
	net   *network
	nodes map[string]*member
	log   *slog.Logger
	short bool // see impatient
}

// onDisk returns the data folder of a member.
func onDisk(fs vfs.FS) folder.Dir { return folder.Dir{FS: fs, Path: "d"} }

// member is a node of a group. It can be stopped and started again.
type member struct {
	g       *group
	name    string
	address string
	fs      *memfs.FS
	machine *counter
	node    *Node
	initial []Member
	change  func(*Config)
	socket  net.Listener // see onSockets
}

func newGroup(t testing.TB, names ...string) *group {
	t.Helper()
	g := &group{t: t, net: newNetwork(), nodes: map[string]*member{}, log: slog.New(slog.DiscardHandler)}
	if testing.Verbose() {
		g.log = slog.New(slog.NewTextHandler(testOutput{t}, &slog.HandlerOptions{Level: slog.LevelInfo}))
	}
	var initial []Member
	for _, name := range names {
		m := g.member(name)
		initial = append(initial, Member{Name: name, Address: m.address})
	}
	for _, name := range names {
		g.nodes[name].initial = initial
	}
	t.Cleanup(func() {
		for _, m := range g.nodes {
			m.close()
		}
		g.net.close()
	})
	return g
}

// onSockets connects the members by TCP, for a test in real time. They can start only once, and their
// links cannot be cut. Call it before the group starts.
func (g *group) onSockets() *group {
	for _, m := range g.nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			g.t.Fatal(err)
		}
		m.socket, m.address = l, l.Addr().String()
		i := slices.IndexFunc(m.initial, func(other Member) bool { return other.Name == m.name })
		m.initial[i].Address = m.address // all members share the list
	}
	return g
}

// impatient gives all members short timeouts. Any stall may then change the leader. Call it before
// the group starts.
func (g *group) impatient() *group {
	g.short = true
	return g
}

// diskGates make disks of a group hang before they write entries.
type diskGates struct {
	mu    sync.Mutex
	gates map[string]chan struct{}
}

// gateDisks gives the members of a group disks that can hang. Call it before the group starts.
func (g *group) gateDisks() *diskGates {
	d := &diskGates{gates: map[string]chan struct{}{}}
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.FS = memfs.Paused{FS: c.FS, Pause: func() {
				d.mu.Lock()
				gate := d.gates[m.name]
				d.mu.Unlock()
				if gate != nil {
					<-gate
				}
			}}
		}
	}
	return d
}

// set makes a member's disk hang until the gate is closed. nil removes the gate.
func (d *diskGates) set(m *member, gate chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gates[m.name] = gate
}

type testOutput struct{ t testing.TB }

func (o testOutput) Write(b []byte) (int, error) {
	fmt.Printf("%s", b)
	return len(b), nil
}

func (g *group) member(name string) *member {
	m := &member{g: g, name: name, address: g.net.newAddress(name), fs: memfs.New(1)}
	g.nodes[name] = m
	return m
}

func (m *member) config() Config {
	l, err := m.g.net.Listen(m.address)
	if err != nil {
		m.g.t.Fatal(err)
	}
	m.machine = &counter{}
	c := Config{
		FS:           m.fs,
		Dir:          "d",
		Machine:      m.machine,
		Log:          m.g.log.With("node", m.name),
		SegmentBytes: 64 << 10,
		InFlight:     1 << 20,
		Peering: Peering{
			Name:      m.name,
			Address:   m.address,
			Listener:  l,
			Dial:      m.g.net.dialer(m.name),
			Initial:   m.initial,
			Join:      m.initial == nil,
			Heartbeat: 10 * time.Millisecond,
			Election:  election,
		},
	}
	if m.socket != nil {
		c.Listener, c.Dial = m.socket, nil
	}
	if m.g.short {
		c.Election, c.Patience = shortTimeout, shortTimeout
	}
	if m.change != nil {
		m.change(&c)
	}
	return c
}

func (m *member) start() *member {
	m.g.t.Helper()
	n, err := Open(m.config())
	if err != nil {
		m.g.t.Fatalf("start %s: %v", m.name, err)
	}
	m.node = n
	return m
}

func (m *member) close() {
	if m.node == nil {
		return
	}
	if err := m.node.Close(); err != nil && m.node.Err() == nil {
		m.g.t.Errorf("close %s: %v", m.name, err)
	}
	m.node = nil
}

// crash simulates a power loss: data that was not synced may be lost.
func (m *member) crash(seed uint64) {
	fs := m.fs.Crash(seed)
	m.node.stop() // without a transfer of leadership
	m.close()
	m.fs = fs
}

func (g *group) start() *group {
	for _, m := range g.nodes {
		m.start()
	}
	return g
}

// pauseRaft stops a node's Raft loop, so that messages pile up, until resume is called or the test
// ends.
func (m *member) pauseRaft() (resume func()) {
	gate := make(chan struct{})
	m.node.calls.push(func() { <-gate })
	resume = sync.OnceFunc(func() { close(gate) })
	m.g.t.Cleanup(resume)
	return resume
}

// leader waits until a node leads, and returns it.
func (g *group) leader() *member {
	g.t.Helper()
	m, _ := g.lead()
	return m
}

// lead is like leader. It also returns the context that ends with this leadership.
func (g *group) lead() (leader *member, lead context.Context) {
	g.t.Helper()
	g.await("a leader", func() bool {
		for _, leader = range g.nodes {
			if leader.node == nil {
				continue
			}
			if lead = leader.node.Leading(); lead != nil {
				return true
			}
		}
		return false
	})
	return leader, lead
}

// campaign makes a member a candidate at once. The voters answer it as after an election timeout.
func (m *member) campaign(voters ...*member) {
	for _, v := range voters {
		v.node.onRaft(func(raw *raft.RawNode) { _ = raw.ForgetLeader() }) // it never fails
	}
	m.node.onRaft(func(raw *raft.RawNode) { _ = raw.Campaign() }) // it never fails
}

// elect makes one of these members the leader, without waiting for an election timeout.
func (g *group) elect(members ...*member) {
	g.t.Helper()
	tries, next := 0, time.Time{}
	g.await("one of them is elected", func() bool {
		if slices.ContainsFunc(members, func(m *member) bool { return m.node.Leader() == m.node.id }) {
			return slices.ContainsFunc(members, func(m *member) bool { return m.node.Leading() != nil })
		}
		if time.Now().After(next) {
			members[tries%len(members)].campaign(members...)
			tries++
			next = time.Now().Add(time.Duration(tries) * shortTimeout)
		}
		return false
	})
}

// await waits for a condition. If that never holds, the failure shows the state of all nodes.
func (g *group) await(what string, ok func() bool) {
	g.t.Helper()
	wait.For(g.t, what, func() error {
		if ok() {
			return nil
		}
		return groupState{g}
	})
}

// groupState is an error that describes the nodes when it is printed.
type groupState struct{ g *group }

func (s groupState) Error() string {
	var b strings.Builder
	for _, m := range s.g.others(nil) {
		if m.node == nil {
			fmt.Fprintf(&b, "\n%s: stopped", m.name)
			continue
		}
		fmt.Fprintf(&b, "\n%s: %d payloads, %+v, error %v", m.name, m.machine.count(), m.node.Status(), m.node.Err())
	}
	b.WriteString("\n")
	_ = pprof.Lookup("goroutine").WriteTo(&b, 1) // the stacks show whether a node is stuck, and where
	return b.String()
}

// propose proposes a payload to the current leader. In an impatient group, a new leader may lack
// the payload. There, propose waits until it is committed, and proposes it again if it is lost.
func (g *group) propose(payload []byte) {
	g.t.Helper()
	for m := g.submit(payload); g.short && !m.commits(payload); {
		m = g.submit(payload)
	}
}

// commits waits for the result of the member's last proposal, and reports whether it is committed.
func (m *member) commits(payload []byte) bool {
	m.g.t.Helper()
	m.g.await("the payload is applied, or the leader deposed", func() bool { return m.node.queues().Proposals == 0 })
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := m.node.CatchUp(ctx); err != nil { // the next leader may have committed it
		m.g.t.Fatal(err)
	}
	want := abridged(payload)
	return slices.ContainsFunc(m.machine.all(), func(p []byte) bool { return bytes.Equal(p, want) })
}

// submit returns the leader that has accepted a payload. The payload may not be committed yet.
func (g *group) submit(payload []byte) (m *member) {
	g.t.Helper()
	wait.For(g.t, "a leader that accepts the payload", func() error {
		m = g.leader()
		err := m.node.Propose(context.Background(), payload)
		if errors.Is(err, ErrDropped) || errors.Is(err, ErrClosed) {
			return err
		}
		return wait.Abort(err)
	})
	return m
}

// converge waits until all running nodes have applied the same entries.
func (g *group) converge(n int) {
	g.t.Helper()
	for _, m := range g.nodes {
		if m.node == nil {
			continue
		}
		g.await(fmt.Sprintf("%s has applied %d payloads", m.name, n),
			func() bool { return m.machine.count() >= n })
	}
	var first *member
	for _, m := range g.nodes {
		if m.node == nil {
			continue
		}
		if first == nil {
			first = m
			continue
		}
		a, b := first.machine.all(), m.machine.all()
		if len(a) != len(b) {
			g.t.Errorf("%s has %d payloads, %s %d", first.name, len(a), m.name, len(b))
		}
		for i := range min(len(a), len(b)) {
			if !bytes.Equal(a[i], b[i]) {
				g.t.Fatalf("payload %d differs between %s and %s", i, first.name, m.name)
			}
		}
	}
}

func (c *counter) all() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.payloads
}

func numbered(i, size int) []byte {
	b := bytes.Repeat([]byte{byte(i)}, size)
	return append(binary.LittleEndian.AppendUint64(nil, uint64(i)), b...)
}

func TestGroupBegins(t *testing.T) {
	commit := func(g *group) {
		for i := range 200 {
			g.propose(numbered(i, 100+i*10))
		}
		g.converge(200)
	}
	bubble.Run(t, "in memory", func(t *testing.T) { commit(newGroup(t, "n1", "n2", "n3").start()) })
	t.Run("on sockets", func(t *testing.T) {
		g := newGroup(t, "n1", "n2", "n3").onSockets()
		for _, m := range g.nodes {
			m.change = func(c *Config) { c.Election = 100 * wait.Limit() } // no stall changes the leader
		}
		g.start().elect(g.nodes["n1"])
		commit(g)
	})
}

// TestAskWhileGroupBegins: a request to the leader waits for the first election.
func TestAskWhileGroupBegins(t *testing.T) { bubble.Test(t, testAskWhileGroupBegins) }

func testAskWhileGroupBegins(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.Answer = func(_ context.Context, body json.RawMessage) (json.RawMessage, error) { return body, nil }
		}
	}
	g.start()
	founder := g.nodes["n1"].node
	g.await("the group has begun", func() bool { return len(founder.group().Members) == 3 })
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if answer, repeated, err := founder.AskLeader(
		ctx, json.RawMessage(`"x"`)); err != nil || string(answer) != `"x"` || repeated {
		t.Errorf("%s, repeated: %v, %v", answer, repeated, err)
	}
}

// TestAskTwice: the leader carries out a request, and is deposed before it can answer. The next
// leader answers, and the caller must know that the request may have been carried out before.
func TestAskTwice(t *testing.T) { bubble.Test(t, testAskTwice) }

func testAskTwice(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	var asked atomic.Int32
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.Answer = func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
				if asked.Add(1) > 1 {
					return body, nil
				}
				return nil, errors.Join(ErrDeposed, m.node.HandOver(ctx))
			}
		}
	}
	g.start()
	g.propose(numbered(0, 100))
	g.converge(1)
	for _, want := range []bool{true, false} {
		m := g.others(g.leader())[0]
		answer, repeated, err := m.node.AskLeader(t.Context(), json.RawMessage(`"x"`))
		if err != nil || string(answer) != `"x"` || repeated != want {
			t.Errorf("%s, repeated: %v, %v; want %v", answer, repeated, err, want)
		}
	}
}
