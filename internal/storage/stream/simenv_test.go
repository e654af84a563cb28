package stream

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
)

// simEnv is the environment of a cluster, which changes while the cluster runs: the releases of the
// nodes, the source and the clocks. Most histories have one or two of these changes. The
// environment has its own random numbers, so that the rest of a history is the same with and
// without it.
type simEnv struct {
	rng *rand.Rand
	// upgrade: the initial nodes start with an older release, and are upgraded one by one.
	upgrade bool
	// detours limits how often another source is followed before the first event is stored. Only
	// the source's goroutine changes it.
	detours int
	// repeats: once in that many runs, the source returns to the name of an earlier file; 0 =
	// never.
	repeats int
	// A purge and a repeated file name must not happen at the same time: after a purge, a name may
	// return legally. repeating holds a token while a name is repeated. purging is set from the
	// first purge on, and then no name is repeated.
	repeating         chan struct{}
	repeated, purging atomic.Bool
	// clocks: the clocks of the nodes jump. Retention depends on them.
	clocks bool
	// disasters: the operator loses all nodes but one, and recovers from that.
	disasters bool
	// purged are the transactions that the source had purged before its first file.
	purged gtid.Set
	all    gtid.Set // all transactions that the stream must have in the end
	began  time.Time
}

// simNodeEnv is the environment of one node.
type simNodeEnv struct {
	old  bool         // the node runs the older release
	skew atomic.Int64 // how far its clock is ahead, in nanoseconds
}

// simTypes are the event types by format. The older release does not know Transaction_payload.
var simTypes = []binlog.Types{
	formats.Oldest: {MySQL: binlog.TypePartialUpdateRows}, formats.Newest: eventTypes[formats.Newest],
}

const (
	simScriptTime = 1700000000 // timestamps of the script
	simRetention  = time.Hour
)

// setEnv chooses the environment. The script and the initial nodes must exist.
func (m *sim) setEnv() {
	rng := rand.New(rand.NewPCG(m.seed, 11))
	m.env.rng, m.env.began, m.env.repeating = rng, time.Now(), make(chan struct{}, 1)
	m.env.clocks, m.env.disasters = rng.IntN(4) == 0, rng.IntN(6) == 0
	if m.profile.quiet {
		m.env.clocks, m.env.disasters = false, false
	}
	if m.profile.archive { // a recovered cluster stores some files again, as a new generation
		m.env.disasters = false
	}
	if rng.IntN(4) == 0 && m.profile.files == 0 {
		m.env.repeats = 4 + rng.IntN(30)
		m.s = makeScript(m.t, rng, 3+rng.IntN(5), 10+rng.IntN(40))
	}
	if rng.IntN(3) == 0 {
		m.env.detours = 1 + rng.IntN(3)
	}
	if rng.IntN(4) == 0 && m.profile.files == 0 {
		m.env.upgrade = true
		for _, n := range m.nodes {
			n.old = true
		}
		from := rng.IntN(60) // the first transaction that the source compresses
		m.s = makeScript(m.t, rng, 1+rng.IntN(4), 10+rng.IntN(100), func(w *binlogtest.Writer) []byte {
			from--
			if from > 0 || rng.IntN(2) == 0 {
				return nil
			}
			return compressed(w, 100+rng.IntN(2000))
		})
	}
	if rng.IntN(2) == 0 {
		m.env.purged = simSet("22222222-2222-3333-4444-555555555555:1-50")
	}
	m.env.all = m.env.purged.Clone()
	m.env.all.AddSet(m.s.executed(m.t))
}

func simSet(text string) gtid.Set {
	s, err := gtid.ParseSet(text)
	if err != nil {
		panic(err) // a constant of this test
	}
	return s
}

// executed returns the GTIDs of a script.
func (s script) executed(t interface{ Fatal(...any) }) (all gtid.Set) {
	for _, data := range s.files {
		var tracker binlog.Tracker
		for at := binlog.MagicSize; at < len(data); {
			h, err := binlog.ParseHeader(data[at:])
			if err != nil {
				t.Fatal(err)
			}
			e, err := tracker.Next(data[at : at+int(h.Length)])
			if err != nil {
				t.Fatal(err)
			}
			if e.Ended {
				all.Add(e.GTID)
			}
			at += int(h.Length)
		}
	}
	return all
}

// configure sets the release and the clock of a node.
func (m *sim) configure(n *simNode, cfg *Config) {
	cfg.eventTypes = simTypes
	cfg.Cluster.DataKey = n.key
	if n.old = n.old && n.member; n.old { // an added node always has the newer release
		cfg.Cluster.Peering.MaxFormat = formats.Oldest
	}
	cfg.Now = func() time.Time {
		return time.Unix(simScriptTime, 0).Add(time.Since(m.env.began) + time.Duration(n.skew.Load()))
	}
	if m.env.clocks {
		cfg.Retention = func() Retention { return Retention{Age: simRetention} }
	}
	if m.profile.space.disk > 0 {
		cfg.Retention = nil
		if m.retainsLittle() {
			cfg.Retention = func() Retention { return Retention{Bytes: m.profile.space.retain} }
		}
	}
	if m.profile.archive {
		cfg.Retention = func() Retention { return Retention{Bytes: 1, Force: true, Unarchived: 1 << 40} }
		cfg.Unarchived = SimUpload.Unarchived
	}
	if m.profile.clients {
		cfg.Retention = func() Retention {
			select {
			case m.retains <- struct{}{}:
			default:
			}
			return Retention{Bytes: 1}
		}
		cfg.Kept = SimSlots.Kept
	}
}

