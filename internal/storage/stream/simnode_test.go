package stream

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/segment"
	"kingbus/test/kit/memfs"
)

// simNode is one node, with all its starts and stops.
type simNode struct {
	simNodeEnv
	name    string
	address string // where its peers reach it: "n1", or "n1.1" after its first move
	moves   int
	moved   bool // some member does not know its address
	fs      *memfs.FS
	disk    *simDisk // fs as the present process sees it
	initial []cluster.Member
	key     datakey.Identities // nil without encryption
	noStart error              // why the last start failed
	mu      sync.Mutex
	s       *Stream     // nil if the node does not run
	alive   atomic.Bool // it has power; what a node without power sends or applies is ignored
	member  bool        // membership, as far as the operator knows
	// removing: the operator has requested its removal at least once.
	removing bool
	// lost: it has lost the end of its log, and has not fetched it again yet.
	lost bool
	// damaged: a bit in its log has flipped, and may not have been read yet.
	damaged bool
	// removed: its peers have told it that it was removed, and it has stopped.
	removed bool
	// recovered: the cluster was once recovered from this node.
	recovered bool
	// gone: it never comes back.
	gone      bool
	vote      simVoter    // as far as the operator knows
	promoting bool        // the operator has requested its promotion at least once
	request   *simRequest // about this node, not answered yet
	compared  uint64      // last entry that simLog has compared since the start; guarded by simLog.mu
	// stopUploader returns when the uploader has ended. It is nil in a history without an archive.
	stopUploader func()

	slow   atomic.Int64  // the longest time of a sync of the log
	busy   atomic.Int64  // the usual longest delay of a goroutine, during which messages queue up
	hangs  atomic.Int64  // one in so many delays is longer than an election; 0 = none
	frozen atomic.Int64  // until when the whole process stands still, in nanoseconds since 1970
	hung   atomic.Int64  // the same, for the apply goroutine only
	active notify.Signal // see delayRaft
	// diskHangs: nothing is appended until the machine is restarted. applyHangs: nothing is applied
	// either.
	diskHangs, applyHangs atomic.Bool
}

// simApplying is a hook that delays the apply goroutine of a node.
type simApplying struct{ stall func() }

func (simApplying) AfterPropose(binlog.Position) {}
func (a simApplying) AfterSync(binlog.Position)  { a.stall() }

// stream returns the node's stream, or nil if the node does not run.
func (n *simNode) stream() *Stream {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.s
}

// node creates a node, which does not run yet.
func (m *sim) node(name string) *simNode {
	n := &simNode{name: name, address: name, fs: memfs.New(m.rng.Uint64()), active: notify.NewSignal()}
	m.net.observe(name, n.noteActivity)
	if m.rng.IntN(2) == 0 {
		n.busy.Store(int64(m.busy))
	}
	if m.rng.IntN(4) == 0 {
		n.hangs.Store(int64(m.hangs))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes = append(m.nodes, n)
	return n
}

// start starts a node on the disk that its last run has left.
func (m *sim) start(n *simNode) {
	seed := m.rng.Uint64()
	random := func(what uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, what)) }
	applies := random(3)
	delay := n.frozenFor // Raft has no random delays
	if steps := random(2); steps.IntN(3) > 0 {
		delay = func() time.Duration { return n.delay(steps) }
	}
	n.fs.SetLimit(m.limit(n))
	n.disk = &simDisk{FS: n.fs, slow: &n.slow, rng: random(1)}
	n.alive.Store(true)
	n.compared = 0
	if m.rng.IntN(5) == 0 && !m.healed && !m.profile.quiet {
		m.armPower(n, 60)
	}
	initial := m.initialMembers(n)
	var opened atomic.Bool // before that, Open applies entries in this goroutine
	cfg := Config{
		FS:          memfs.Paused{FS: n.disk, Pause: n.beforeAppend},
		Dir:         "data",
		DiskReserve: max(1, m.profile.space.reserve),
		Cluster: cluster.Config{
			SegmentBytes: m.segment,
			Window:       m.window,
			Message:      m.message,
			Peering: cluster.Peering{
				Name:      n.name,
				Address:   n.address,
				Listener:  m.net.listen(n.address),
				Dial:      m.net.dialer(n.name, n.alive.Load),
				Initial:   initial,
				Join:      initial == nil,
				Heartbeat: m.election() / 4,
				Election:  m.election(),
			},
		},
		TailBytes: 64 << 10,
		Log:       m.log.With("node", n.name),
		Hooks: &hook.Set{Storage: []hook.Storage{simApplying{func() {
			if opened.Load() {
				m.applied.compare(n)
				m.noteApplied(n)
				time.Sleep(n.delay(applies))
				time.Sleep(time.Until(time.Unix(0, n.hung.Load())))
				awaitDisk(&n.applyHangs)
			}
		}}}},
	}
	m.chooseKey(n)
	m.configure(n, &cfg)
	open := func() {
		s, err := Open(cfg)
		if err != nil {
			n.noStart = err
			return
		}
		opened.Store(true)
		n.mu.Lock()
		n.s = s
		n.mu.Unlock()
		go n.delayRaft(s.node, delay) // the bubble waits for it
		m.startUploader(n, s)
	}
	n.noStart = nil
	open()
	if n.noStart != nil {
		m.noteFailedStart(n)
	}
}

