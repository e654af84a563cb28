package switchover

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// member is a node of the model. It is also the Stream of its own Runner. The world's mutex guards
// it.
type member struct {
	w      *world
	name   string
	ahead  time.Duration // error of its clock
	runner *Runner
	port   drainedPort
	window atomic.Bool // kingbus_primary_accept_window

	// What a restart replaces: see boot.
	monitor *detect.Monitor
	reports *meta.Reports
	halt    context.CancelFunc

	// The state that it has applied.
	settings meta.Settings
	stored   gtid.Set
	source   mysqlctl.Server
	epoch    uint64
	file     int

	leads   context.Context // ends when the member notices that it is no longer the leader
	cancel  context.CancelFunc
	elected chan struct{} // closed and replaced when it becomes the leader
	cut     bool          // reports from the other members
	frozen  bool          // its process is stopped
	linked  *machine      // the source that it follows
	since   time.Time
	// unlinked is the time since which it is the leader without a connection to the source. closed means
	// that the source's side has closed the connection without a word.
	unlinked time.Time
	closed   bool
	said     detect.ReachReport // its report about the source
	drained  time.Time          // see Link
	heard    bool               // another member reports a link
}

// pollEvery is no divisor of a second. Otherwise, a poll and a time limit could end at the same time,
// in a random order.
const pollEvery = 20*time.Millisecond + 14*time.Nanosecond

func (m *member) clock() time.Time { return time.Now().Add(m.ahead) }

// elect makes a member the leader. The old leader notices this late. Until then, it may be cut
// off, and its process may be stopped for a while.
func (w *world) elect(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.leader
	stopping := slices.ContainsFunc(w.machines, func(m *machine) bool { return m.stopping })
	if old == m || m.cut || m.frozen || stopping { // a new leader cannot connect to a source that stops
		return
	}
	if old != nil {
		cancel, cut, stop := old.cancel, w.rng.IntN(2) == 0 && !w.calm, time.Duration(0)
		old.cut = cut
		if cut && w.rng.IntN(2) == 0 {
			old.frozen, stop = true, time.Duration(w.rng.Int64N(int64(2*time.Minute)))
		}
		late := time.Duration(w.rng.Int64N(int64(15 * time.Second)))
		w.group.Go(func() {
			w.sleep(stop)
			w.locked(func() { old.frozen = false })
			w.sleep(late)
			cancel()
			if cut {
				w.locked(func() { old.cut = false })
			}
		})
	}
	w.leader = m
	m.applyLocked()
	m.leads, m.cancel = context.WithCancel(context.Background())
	m.unlinked = time.Now()
	close(m.elected)
	m.elected = make(chan struct{})
	w.log.Info("leader", "node", m.name)
}

// sleep waits for d, or until the history is over.
func (w *world) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-w.over:
	}
}

// awake waits while the process of the member is stopped. Everything that leaves the process calls it.
func (m *member) awake() {
	for frozen := true; frozen; {
		m.w.locked(func() { frozen = m.frozen })
		if frozen {
			m.w.sleep(5 * pollEvery)
		}
	}
}

func (m *member) applyLocked() {
	m.settings, m.stored, m.source, m.epoch = m.w.settings, m.w.stored, m.w.source, m.w.epoch
	m.file = m.w.file
}

// apply applies the committed changes.
func (m *member) apply() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.cut && !m.frozen {
		m.applyLocked()
	}
}

