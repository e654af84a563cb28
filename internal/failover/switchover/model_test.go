package switchover

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

var (
	modelRuns  = flag.Uint64("histories", 0, "how many histories TestModel runs; 0 lets the tier decide")
	modelFirst = flag.Uint64("first", 0, "seed of the first history of TestModel; 0 means that of the test")
)

// TestModel runs failovers and switches in virtual time. There are three nodes with wrong clocks,
// and three MySQL servers. The network delays statements and loses answers, and the leader changes
// after every fourth step. An old leader may notice this only minutes later, and go on until then.
// The link to the source ends some time after its setting has changed. The nodes run the real
// Runner and Monitor. Some applications write to a server in offline mode, or commit with XA COMMIT
// on a read-only source, and kingbus cannot end all of their connections. Some sources are stopped
// while applications write, with or without a link. Some refuse the connections of kingbus although
// they work, and some have a timeout for semi-sync. A crash loses what a server has not synced.
// A third of the histories have kingbus_source_syncs = innodb: see modelbinlogsync_test.go.
//
// No server may become writable while another one is, or without all confirmed transactions. One
// switch promotes at most one server. The commits of the source always wait for kingbus. In the end,
// one server accepts writes, and no confirmed transaction is lost. world.replaces has the rules for
// commits that a source has confirmed without kingbus, and world.checkSuspicion those for suspect replicas.
func TestModel(t *testing.T) {
	need.NoRace(t)
	need.Simulation(t)
	runModel(t, false, need.Size(t, 1, need.More[uint64](t, 3, 40)))
}

// TestModelMaria does the same with MariaDB servers: see modelmaria_test.go.
func TestModelMaria(t *testing.T) {
	need.NoRace(t)
	need.Simulation(t)
	runModel(t, true, need.Size(t, 0, need.More[uint64](t, 2, 40)))
}

// TestModelRaces runs one history for the race detector, which makes it many times as slow.
func TestModelRaces(t *testing.T) {
	need.Simulation(t)
	need.Long(t)
	runModel(t, true, 1)
}

// longModel declares a test that plays scenes in the model. Each takes seconds, so only the full tier runs it.
func longModel(t *testing.T) {
	t.Helper()
	need.NoRace(t)
	need.Simulation(t)
	t.Attr(need.Attribute, need.AttrSeed) // the world takes it later
	need.Long(t)
}

func runModel(t *testing.T, maria bool, histories uint64) {
	// A seed nearly always repeats its history: see pauseOf and pollEvery. The runtime still chooses among
	// the ready cases of a select at random, and may preempt a goroutine.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	first, runs := cmp.Or(*modelFirst, seed.Of(t)), cmp.Or(*modelRuns, histories)
	excepted := 0
	for seed := first; seed < first+runs; seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed, maria)
				w.run()
				excepted += w.excepted
			})
		})
		if !ok {
			t.Fatalf("run it again: go test ./internal/failover/switchover -run '%s$' -histories 1 -first %d",
				t.Name(), seed)
		}
	}
	t.Logf("%d failovers in %d histories have lost commits under the documented exception", excepted, runs)
}

// world has the real state, which the members may not know.
type world struct {
	t     *testing.T
	log   *slog.Logger
	text  *bytes.Buffer // everything that log has written
	group sync.WaitGroup
	over  chan struct{}
	seed  uint64

	mu        sync.Mutex
	rng       *rand.Rand
	members   []*member
	leader    *member
	settings  meta.Settings   // the committed settings
	records   *roster.Roster  // the same, decoded
	stored    gtid.Set        // transactions in the stream
	source    mysqlctl.Server // the source that the stream followed last
	binlog    []logged        // the transactions in the stream, in their order
	machines  []*machine
	confirmed gtid.Set
	promoted  map[uint64]string // promoted server of each switch
	calm      bool              // whether faults have ended
	eager     bool              // whether applications use each chance to write
	with      trouble           // during the present change of the source
	flushed   gtid.Set          // transactions that change no data
	faithful  bool              // replicas stay with a node that does not answer, as with MySQL's defaults
	wrong     error
	maria     bool // whether the servers are MariaDB
	handsOver bool // whether a handover runs

	semiSync  bool             // of the source, when the last link began
	said      verdict.LossCode // the verdict that last allowed an automatic failover
	excepted  int              // failovers that have lost commits under the documented exception
	hook      func()           // runs as the hook before a switch; may be nil
	hookError error            // of that hook
	noted     []journal.Kind
	noProxy   bool         // the proxy for the link has failed
	epoch     uint64       // counts the links
	file      int          // index of the binlog file that the last link has read
	rejoin    atomic.Value // kingbus_rejoin
	// twoVoters makes one member count as a learner.
	twoVoters atomic.Bool
	innoDB    atomic.Bool // kingbus_source_syncs
	// afterCrash is that value of kingbus_failover_accept_loss.
	afterCrash atomic.Bool
	// linkVariables are assignments that the stream shows as variables of the source.
	linkVariables string
	// archived has the errant transactions in the archive. noArchive makes it fail, and tested gives it a backup.
	archived          gtid.Set
	copiedOut         gtid.Set // the last ones that a server has handed out
	noArchive, tested bool
	// script replaces the ending; may be nil.
	script func(context.Context)
	// atSyncs runs after each statement about syncs, with the mutex; may be nil.
	atSyncs func(m *machine, point string)
	// atPromotion runs after each statement of a promotion, with the mutex; may be nil.
	atPromotion func(m *machine, sql string)
	// interrupt runs at each point of a rewind, with the mutex; may be nil.
	interrupt func(point string)
}

