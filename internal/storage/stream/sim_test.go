package stream

import (
	"cmp"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// The simulation tests whole clusters in one process. It runs them in memory and in the virtual
// time of testing/synctest, injects faults, and checks what Raft and the stream promise. One run is
// a history. Its seed determines the cluster, the source's transactions and the faults.
//
// A history has three phases:
//
//  1. begin starts the initial nodes, at once or one by one.
//  2. In each step, act picks one fault or operation from simActs: power loss, kill -9, restarts,
//     cut and slow links, slow, full, hanging or failing disks, damaged logs, frozen processes,
//     changes of leadership and members, purges. Meanwhile the goroutine source appends a
//     generated binlog, the script, through the current leader.
//  3. heal repairs everything. Then all members must reach the end of the script within ten
//     minutes, with the script's bytes, the same state and the same log. No acknowledged
//     transaction may be missing.
//
// Some nodes may be lost for good before phase 3. The others must then continue without them. This
// is demanded only if they are a majority of the voters, whichever of the unanswered membership
// changes were made (see majority).
//
// Three rules are checked all the time:
//
//   - No two nodes apply different entries at one index (simLog).
//   - No node votes for two candidates in one term (simNet.checkVote).
//   - No term has two leaders (simNet.checkLeader). A restarted node counts as another leader.
//
// The files:
//
//	sim_test.go         one history from its beginning to its end
//	simact_test.go      the faults and operations
//	simmembers_test.go  membership changes, and the nodes that are lost for good
//	simfail_test.go     hanging disks, flipped bits, new addresses
//	simrecover_test.go  recovery after the majority was lost
//	simenv_test.go      releases, clocks and purged transactions
//	simkeys_test.go     encryption at rest
//	simdark_test.go     all nodes lose power at the moment of an acknowledgement
//	simclient_test.go   clients and retention; also simslot_test.go and simslots_test.go
//	simarchive_test.go  the archive; also simstore_test.go, simupload_test.go and simgenerations_test.go
//	simhistory_test.go  a simulation of its own, in which the source is restored or reset
//	simspace_test.go    disks that become full
//	simjoin_test.go     nodes that join while the source writes much
//	simprofile_test.go  histories with few kinds of faults that are dangerous together
//	simnode_test.go     a node, its starts and stops
//	simfreeze_test.go   its delays and freezes
//	simdisk_test.go     its disk
//	simnet_test.go      the network
//	simconn_test.go     a connection
//	simreject_test.go   firewalls that reject connections
//	simplain_test.go    clusters without random faults, for the times in simtimes_test.go
//	simsource_test.go   the source; also simsecond_test.go and simdetour_test.go
//	simcheck_test.go    the checks at the end
//	simlog_test.go      the comparison of applied entries
//
// Run more histories, one history with the log of its nodes, or one profile:
//
//	go test ./internal/storage/stream -run TestSimulation -histories 100000
//	go test ./internal/storage/stream -run TestSimulation -seed 4711 -v
//	go test ./internal/storage/stream -run TestSimulation -histories 1000 -profile members
//
// Histories run one after the other, on one processor, so that a seed gives nearly the same history
// again. Two things still vary: the order of events at the very same moment, and the choice of
// select among ready cases. To reproduce a failure, repeat its seed (-count).
var (
	simHistories = flag.Int("histories", 0, "number of histories that the simulation runs; 0 means the test's own")
	simSeed      = flag.Uint64("seed", 0, "run only the history with this seed, and print the log of its nodes")
	simOnly      = flag.String("profile", "", "run only histories of this profile; \"none\" is those without a profile")
	simFirst     = flag.Uint64("first", 0, "seed of the first history; 0 means the seed of the test")
)

func TestSimulation(t *testing.T) { simulateAll(t, 0, need.More(t, 12, 50)) }

// TestManyHistories reaches every profile. The rare ones have the last of 2,000 seeds: see pickProfile.
func TestManyHistories(t *testing.T) {
	need.NoRace(t)
	need.Simulation(t)
	need.Long(t)
	histories := need.More(t, 150, 2000)
	simulateAll(t, uint64(2000-histories), histories)
}

// simulateAll skips some seeds, and runs that many histories, unless the flags select others.
func simulateAll(t *testing.T, skip uint64, histories int) {
	names := []string{"none"}
	for _, p := range simProfiles {
		names = append(names, p.name)
	}
	if *simOnly != "" && !slices.Contains(names, *simOnly) {
		t.Fatalf("-profile %s: use one of %q", *simOnly, names)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	// A history needs up to 30 MB, and the next one much less. With a large heap, Go collects garbage
	// seldom, and does not return memory to the system only to request it again.
	defer runtime.KeepAlive(make([]byte, 100<<20))
	if *simSeed != 0 {
		simulate(t, *simSeed)
		return
	}
	first := cmp.Or(*simFirst, seed.Of(t)+skip)
	for i := range cmp.Or(*simHistories, histories) {
		began := time.Now()
		simulate(t, first+uint64(i))
		if t.Failed() {
			return
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Logf("seed %d took %s", first+uint64(i), took)
		}
		if (i+1)%1000 == 0 {
			t.Logf("%d histories", i+1)
		}
	}
}

// simulate runs one history. Raft ids and election timeouts come from crypto/rand, which is seeded,
// too.
func simulate(t *testing.T, seed uint64) {
	// If nodes never rest, virtual time stands still. So this timer uses real time.
	ends := time.AfterFunc(5*time.Minute, func() { panic(fmt.Sprintf("the history of seed %d does not end", seed)) })
	defer ends.Stop()
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if t.Failed() { // its nodes still run, and nothing would stop them
				panic(fmt.Sprintf("the history of seed %d has failed; to repeat: %s", seed, simCommand(seed)))
			}
		}()
		cryptotest.SetGlobalRandom(t, seed)
		newSim(t, seed).run()
	})
}