// pull follows the source, and acknowledges stored transactions.
func (m *member) pull() {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	f := followedIn(m.settings)
	s := w.machine(f.Server)
	if m.linked != nil && (f.Stopped || s != m.linked) && w.rng.IntN(4) > 0 { // the link ends a little later
		f.Stopped, s = false, m.linked
	}
	if w.leader != m || f.Stopped || w.noProxy || !s.up || s.cut[m] && !s.stopping || // see stop
		m.linked != s && !s.inPlace().ContainsSet(w.stored) {
		if m.linked != nil || w.leader != m {
			m.closed = w.leader == m && m.linked == s && s.refuses(m) && !s.ended
			m.linked, m.unlinked = nil, time.Now()
		}
		return
	}
	if m.linked != s && s.stopping {
		return
	}
	if m.linked != s {
		m.linked, m.since, m.drained = s, time.Now(), time.Time{}
		w.source, w.semiSync = s.Server, s.semiSync
		w.epoch++
		w.file = len(s.files)
	}
	if w.innoDB.Load() { // only this setting rotates the binlog of the source
		w.file = len(s.files)
	}
	if s.full || time.Now().Before(s.slowUntil) {
		return
	}
	if !s.waiting.IsEmpty() && w.stored.ContainsSet(s.waiting) {
		s.finish()
	}
	for _, set := range []gtid.Set{s.executed, s.waiting} {
		if !w.stored.ContainsSet(set) {
			w.store(set, "")
		}
	}
	m.applyLocked()
}

// watch does the same as package node: it reports whether the source is silent, and begins a
// failover.
func (m *member) watch(ctx context.Context) {
	m.awake()
	if now := m.runner.fleet.Now(); now.Revision < 1<<32 { // a scene of the emergency invents a higher one
		m.port.drainer.Follow(now)
	}
	w := m.w
	w.mu.Lock()
	m.heard = !m.cut && w.leader != m && w.leader.linked != nil
	s := w.machine(followedIn(m.settings).Server)
	m.said = detect.ReachReport{Silent: s.refuses(m) || s.cut[m], Refused: s.refuses(m)}
	if s.standby == m {
		m.said = detect.ReachReport{Reaches: new(true), Locked: true}
	}
	address := s.Address()
	if w.noProxy {
		address, m.said = "proxy:3306", detect.ReachReport{Silent: true, Refused: true}
	}
	leads := m.leads != nil && m.leads.Err() == nil
	e := detect.Evidence{Linked: m.linked != nil, Since: time.Since(m.unlinked), Closed: m.closed && m.said.Refused}
	var members []cluster.MemberStatus
	reports := map[string]*detect.ReachReport{}
	for _, other := range w.members { // the reports of the others may arrive late
		members = append(members, cluster.MemberStatus{Member: cluster.Member{Name: other.name}, Self: other == m})
		reports[other.name] = &other.said
	}
	e.Count(members, reports, m.said)
	begin := leads && m.said.Silent && !followedIn(m.settings).Stopped && e.Lost()
	monitor, refused := m.monitor, m.said.Refused
	w.mu.Unlock()
	if !begin || monitor.Alive(ctx, &detect.LifeCheck{}, address, refused) != nil {
		return
	}
	last, err := m.runner.fleet.Now().Unattended()
	if err != nil || !detect.MayFailOver(last, m.clock()) || m.objection() != nil {
		return
	}
	_, _ = m.runner.fleet.Store.Begin(ctx, roster.Switch{Failover: true, Automatic: true, Seconds: 60}, m.clock())
}

// address returns host:port of the server that the cluster should follow.
func (m *member) address() string { return m.w.machine(followedIn(m.Settings()).Server).Address() }

func (m *member) parts() parts { return m.runner.parts() }