// followed is the setting of the source.
type followed struct {
	Server  string
	Stopped bool
}

const followKey = "follow"

func followedIn(s meta.Settings) followed {
	name := strings.Trim(string(s.Values[followKey]), `"`)
	server, stopped := strings.CutSuffix(name, " stopped")
	return followed{server, stopped}
}

func (f followed) value() json.RawMessage {
	if f.Stopped {
		return meta.Encode(f.Server + " stopped")
	}
	return meta.Encode(f.Server)
}

// pause sleeps for a random time.
func (w *world) pause(least, most time.Duration) {
	w.mu.Lock()
	d := least + time.Duration(w.rng.Int64N(int64(most-least)))
	w.mu.Unlock()
	time.Sleep(d)
}

// pauseOf is pause for goroutines that may wake at the same time. The timers of all nodes fire at full
// seconds, and the runtime orders such goroutines at random. So each pause depends only on the time and
// on who waits, not on the order of the calls.
func (w *world) pauseOf(who string, least, most time.Duration) {
	own := rand.NewPCG(w.seed<<32|uint64(crc32.ChecksumIEEE([]byte(who))), uint64(time.Now().UnixNano()))
	time.Sleep(least + time.Duration(own.Uint64()%uint64(most-least)))
}

// chance returns true with the given probability, or false if faults have ended.
func (w *world) chance(p float64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.Float64() < p && !w.calm
}

func (w *world) machine(name string) *machine {
	for _, m := range w.machines {
		if m.Name == name {
			return m
		}
	}
	return nil
}

func (w *world) failed(format string, args ...any) {
	if w.wrong == nil {
		w.wrong = fmt.Errorf(format, args...)
		w.log.Error("the first problem", "error", w.wrong)
	}
}

// confirm records that a client has got the confirmation of its commit.
func (w *world) confirm(set gtid.Set) { w.confirmed = plus(w.confirmed, set) }

// opens checks that a server may become writable now.
func (w *world) opens(m *machine) {
	sw, err := w.records.Switch()
	if err != nil {
		w.failed("%w", err)
		return
	}
	w.log.Info("a server becomes writable", "server", m.Name, "switch", sw, "follow", followedIn(w.settings))
	for _, other := range w.machines {
		lost := w.settings.Values[roster.FencePrefix+other.Name] != nil ||
			sw != nil && (sw.Failover && other.Name == sw.From || other.Name == sw.To && w.givenUp(sw))
		if other != m && other.up && !other.readOnly && !lost {
			w.failed("%s becomes writable, and %s is: %+v", m.Name, other.Name, sw)
		}
	}
	m.checkWhole("becomes writable")
	m.checkDurable()
	if !m.semiSync && w.with != noSemiSync {
		w.failed("%s becomes writable, and its commits do not wait for kingbus: %+v", m.Name, sw)
	}
	if lacks := w.confirmed.Subtract(m.executed); !lacks.IsEmpty() {
		w.failed("%s becomes writable without the confirmed transactions %s: %+v", m.Name, lacks, sw)
	}
	if sw == nil || sw.Step != roster.StepPromote {
		return
	}
	if first := w.promoted[sw.ID]; sw.To != m.Name || first != "" && first != m.Name {
		w.failed("%s is promoted, and %q was: %+v", m.Name, first, sw)
	}
	if s, _ := w.records.Server(m.Name); s.Priority == mysqlctl.Never {
		w.failed("%s is promoted, although its priority is never: %+v", m.Name, sw)
	}
	if m.holes {
		w.failed("%s is promoted after a crash without the sync of its binlog: %+v", m.Name, sw)
	}
	if sw.Automatic && w.machine(sw.From).restored {
		w.failed("a failover undoes the restore of %s: %+v", sw.From, sw)
	}
	w.checkSuspicion(m, sw)
	w.promoted[sw.ID] = m.Name
	w.replaces(m, sw)
	if from := w.machine(sw.From); sw.Failover && !followedIn(w.settings).Stopped || !sw.Failover && !from.readOnly {
		w.failed("%s is promoted, but %s is not fenced: %+v", m.Name, sw.From, sw)
	}
}