// noteFailedStart cleans up after a node that could not start. Only an injected fault may be the
// reason, or damage while no other node answers. Then the node starts again later, as a service does.
func (m *sim) noteFailedStart(n *simNode) {
	err := n.noStart
	m.log.Info("SIM could not start", "node", n.name, "error", err)
	fs := n.disk.failed()
	var corrupt *segment.CorruptError
	if fs == nil && !n.disk.caused(err) && !n.lost && !(n.damaged && errors.As(err, &corrupt)) {
		m.fatalf("start %s: %v", n.name, err)
	}
	m.disconnect(n)
	if fs != nil {
		n.fs = fs
	}
	n.fs.ClearFaults()
}

// disconnect takes a node off the network. From now on everything that it sends is ignored.
func (m *sim) disconnect(n *simNode) {
	n.alive.Store(false)
	m.net.kill(n.name)
}

// noteRestored clears the lost flag of a node that has fetched what it had lost.
func (m *sim) noteRestored(n *simNode) {
	if s := n.stream(); n.lost && s != nil && n.alive.Load() && !s.node.CatchingUp() {
		n.lost = false
	}
}

// armPower makes a node lose power before one of its next disk operations.
func (m *sim) armPower(n *simNode, operations int) {
	seed := m.rng.Uint64()
	n.disk.arm(1+m.rng.IntN(operations), func() *memfs.FS {
		m.disconnect(n)
		return m.afterCrash(n.fs, seed)
	})
}

// afterCrash returns the disk as the next process finds it. After kill -9 it has everything that
// was written. After power loss it has what was synced, and some of the rest.
func (m *sim) afterCrash(fs *memfs.FS, seed uint64) *memfs.FS {
	if m.kills && seed%2 == 0 {
		return fs.Kill(seed)
	}
	return fs.Crash(seed)
}

// halt stops a node, cleanly or as power loss does.
func (m *sim) halt(n *simNode, clean bool) {
	m.applied.compare(n)
	s := n.stream()
	clean = clean && !n.diskHangs.Load()
	n.mu.Lock()
	n.s = nil
	n.mu.Unlock()
	fs := n.disk.failed()
	switch {
	case fs != nil:
	case clean:
		fs = n.fs
	default:
		m.disconnect(n)
		fs = m.afterCrash(n.fs, m.rng.Uint64())
	}
	n.releaseDisk()
	if m.profile.archive {
		n.stopUploader()
	}
	// The source may still have an open reader, to find out where it must resume.
	if err := s.Close(); err != nil && !expected(s.Err()) && !n.disk.caused(err) &&
		!strings.Contains(err.Error(), "was closed under") {
		m.fatalf("close %s: %v", n.name, err)
	}
	m.disconnect(n)
	n.fs = fs
	n.fs.ClearFaults()
}

// haltFailed stops the nodes that have lost power, that failed because of their disks, or that were
// removed. It fails the test if a node continues although its disk has failed.
func (m *sim) haltFailed() {
	m.collectAnswers()
	m.purgeGap()
	for _, n := range m.nodes {
		m.noteRestored(n)
		m.rotateKey(n)
		s := n.stream()
		switch {
		case s == nil:
		case !n.alive.Load():
			m.halt(n, false)
		case n.disk.caused(s.Err()):
			m.log.Info("SIM failed", "node", n.name, "error", s.Err())
			m.halt(n, m.rng.IntN(2) == 0)
		case n.removing && errors.Is(s.Err(), cluster.ErrRemoved):
			m.log.Info("SIM removed", "node", n.name)
			m.halt(n, true)
			n.member, n.vote, n.removed = false, notVoter, true
		case n.ignoresFailure():
			m.fatalf("%s still runs, %s after its disk has failed",
				n.name, time.Since(time.Unix(0, n.disk.mustEnd())))
		}
	}
}

// ignoresFailure reports whether the process still runs although its disk has failed. A process
// that hangs or is frozen gets more time.
func (n *simNode) ignoresFailure() bool {
	since := n.disk.mustEnd()
	return since > 0 && time.Since(time.Unix(0, max(since, n.frozen.Load(), n.hung.Load()))) > 30*time.Second
}

// expected reports whether the simulation itself has caused a failure.
func expected(err error) bool { return errors.Is(err, cluster.ErrRemoved) }