func (m *member) newRunner() *Runner {
	set := func(ctx context.Context, settings meta.Keeper, change func(*followed)) error {
		return meta.Decide(ctx, settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
			f := followedIn(now)
			was := f
			change(&f)
			if f == was {
				return nil, nil
			}
			return map[string]json.RawMessage{followKey: f.value()}, nil
		})
	}
	host := &stubHost{
		source: func() string {
			m.awake()
			return m.address()
		},
		attach: m.attach, nodes: m.nodes, link: m.link, hook: m.hook, here: mysqlctl.Node{Host: m.name, Port: 3306},
		failover: variable.FailoverAuto, rejoin: m.w.rejoinMode, innoDB: &m.w.innoDB, afterCrash: &m.w.afterCrash,
		window: &m.window,
		approach: func(s mysqlctl.Server) {
			m.w.locked(func() {
				to := m.w.machine(s.Name)
				to.approached = to.approached || to.readOnly
			})
		},
		follow: func(ctx context.Context, settings meta.Keeper, s mysqlctl.Server) error {
			return set(ctx, settings, func(f *followed) { *f = followed{Server: s.Name} })
		},
		refollow: func(ctx context.Context, settings meta.Keeper) error {
			return set(ctx, settings, func(f *followed) { f.Stopped = false })
		},
		unfollow: func(ctx context.Context, settings meta.Keeper) error {
			if err := set(ctx, settings, func(f *followed) { f.Stopped = true }); err != nil {
				return err
			}
			for {
				m.w.mu.Lock()
				ended := m.linked == nil
				m.w.mu.Unlock()
				if ended || ctx.Err() != nil {
					return ctx.Err()
				}
				time.Sleep(pollEvery / 2)
			}
		},
	}
	cfg := configOf(fleet.New(m, host, m.w.dial(m, "runner")), m.w.log.With("node", m.name))
	cfg.Fleet.Binlog = m.w.readBinlog
	cfg.Rejoiner = rejoin.NewRejoiner(cfg.Fleet, engine{m}, vault{m.w})
	cfg.Ports, m.port.drainer = m.ports, routing.NewDrainer(&m.port)
	r := NewRunner(cfg)
	r.cfg.Objection, r.cfg.Former, r.cfg.Note, r.now = m.objection, m.former, m.w.note, m.clock
	r.cfg.AwaitsReturn = m.awaitsReturn
	return r
}

func (m *member) link() fleet.Link {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	l := fleet.Link{Stopped: followedIn(m.settings).Stopped, Followed: m.heard && m.w.leader != m, Drained: m.drained}
	source := m.w.machine(followedIn(m.settings).Server)
	l.Diverged = source.short()
	l.Short = l.Diverged && m.w.leader == m && !l.Stopped && !source.cut[m]
	l.Cut = 1 // see beforeEnd
	if l.Short {
		l.Refusal = "behind"
	}
	if m.linked != nil {
		l.Since, l.Followed, l.Guarantee = m.since, true, m.linked.guarantee()
	}
	return l
}

func (m *member) hook(_ context.Context, event string, _ roster.Switch) (err error) {
	var hook func()
	m.w.locked(func() { hook, err = m.w.hook, m.w.hookError })
	if hook != nil && event == fleet.EventBefore {
		hook()
	}
	return err
}

func (m *member) nodes() (out []mysqlctl.Node) {
	for _, n := range m.w.members {
		out = append(out, mysqlctl.Node{Host: n.name, Port: 3306})
	}
	return out
}

// attach creates an account, which needs a majority.
func (m *member) attach(ctx context.Context, name string) (mysqlctl.Replication, error) {
	how := mysqlctl.Replication{
		Nodes: m.nodes(), Here: mysqlctl.Node{Host: m.name, Port: 3306}, User: "r", Password: rand.Text(),
	}
	return how, meta.Decide(ctx, m, func(meta.Settings) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{"account/" + name: meta.Encode(how.Password)}, nil
	})
}