// givenUp reports whether kingbus may have stopped waiting for the server that it promotes. The server
// may accept writes then.
func (w *world) givenUp(sw *roster.Switch) bool {
	for _, m := range w.members {
		if m.ahead.Abs() > time.Second { // its clock ends the wait at any time
			return sw.Step == roster.StepUndo
		}
	}
	now := time.Now().Add(3 * time.Second)
	return sw.Step == roster.StepUndo && now.After(sw.Deadline(now).Add(promoteTime))
}

func newWorld(t *testing.T, seed uint64, maria bool) *world {
	text := &bytes.Buffer{}
	w := &world{
		t:        t,
		seed:     seed,
		text:     text,
		log:      slog.New(slog.NewTextHandler(text, nil)),
		over:     make(chan struct{}),
		rng:      rand.New(rand.NewPCG(seed, 7)),
		promoted: map[uint64]string{},
		maria:    maria,
		semiSync: true,
	}
	w.afterCrash.Store(w.seed%2 == 0)
	values := map[string]json.RawMessage{followKey: followed{Server: "db1"}.value()}
	for i := range 3 {
		name := fmt.Sprintf("db%d", i+1)
		m := &machine{w: w, up: true, cut: map[*member]bool{}, ahead: w.skew(), began: 1000, replica: i > 0}
		m.waits = make(chan struct{})
		m.timesOut = w.rng.IntN(4) == 0
		m.settings = settings{
			readOnly:       i > 0,
			startsReadOnly: i > 0 || m.timesOut,
			replicating:    i > 0,
			semiSync:       i == 0,
		}
		m.Server = mysqlctl.Server{
			Name: name,
			Host: name,
			Port: 3306,
			User: "u",
			UUID: fmt.Sprintf("%08d-1111-2222-3333-444444444444", i+1),
		}
		if maria {
			m.UUID = fmt.Sprintf("server-id-%d", i+1)
		}
		w.machines, values[roster.ServerPrefix+name] = append(w.machines, m), meta.Encode(m.Server)
		w.members = append(w.members, &member{
			w: w, name: fmt.Sprintf("n%d", i+1), ahead: w.skew(), elected: make(chan struct{}),
		})
	}
	w.settings, w.source = meta.Settings{Revision: 1, Values: values}, w.machines[0].Server
	w.records = roster.Read(w.settings)
	return w
}

// skew returns the error of a clock: mostly small, sometimes hours.
func (w *world) skew() time.Duration {
	limit := time.Second
	if w.rng.IntN(3) == 0 {
		limit = 5 * time.Hour
	}
	return time.Duration(w.rng.Int64N(int64(2*limit))) - limit
}