// changeEnv changes one thing in the environment, or nothing.
func (m *sim) changeEnv() {
	a := &m.env
	if a.upgrade && a.rng.IntN(6) == 0 {
		m.upgradeOne()
	}
	if a.clocks && a.rng.IntN(6) == 0 {
		m.jump()
	}
	if a.repeated.Load() && a.rng.IntN(6) == 0 { // a new node finds the refused entries, but not the reason
		m.purge()
		m.one(m.changeMembers)
	}
	if a.disasters && a.rng.IntN(15) == 0 {
		m.recoverOne()
	}
}

// jump moves the clock of a node by hours, or sets it right again.
func (m *sim) jump() {
	if slices.ContainsFunc(m.nodes, func(n *simNode) bool { return n.lost }) {
		return // the node must be able to fetch what it has lost
	}
	if !m.mayPurge() {
		return
	}
	m.purges = true
	n := m.nodes[m.env.rng.IntN(len(m.nodes))]
	n.skew.Store(
		int64([]time.Duration{0, 0, 2 * simRetention, -2 * simRetention, 24 * 365 * time.Hour}[m.env.rng.IntN(5)]))
	m.log.Info("SIM the clock jumps", "node", n.name, "ahead", time.Duration(n.skew.Load()))
}

// mayPurge reports whether files may be purged now. If so, the source repeats no file name from
// then on.
func (m *sim) mayPurge() bool {
	select {
	case m.env.repeating <- struct{}{}:
		m.env.purging.Store(true)
		<-m.env.repeating
		return true
	default:
		return false
	}
}

// upgradeOne upgrades one node. It waits for the cluster to exist: the first node chooses the
// format, and older nodes might not support it.
func (m *sim) upgradeOne() {
	founded := func(n *simNode) bool { return n.stream().node.Status().Format > 0 }
	if !slices.ContainsFunc(m.running(), founded) {
		return
	}
	old := slices.DeleteFunc(slices.Clone(m.nodes), func(n *simNode) bool { return !n.old })
	if len(old) == 0 {
		return
	}
	n := old[m.env.rng.IntN(len(old))]
	m.upgrade(n, m.env.rng.IntN(3) > 0)
	if m.env.rng.IntN(4) > 0 {
		m.start(n)
	}
}

// upgrade stops a node of the older release. The node has the newer release at its next start.
func (m *sim) upgrade(n *simNode, clean bool) {
	m.log.Info("SIM upgrade", "node", n.name)
	if n.stream() != nil {
		m.halt(n, clean)
	}
	n.old = false
}

// calmEnv ends the changes of the environment: all clocks are right, and all nodes are upgraded.
func (m *sim) calmEnv() {
	for _, n := range m.nodes {
		n.skew.Store(0)
		if n.old {
			m.upgrade(n, true)
		}
	}
}

// joinLate purges files after everything was repaired, and then adds a node. The new node's log
// contains the entries that were refused, but no longer the reason for the refusal.
func (m *sim) joinLate() {
	if !m.env.repeated.Load() {
		return
	}
	n := m.node(fmt.Sprintf("n%d", len(m.nodes)+1))
	m.start(n)
	purged := false
	for late := time.Now().Add(10 * time.Minute); !n.member || m.agree() != ""; time.Sleep(simStep / 10) {
		if time.Now().After(late) {
			m.fatalf("a late node did not catch up within ten minutes: %s", m.describe(m.agree()))
		}
		for _, leader := range m.running() {
			s := leader.stream()
			if n.member || s.node.Leading() == nil {
				continue
			}
			if files := s.Status().Files; !purged && len(files) > 1 {
				before := files[1+m.env.rng.IntN(len(files)-1)].Name
				purged = m.try(func(ctx context.Context) error { return s.Purge(ctx, before) }) == nil
				continue
			}
			n.member = m.try(func(ctx context.Context) error { return s.Cluster().Add(ctx, n.name, n.name) }) == nil
		}
	}
}

// startUnknown starts members that the operator does not know of, because the answer to adding them
// was lost. While they are down, the cluster cannot use the newer format.
func (m *sim) startUnknown() {
	if !m.env.upgrade {
		return
	}
	for _, leader := range m.running() {
		if leader.stream().node.Leading() == nil {
			continue
		}
		for _, c := range leader.stream().node.Members() {
			for _, n := range m.nodes {
				if n.name == c.Name && !c.Up && !n.member && n.stream() == nil {
					n.member = true
				}
			}
		}
	}
}

// checkSets checks the GTID sets of a node that has the whole script.
func (m *sim) checkSets(n *simNode) {
	st := n.stream().Status()
	if !st.Executed.Equal(m.env.all) {
		m.fatalf("%s has executed %v, the source %v", n.name, st.Executed, m.env.all)
	}
	if !st.Purged.ContainsSet(m.env.purged) {
		m.fatalf("%s has purged %v, the source had purged %v before", n.name, st.Purged, m.env.purged)
	}
}