// Lead implements Stream.
func (m *member) Lead(ctx context.Context) (context.Context, error) {
	for ctx.Err() == nil {
		m.w.mu.Lock()
		leads, elected := m.leads, m.elected
		m.w.mu.Unlock()
		if leads != nil && leads.Err() == nil {
			return leads, nil
		}
		select {
		case <-elected:
			m.w.pauseOf(m.name+"lead", time.Millisecond, 200*time.Millisecond)
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

// CatchUp implements Stream. Without a majority, it waits. An old leader learns that it was replaced.
func (m *member) CatchUp(ctx context.Context) error {
	m.awake()
	for ctx.Err() == nil {
		m.w.pauseOf(m.name+"catch up", time.Millisecond, 20*time.Millisecond)
		m.w.mu.Lock()
		cut := m.cut
		if !cut {
			m.applyLocked()
			if m.cancel != nil && m.w.leader != m {
				m.cancel()
			}
		}
		m.w.mu.Unlock()
		if !cut {
			return nil
		}
	}
	return ctx.Err()
}

// Status implements Stream.
func (m *member) Status() stream.Status {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	version, name := "9.7.4", "source"
	if m.w.maria {
		version, name = "11.8.9-MariaDB", "master"
	}
	enabled := "OFF"
	if m.w.semiSync {
		enabled = "ON"
	}
	st := stream.Status{
		Epoch: m.epoch, Executed: m.stored, SourceEnd: sourceEnd(m.stored), Now: time.Now(),
		Transactions: m.stored.Count(),
		Source: stream.Source{
			UUID: m.source.UUID, Host: m.source.Host, Port: m.source.Port, Version: version,
			Variables: map[string]string{"rpl_semi_sync_" + name + "_enabled": enabled},
		},
	}
	for assignment := range strings.FieldsSeq(m.w.linkVariables) {
		name, value, _ := strings.Cut(assignment, "=")
		st.Source.Variables[name] = value
	}
	st.Node.Format, st.Rewinds = formats.Newest, history.Rewinds(m.settings.Values[history.RewoundKey])
	st.SourceEnd.File, st.Node.Voter = fileName(m.file), true
	if !m.cut {
		st.Node.LeaderID = 1
	}
	return st
}

// Changed implements Stream.
func (m *member) Changed() <-chan struct{} {
	changed := make(chan struct{})
	time.AfterFunc(pollEvery, func() { close(changed) })
	return changed
}

// SettingsChanged implements Stream.
func (m *member) SettingsChanged() <-chan struct{} { return m.Changed() }

// Settings implements Stream.
func (m *member) Settings() meta.Settings {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.settings
}

// AwaitSettings implements Stream.
func (m *member) AwaitSettings(ctx context.Context, after uint64) (meta.Settings, error) {
	for {
		if now := m.Settings(); now.Revision != after {
			return now, nil
		}
		if ctx.Err() != nil {
			return m.Settings(), context.Cause(ctx)
		}
		time.Sleep(pollEvery)
	}
}

var errCut = errors.New("there is no leader")

// ChangeSettings implements Stream. The answer may get lost, and the leader may change afterwards.
func (m *member) ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) error {
	w := m.w
	m.awake()
	w.pauseOf(fmt.Sprint(m.name, slices.Sorted(maps.Keys(values))), time.Millisecond, 20*time.Millisecond)
	if err := m.commit(revision, values); err != nil {
		if errors.Is(err, errCut) {
			w.pause(time.Second, 5*time.Second)
		}
		return err
	}
	if w.chance(0.25) {
		w.mu.Lock()
		next := w.members[w.rng.IntN(len(w.members))]
		w.mu.Unlock()
		w.elect(next)
	}
	if w.chance(0.03) {
		return meta.ErrUncertain
	}
	return ctx.Err()
}

func (m *member) commit(revision uint64, values map[string]json.RawMessage) error {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if m.cut {
		return errCut
	}
	if revision != w.settings.Revision {
		return meta.ErrChanged
	}
	next := maps.Clone(w.settings.Values)
	for key, value := range values {
		next[key] = value
		if value == nil {
			delete(next, key)
		}
	}
	w.settings = meta.Settings{Revision: revision + 1, Values: next}
	before := w.records.Last()
	w.records = roster.Read(w.settings)
	w.checkDrain(before, w.records.Last())
	w.checkBinlogSync()
	m.applyLocked()
	return nil
}

func (*member) FindGTID(context.Context, gtid.GTID) (stream.Place, error) {
	return stream.Place{}, stream.ErrNotYet
}