// run causes faults for ten minutes, and then checks that the system recovers.
func (w *world) run() {
	ctx, cancel := context.WithCancel(context.Background())
	w.elect(w.members[0])
	for _, m := range w.members {
		m.runner = m.newRunner()
		m.runner.skipBacklog = 1
	}
	w.locked(func() { w.boot(ctx) })
	for _, m := range w.members {
		w.group.Go(func() { _ = m.runner.Run(ctx) })
		w.group.Go(func() { _ = rejoin.NewAutomatic(m.runner.rejoiner, m.runner.cfg.Log, w.note).Run(ctx) })
		w.repeat(ctx, 5*time.Millisecond, 50*time.Millisecond, func() {
			m.pull() // first, so that the link learns of a change later than the Runner
			m.apply()
		})
		w.repeat(ctx, 400*time.Millisecond, 600*time.Millisecond, func() { m.watch(ctx) })
		w.repeat(ctx, time.Second, 3*time.Second, m.report) // changes are sent at once
	}
	for _, m := range w.machines {
		w.repeat(ctx, 20*time.Millisecond, 200*time.Millisecond, func() { w.locked(m.write) })
		w.repeat(ctx, 10*time.Millisecond, 300*time.Millisecond, func() { w.locked(m.replicate) })
	}
	w.setRejoin(ctx, []string{variable.RejoinOff, variable.RejoinRewind, variable.RejoinRewind}[w.seed%3])
	if w.seed%3 == 2 && w.script == nil {
		w.acceptUnseen(ctx)
	}
	if w.seed%3 == 2 && w.script == nil && !w.maria {
		w.locked(func() { w.tested = w.seed%2 == 0 })
		w.useSourceSyncs(ctx)
	}
	for began := time.Now(); time.Since(began) < 10*time.Minute && w.good() && !w.calm; w.pause(0, 20*time.Second) {
		w.fault(ctx)
	}
	w.locked(func() { w.calm = true })
	w.heal()
	for late := time.Now().Add(20 * time.Minute); w.good(); time.Sleep(time.Second) {
		problem := w.settled()
		if problem == nil {
			break
		}
		if time.Now().After(late) {
			w.locked(func() { w.failed("the system does not recover: %w", problem) })
			break
		}
		w.operate(ctx)
	}
	if w.script != nil {
		w.script(ctx)
	} else if w.good() {
		w.endSourceSyncs(ctx)
		w.setRejoin(ctx, variable.RejoinOff)
		w.ending(ctx)
	}
	w.locked(func() { w.t.Logf("fingerprint of the history: %016x", w.rng.Uint64()) })
	cancel()
	close(w.over)
	w.group.Wait()
	if w.wrong != nil {
		lines := strings.Split(w.text.String(), "\n")
		w.t.Errorf("%s\n%v", strings.Join(lines[max(0, len(lines)-150):], "\n"), w.wrong)
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) good() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wrong == nil
}

func (w *world) repeat(ctx context.Context, least, most time.Duration, f func()) {
	var own *rand.Rand
	w.locked(func() { own = rand.New(rand.NewPCG(w.rng.Uint64(), 7)) })
	w.group.Go(func() {
		for ctx.Err() == nil {
			time.Sleep(least + time.Duration(own.Int64N(int64(most-least))))
			f()
		}
	})
}

// settled returns the remaining problem after the faults have ended, or nil.
func (w *world) settled() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	sw, err := w.records.Switch()
	if err != nil || sw != nil && !sw.Ended() {
		return fmt.Errorf("a switch is in progress: %+v %w", sw, err)
	}
	source := w.machine(followedIn(w.settings).Server)
	if lost := w.confirmed.Subtract(w.stored); !lost.IsEmpty() {
		return fmt.Errorf("the stream lacks the confirmed transactions %s", lost)
	}
	if w.leader.linked != source || source.readOnly || !source.executed.ContainsSet(w.confirmed) {
		return fmt.Errorf("%s should accept writes, with all that was confirmed; read-only: %v, followed: %v; %+v",
			source.Name, source.readOnly, w.leader.linked == source, followedIn(w.settings))
	}
	for _, m := range w.machines {
		if rewind, unfinished := w.records.Unfinished(m.Server); unfinished {
			return fmt.Errorf("a rewind is not finished: %+v", rewind)
		}
		if m.skips || w.records.SkipsSyncs(m.UUID) {
			return fmt.Errorf("%s skips syncs, or has a record of that", m.Name)
		}
		if m != source && m.replicating && m.semiSync {
			return fmt.Errorf("the applier of %s waits for semi-sync", m.Name)
		}
		if m != source && !m.readOnly {
			return fmt.Errorf("%s accepts writes, too", m.Name)
		}
	}
	return nil
}

// heal ends all faults.
func (w *world) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.machines {
		clear(m.cut)
		m.rejects = false
		m.start()
	}
	for _, m := range w.members {
		m.cut, m.frozen = false, false
	}
}