// simCommand returns the shell command that runs one history again.
func simCommand(seed uint64) string {
	command := fmt.Sprintf("go test -count=1 -v ./internal/storage/stream -run TestSimulation -seed %d", seed)
	if *simOnly != "" {
		command += " -profile " + *simOnly
	}
	if *simEncrypt {
		command += " -encrypt"
	}
	return command
}

// simStep is the usual time between two acts.
const simStep = time.Second

// sim is one history: its cluster, its source, and what the operator knows. Only the goroutine of
// the test changes the fields, except where a comment says otherwise.
type sim struct {
	t            *testing.T
	seed         uint64
	rng          *rand.Rand
	net          *simNet
	log          *slog.Logger
	nodes        []*simNode // all nodes that ever existed, by name; grows under mu
	s            script
	pace         time.Duration // the longest time between two runs of the source
	runs         int           // the most transactions in one run
	steps        int
	window       int   // Config.Window
	segment      int64 // size of a segment in bytes; a checkpoint is taken at the end of each
	message      int   // size of a message in bytes
	acts         []simAct
	profile      simProfile
	victim       int           // number of a node that faults hit more often than others; 0 = none
	parted       int           // number of disasters so far
	bootstrapped bool          // some node has led
	changed      bool          // a membership change was confirmed since the last act
	busy         time.Duration // for simNode.busy of some nodes
	hangs        int           // for simNode.hangs of some nodes
	kills        bool          // processes are killed, too; otherwise only power fails
	applied      simLog
	listsCurrent bool   // the operator keeps the lists of initial members up to date
	unanswered   bool   // some membership change was not answered: it may still be made
	afterAdd     func() // called once, between adding a node and promoting it
	purges       bool   // the beginning of the logs may have been purged
	gap          uint64 // the last entry that a recovery has left unreadable; 0 = none
	env          simEnv
	retains      chan struct{} // receives a value when retention looks for files to remove
	dark         simDark
	archive      simArchive

	calm chan struct{} // closed when the acts end
	stop chan struct{} // closed when the source must stop
	wg   sync.WaitGroup

	mu           sync.Mutex
	acknowledged binlog.Position
	noted        time.Time // when acknowledged last grew
	// finished: a link that began after the repair has appended the whole script, and all of it is
	// acknowledged.
	finished bool
	joining  simJoin
	healed   bool // the acts have ended
}

func newSim(t *testing.T, seed uint64) *sim {
	rng := rand.New(rand.NewPCG(seed, 7))
	m := &sim{
		t:    t,
		seed: seed,
		rng:  rng,
		log:  slog.New(slog.DiscardHandler),
		calm: make(chan struct{}),
		stop: make(chan struct{}),
	}
	m.retains = make(chan struct{})
	m.applied.entries = map[uint64]simEntry{}
	if *simSeed != 0 {
		began := time.Now()
		m.log = slog.New(
			slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.Duration("t", time.Since(began))
				}
				return a
			}}),
		)
	}
	m.acts = simActs(rng)
	m.net = newSimNet(rand.New(rand.NewPCG(seed, 8)))
	pick := func(of ...time.Duration) time.Duration { return of[rng.IntN(len(of))] }
	size := m.pickProfile()
	if rng.IntN(4) > 0 && !m.profile.calm { // otherwise the network has no delays
		m.net.setQuality(pick(0, 2*time.Millisecond, 20*time.Millisecond, 100*time.Millisecond),
			[]int{0, 1000, 100, 30}[rng.IntN(4)], []int{0, 0, 1000, 200, 50}[rng.IntN(5)])
	}
	m.steps = 1 + rng.IntN([]int{5, 40, 40}[rng.IntN(3)])
	m.runs = []int{1, 4, 20}[rng.IntN(3)]
	m.message = []int{1, 1, 8 << 10, 1 << 20}[rng.IntN(4)]
	m.segment = []int64{16 << 10, 16 << 10, 16 << 10, 1 << 20}[rng.IntN(4)]
	if m.profile.segment > 0 {
		m.segment = m.profile.segment
	}
	m.window = []int{1, 4, 32, 32}[rng.IntN(4)]
	if m.profile.window > 0 {
		m.window = m.profile.window
	}
	if files := m.profile.files; files > 0 {
		m.s = makeScript(t, rng, files/2+rng.IntN(files), m.profile.length, func(w *binlogtest.Writer) []byte {
			return w.Transaction(nil, rng.IntN(m.profile.size))
		})
	} else {
		m.s = makeScript(t, rng, 1+rng.IntN(4), 10+rng.IntN(100))
	}
	runs := 1
	for _, ends := range m.s.ends {
		runs += len(ends) / 4 / (1 + m.runs/2) // a transaction has about four events
	}
	// The script usually lasts as long as the history.
	pace := []int{0, 1, 2, 8, 40}[rng.IntN(5)]
	if m.profile.name != "" {
		m.steps += 10
		pace = 1 + rng.IntN(4)
	}
	m.pace = time.Duration(pace) * time.Duration(m.steps) * max(simStep, m.profile.pause/2) / 4 / time.Duration(runs)
	if m.profile.steady {
		m.runs, m.pace = 1, cmp.Or(m.profile.pace, simStep/10)
	}
	m.busy = pick(0, 5*time.Millisecond, 50*time.Millisecond, 200*time.Millisecond, time.Second)
	m.hangs = []int{0, 400, 40, 10}[rng.IntN(4)]
	if m.profile.calm {
		m.busy, m.hangs = 0, 0
	}
	m.kills = rng.IntN(2) == 0
	m.listsCurrent = rng.IntN(2) == 0
	var initial []cluster.Member
	for i := range size {
		n := m.node(fmt.Sprintf("n%d", i+1))
		n.member, n.vote = true, isVoter
		initial = append(initial, cluster.Member{Name: n.name, Address: n.name})
	}
	for _, n := range m.nodes {
		n.initial = initial
	}
	m.setEnv()
	m.setDark()
	if m.profile.clients || m.profile.archive || m.profile.space.disk > 0 { // purges come from the beginning on
		m.purges = m.mayPurge()
	}
	return m
}