// fault causes a random fault, which heals after a while, or an action of an operator.
func (w *world) fault(ctx context.Context) {
	w.mu.Lock()
	m, n := w.machines[w.rng.IntN(3)], w.members[w.rng.IntN(3)]
	if w.rng.IntN(2) == 0 {
		m = w.machine(followedIn(w.settings).Server)
	}
	kind, length := w.rng.IntN(10), time.Duration(w.rng.Int64N(int64(90*time.Second)))
	if w.rng.IntN(2) == 0 {
		length /= 20
	}
	w.mu.Unlock()
	later := func(f func()) {
		w.group.Go(func() {
			select {
			case <-time.After(length):
				w.locked(f)
			case <-w.over:
			}
		})
	}
	switch kind {
	case 0, 1:
		w.locked(m.crash)
		later(m.start)
	case 2:
		w.locked(func() {
			for _, n := range w.members {
				m.cut[n] = true
			}
			m.rejects = w.rng.IntN(2) == 0
		})
		later(func() {
			clear(m.cut)
			m.rejects = false
		})
	case 3:
		w.locked(func() { m.cut[n] = true })
		later(func() { delete(m.cut, n) })
	case 4:
		w.elect(n)
	case 5, 6:
		w.operate(ctx)
	case 7:
		m = w.machines[(slices.Index(w.machines, m)+1)%3] // rather not the source
		_, _ = n.runner.fleet.Store.Begin(ctx, roster.Switch{To: m.Name, Seconds: 10}, n.clock())
	case 8:
		w.locked(func() { m.stop(length / 4) })
	case 9: // the link ends first
		w.locked(func() { n, m.cut[w.leader] = w.leader, true })
		w.pause(0, 4*time.Second)
		w.locked(func() { m.stop(length / 4) })
		later(func() { delete(m.cut, n) })
	}
	w.log.Info("fault", "kind", kind, "server", m.Name, "node", n.name, "length", length)
}

// operate acts like an operator, who checks the last switch and restores servers.
func (w *world) operate(ctx context.Context) {
	w.mu.Lock()
	leader := w.leader
	w.mu.Unlock()
	limit, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	sw, err := leader.runner.fleet.Store.Switch()
	if err != nil || sw != nil && !sw.Ended() && !sw.Lost() {
		return
	}
	w.verifyCrashed(limit, leader)
	f := followedIn(leader.Settings())
	w.mu.Lock()
	source := w.machine(f.Server)
	lost, short := !source.up, source.short()
	w.mu.Unlock()
	if lost || short {
		defer func() { // last, because no server rejoins during a switch
			want := roster.Switch{Failover: true, Force: short, Seconds: 60}
			_, _ = leader.runner.fleet.Store.Begin(limit, want, leader.clock())
		}()
	}
	if lost || short && (sw == nil || sw.Step != roster.StepFailed) { // otherwise, no replica may be ready
		return
	}
	for _, m := range w.machines {
		w.mu.Lock()
		idle := m != source && m.up && !m.replicating
		w.mu.Unlock()
		if !idle {
			continue
		}
		err := leader.parts().Attach(limit, m.Name)
		if errors.Is(err, mysqlctl.ErrSpared) { // the operator kills the server, and starts it again
			w.locked(func() {
				m.crash()
				m.start()
			})
		}
		// The operator rebuilds the server.
		if (errors.Is(err, rejoin.ErrSurplus) || errors.Is(err, roster.ErrNeedsCopy)) &&
			leader.runner.fleet.Store.TakeOver(limit, m.Server) == nil {
			w.locked(func() {
				if m.readOnly && w.machine(followedIn(w.settings).Server) != m {
					m.replaceBinlog(w.stored)
					m.waiting, m.client, m.torn = gtid.Set{}, 0, false
				}
			})
			w.acceptHoles(limit, m)
		}
	}
}

// replicate copies all transactions from a node of kingbus.
func (m *machine) replicate() {
	if m.feeder != nil && m.feeder.frozen {
		if m.w.faithful {
			return
		}
		m.feeder = nil // any other node
	}
	if m.up && m.replicating {
		m.checkWhole("replicates")
	}
	blocked := !m.receives() || m.backup != "" || m.semiSync // its own commits wait
	if !m.up || m.stopping || !m.replicating || m.lags || blocked || m.executed.ContainsSet(m.w.stored) {
		return
	}
	if own := m.executed.Subtract(m.w.stored); m.errant || m.w.flushed.ContainsSet(own) {
		m.noteUnsynced()
		m.executed = plus(m.executed, m.w.stored)
	}
}

// sourceEnd returns the position after a set of transactions.
func sourceEnd(set gtid.Set) binlog.Position {
	return binlog.Position{File: "binlog.000001", Pos: 4 + set.Count()}
}