// fatalf fails the test, with the seed of the history. It prints the reason at once, because the
// log of the test is lost in the panic that follows.
func (m *sim) fatalf(format string, args ...any) {
	m.t.Helper()
	m.errorf(format, args...)
	m.t.FailNow()
}

// errorf marks the test as failed, and prints the reason at once. Any goroutine may call it.
func (m *sim) errorf(format string, args ...any) {
	m.t.Helper()
	why := fmt.Sprintf("seed %d: %s", m.seed, fmt.Sprintf(format, args...))
	fmt.Fprintln(os.Stderr, why)
	m.t.Error(why)
}

// running returns the nodes that run at present.
func (m *sim) running() []*simNode {
	m.mu.Lock()
	nodes := slices.Clone(m.nodes)
	m.mu.Unlock()
	var out []*simNode
	for _, n := range nodes {
		if n.stream() != nil {
			out = append(out, n)
		}
	}
	return out
}

// pick returns one of the nodes, and the victim more often than others. It returns nil if there are
// none.
func (m *sim) pick(nodes []*simNode) *simNode {
	if len(nodes) == 0 {
		return nil
	}
	if m.victim > 0 && m.rng.IntN(3) == 0 {
		if i := slices.Index(nodes, m.nodes[min(m.victim, len(m.nodes))-1]); i >= 0 {
			return nodes[i]
		}
	}
	return nodes[m.rng.IntN(len(nodes))]
}

// run runs the history.
func (m *sim) run() {
	m.wg.Go(m.source)
	if most := []time.Duration{0, simStep, 5 * simStep}[m.rng.IntN(3)]; most > 0 && !m.profile.clients {
		m.wg.Go(func() { m.moveLeadership(most) })
	}
	m.startClients()
	m.startArchive()
	if m.profile.space.disk > 0 && !m.retainsLittle() {
		m.wg.Go(m.makeRoom)
	}
	m.begin()
	for range m.steps {
		time.Sleep(upTo(m.rng, m.pauses()))
		m.haltFailed()
		m.act()
		m.changeEnv()
		m.maybeBlackout()
		m.checkPromises()
		m.checkArchive()
		m.noteLoss()
		m.checkStall()
		if m.over() {
			break
		}
		m.changed = false
		m.noteMoves()
		m.checkMembers(m.pick(m.nodes))
	}
	m.heal()
	m.finishArchive()
	close(m.stop)
	m.wg.Wait()
	for _, n := range m.running() {
		m.halt(n, true)
	}
	m.recoverFromArchive()
}

// begin starts the initial nodes in random order, at once or one by one. It usually waits until
// there is a leader.
func (m *sim) begin() {
	nodes := slices.Clone(m.nodes)
	m.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	most := []time.Duration{0, 100 * time.Millisecond, time.Second}[m.rng.IntN(3)]
	for _, n := range nodes {
		m.start(n)
		time.Sleep(upTo(m.rng, most))
	}
	if m.rng.IntN(4) == 0 { // the acts begin before there is a leader
		return
	}
	for range 300 {
		m.haltFailed()
		for _, n := range m.nodes {
			if n.stream() == nil {
				m.start(n)
			} else if n.stream().node.Leading() != nil {
				return
			}
		}
		time.Sleep(simStep / 10)
	}
}
