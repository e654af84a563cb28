package semisync

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/acking"
)

// The packet format (plugin/semisync/semisync.h).
const (
	magic       = 0xef // first byte of the header and of an acknowledgement
	headerSize  = 2    // u8 magic, u8 flag
	flagAsk     = 1 << 0
	maxFileName = 511 // bytes; a source refuses longer names (FN_REFLEN)
)

// Replica makes kingbus a semi-sync replica of its source. It observes hook.Transaction,
// hook.RelayIO and hook.Storage. It is safe for concurrent use.
type Replica struct {
	hook.NoTransaction
	hook.NoRelayIO
	hook.NoStorage
	stream  Binlog
	cluster Cluster // may be nil
	log     *slog.Logger
	now     func() time.Time
	// repeatTime is the constant of that name, except in tests.
	repeatTime time.Duration

	mu       sync.Mutex
	conn     *connection // nil if not connected
	link     *answers    // state of conn; nil if not connected, or if the source has no semi-sync
	chain    *chain
	durable  binlog.Position // the source's position up to which everything is durable
	held     bool            // whether it was logged that the source waits for replicas
	status   Status
	decision decision
}

// Status describes a Replica for operators.
type Status struct {
	Mode acking.Mode `json:"mode"`
	// Offered means that the source has semi-sync. Enabled means that it is enabled there.
	Offered bool  `json:"offered"`
	Enabled bool  `json:"enabled"`
	State   State `json:"state"`
	Code    Code  `json:"code"` // State for programs
	// Wanted is how many replicas must acknowledge a transaction at the source. Clients is how many
	// semi-sync replicas the source has. kingbus counts as one, however many replicas it has
	// itself, and its stale links do not count.
	Wanted  int `json:"wanted_replicas"`
	Clients int `json:"clients"`
	// Noticed is the last change at the source for which kingbus connected again, to begin or end
	// semi-sync.
	Noticed   string    `json:"noticed,omitempty"`
	NoticedAt time.Time `json:"noticed_at,omitzero"`
	// Since is when this node first saw State. FellBack is how often the source has fallen back
	// while this node followed it, according to the source's counter.
	Since    time.Time `json:"since,omitzero"`
	FellBack uint64    `json:"fell_back"`
	// Risks lists reasons why a confirmed transaction could be lost with the source. It is empty in
	// StateWaiting if kingbus has every confirmed transaction.
	Risks    []string `json:"risks,omitempty"`
	bypasses []string // see Guarantee
	// Asked counts events that asked for an acknowledgement. Acknowledged counts the
	// acknowledgements. One acknowledgement can cover many events.
	Asked        uint64 `json:"asked"`
	Acknowledged uint64 `json:"acknowledged"`
	// Last is the position in the last acknowledgement.
	Last   binlog.Position `json:"last,omitzero"`
	LastAt time.Time       `json:"last_at,omitzero"`
	// Chain describes the replicas for which acknowledgements wait. It is nil if they wait for
	// none.
	Chain *ChainStatus `json:"chain,omitempty"`
}

// ChainStatus describes acknowledgements that wait for replicas.
type ChainStatus struct {
	acking.ChainSettings
	State ChainState `json:"state"`
	Code  ChainCode  `json:"code"` // State for programs
	// Waiting is how many acknowledgements wait. Since is when the oldest began to wait.
	Waiting int       `json:"waiting"`
	Since   time.Time `json:"since,omitzero"`
	// Degraded is how often replicas took so long that the quorum was enough.
	Degraded uint64 `json:"degraded"`
	// Have is what the replicas of all nodes have acknowledged, sorted by name.
	Have []Acknowledged `json:"have"`
}

// Acknowledged is what a replica has: everything up to At in the served binlog. Node is the node to
// which the replica is connected.
type Acknowledged struct {
	Replica string          `json:"replica"`
	Node    string          `json:"node"`
	At      binlog.Position `json:"at"`
}

// answers is the state of one connection to a source that has semi-sync.
type answers struct {
	*connection
	// deferred means that kingbus has not registered as a semi-sync replica: see StateDeferred.
	deferred bool
	acks     *acks
	heard    atomic.Bool   // a packet has arrived since nudge last checked
	sending  sync.Mutex    // held while an acknowledgement is sent
	packet   []byte        // of the last one
	wake     notify.Signal // wakes answer, because an acknowledgement may be due
	waits    notify.Signal // wakes expire, because the deadline of the replicas has changed
	// acknowledged is the position in the last acknowledgement. sent wakes the repeater when it changes.
	acknowledged binlog.Position
	sent         notify.Signal
}

// Observe registers r with all hooks that it needs.
func (r *Replica) Observe(s *hook.Set) {
	s.Transaction = append(s.Transaction, r)
	s.Storage = append(s.Storage, r)
	s.RelayIO = append(s.RelayIO, r)
}

// NewReplica returns a Replica. Observe registers it.
func NewReplica(mode acking.Mode, settings acking.ChainSettings, stream Binlog, log *slog.Logger) *Replica {
	return &Replica{
		stream: stream, log: log, now: time.Now, repeatTime: repeatTime, chain: newChain(settings),
		status: Status{Mode: mode, State: StateOff},
	}
}

// Configure changes the settings. If a new mode needs another connection to the source, kingbus
// connects again.
//
// Call Configure between two entries of the log, at the same place on all nodes. From there on, all
// nodes ask their replicas to acknowledge every transaction.
func (r *Replica) Configure(mode acking.Mode, settings acking.ChainSettings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil && (r.conn.off != (mode == acking.ModeOff) || mode == acking.ModeOn && r.link == nil) {
		r.againLocked(r.conn, "semi-synchronous replication towards the source is set to "+string(mode))
	}
	r.status.Mode = mode
	if settings == r.chain.ChainSettings {
		return
	}
	r.log.Info("acknowledgements to the source have new settings",
		"for", acking.FormatAcknowledge(settings.Replicas), "timeout", settings.Timeout, "on_timeout", settings.Policy)
	if r.chain.configure(settings) {
		r.releasedLocked()
	}
	if r.link != nil { // the new timeout may be shorter
		r.link.waits.Set()
	}
}

// Awaited reports whether commits at the source wait for this node, or may do so.
func (r *Replica) Awaited() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status.State == StateWaiting || r.status.State == StateUnknown
}

// Status returns a snapshot.
func (r *Replica) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	st := r.status
	st.Code = codes[st.State]
	if r.chain.Replicas == 0 {
		return st
	}
	c := &ChainStatus{
		ChainSettings: r.chain.ChainSettings,
		State:         ChainIdle,
		Waiting:       len(r.chain.waiting),
		Degraded:      r.chain.times,
		Have:          []Acknowledged{},
	}
	if c.Waiting > 0 {
		c.Since = r.chain.waiting[0].since
	}
	for name, has := range r.chain.replicas {
		at := binlog.Position{File: has.file, Pos: has.at.pos}
		c.Have = append(c.Have, Acknowledged{Replica: name, Node: has.node, At: at})
	}
	slices.SortFunc(c.Have, func(a, b Acknowledged) int { return strings.Compare(a.Replica, b.Replica) })
	switch {
	case r.link == nil:
	case r.chain.degraded:
		c.State = ChainDegraded
	case c.Waiting > 0 && r.chain.Policy == acking.PolicyHold && !r.now().Before(r.chain.waiting.late(r.chain.Timeout)):
		c.State = ChainHolds
	default:
		c.State = ChainWaits
	}
	c.Code = chainCodes[c.State]
	st.Chain = c
	return st
}

// NotOffered is the error of a connection to a source without semi-sync in ModeOn.
type NotOffered struct{ Source string }

func (e *NotOffered) Error() string {
	return "the source " + e.Source + " has no semi-synchronous replication, and --semi-sync=on"
}

// NextStep tells the operator how to fix the error.
func (e *NotOffered) NextStep() string {
	return "on the source: INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'" +
		" (before 8.0.26: rpl_semi_sync_master, semisync_master.so), or use --semi-sync=auto"
}

// BeforeRequest implements hook.RelayIO. If the source has semi-sync, it registers kingbus as a
// semi-sync replica. From then on, all packets have the semi-sync header.
func (r *Replica) BeforeRequest(ctx context.Context, l *hook.Link) error {
	r.mu.Lock()
	mode := r.status.Mode
	c := &connection{Link: l, off: mode == acking.ModeOff}
	r.conn = c
	r.status.Offered, r.status.Enabled, r.status.Wanted, r.status.Clients = false, false, 0, 0
	r.status.Risks = nil
	r.changeLocked(StateOff)
	if c.off {
		r.status.Risks = []string{"kingbus sends no acknowledgements (--semi-sync)"}
	}
	r.status.bypasses = r.status.Risks
	r.mu.Unlock()
	if c.off {
		return nil
	}
	name, value, offered, err := probe(ctx, l)
	if err != nil {
		return fmt.Errorf("ask the source for semi-synchronous replication: %w", err)
	}
	enabled := value == "1" || value == "ON"
	r.mu.Lock()
	r.status.Offered, r.status.Enabled = offered, enabled
	if !offered {
		r.status.Risks = []string{"the source has no semi-sync plugin"}
		r.status.bypasses = r.status.Risks
	}
	r.mu.Unlock()
	if !offered {
		if mode == acking.ModeOn {
			return &NotOffered{l.Source}
		}
		return nil
	}
	c.name = name
	if r.cluster != nil {
		c.uuid = r.cluster.ServerUUID()
	}
	if aside, err := r.standsAside(ctx, c, enabled); aside || err != nil {
		return err
	}
	a := r.begin(c)
	if !a.deferred {
		if err := c.mark(ctx); err != nil {
			return err
		}
		// MySQL 9.7 reads the new name only, and sources before 8.0.26 read the old one only.
		if _, err := l.Query(ctx, "SET @rpl_semi_sync_replica = 1, @rpl_semi_sync_slave = 1"); err != nil {
			return fmt.Errorf("announce a semi-synchronous replica: %w", err)
		}
		if err := r.beginRepeating(ctx, a); err != nil {
			return err
		}
		c.group.Go(func() { r.answer(a) })
		c.group.Go(a.nudge)
	}
	c.group.Go(func() { r.expire(a) })
	return nil
}

// begin returns the state of a connection to a source that has semi-sync.
//
// The source takes the file and position that a semi-sync replica requests as an acknowledgement of
// everything before that position, in earlier files too. It does so for both dump commands, as
// kingbus always names a file (repl_semi_binlog_dump_start in
// plugin/semisync/semisync_source_plugin.cc, observed with 9.7). So kingbus requests the end of the
// last released transaction if this position is in the same file. If it is in an earlier file, or
// unknown, kingbus does not register as a semi-sync replica yet.
func (r *Replica) begin(c *connection) *answers {
	l := c.Link
	end := l.Served
	if last, _ := r.stream.Ends(); last.File != "" { // replicas acknowledge only the ends of transactions
		end = last
	}
	var served place
	served.file, _ = r.stream.FileNumber(end.File) // 0 if nothing was ever stored
	served.pos = end.Pos
	a := &answers{
		connection: c, acks: newAcks(l.Durable),
		wake: notify.NewSignal(), waits: notify.NewSignal(), sent: notify.NewSignal(),
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.link, r.durable = a, l.Durable
	r.chain.begin(served, l.Durable, r.now())
	r.changeLocked(StateUnknown)
	if len(r.chain.waiting) == 0 {
		return a
	}
	a.waits.Set()
	last := r.chain.allowed
	if last.File != l.From.File || l.Fixed {
		a.deferred = true
		r.changeLocked(StateDeferred)
		return a
	}
	l.From.Pos = max(binlog.MagicSize, min(last.Pos, l.From.Pos))
	a.acks = newAcks(l.From)
	return a
}

// announceLocked asks for a new connection if kingbus did not register as a semi-sync replica when
// this connection began, and now can: see begin.
func (r *Replica) announceLocked() {
	sameFile := !r.link.Fixed && r.chain.allowed.File == r.durable.File
	if r.link.deferred && (len(r.chain.waiting) == 0 || sameFile) {
		r.againLocked(r.link.connection, "the replicas have caught up, so kingbus can acknowledge")
	}
}

// AfterCommit implements hook.Transaction. It records which transactions replicas must have.
func (r *Replica) AfterCommit(c hook.Commit) {
	file, ok := r.stream.FileNumber(c.At.File)
	if !ok || c.Replay {
		return // the file was already purged, or nothing waits for the transactions
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	none := len(r.chain.waiting) == 0
	r.chain.commit(place{file, c.At.Pos}, c.Source, r.now(), r.link != nil && r.link.Epoch == c.Epoch)
	if r.link != nil && none && len(r.chain.waiting) > 0 {
		r.link.waits.Set()
	}
}

// Has records that a replica has everything up to a position in the served binlog. The replica may
// be connected to any node.
func (r *Replica) Has(name, node string, at binlog.Position) {
	if len(name) > maxReplicaName || len(node) > maxReplicaName {
		return
	}
	file, ok := r.stream.FileNumber(at.File)
	if !ok {
		return // the file was already purged
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.chain.Replicas == 0 {
		return
	}
	degraded := r.chain.degraded
	if r.chain.has(name, replica{place{file, at.Pos}, at.File, node}, r.now()) {
		r.releasedLocked()
	}
	if degraded && !r.chain.degraded {
		r.hereLocked().Info("the replicas keep up again; acknowledgements to the source wait for them",
			"replicas", r.chain.Replicas)
	}
}

// maxReplicaName limits the names of a replica and of its node, in bytes.
const maxReplicaName = 64

// releasedLocked lets answer send the acknowledgements that no longer wait for replicas.
func (r *Replica) releasedLocked() {
	none := len(r.chain.waiting) == 0
	if none && r.held {
		r.held = false
		r.hereLocked().Info("the replicas have caught up; the source does not wait for them any more")
	}
	if r.link == nil {
		return
	}
	if r.link.deferred {
		r.announceLocked()
		return
	}
	at := r.chain.allowed
	if none {
		r.link.acks.reached(r.durable)
	} else if slices.Contains(r.link.acks.files, at.File) { // otherwise the position is before all requests
		r.link.acks.reached(at)
	}
	r.link.notify()
}

// expire applies the policy when replicas take too long, until the connection ends.
func (r *Replica) expire(a *answers) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-a.Ended:
			return
		case <-a.waits:
		case <-timer.C:
		}
		r.mu.Lock()
		now, late := r.now(), r.chain.waiting.late(r.chain.Timeout)
		switch {
		case late.IsZero(), r.link != a:
			timer.Reset(time.Hour)
		case now.Before(late):
			timer.Reset(late.Sub(now))
		case r.chain.expire(now):
			r.hereLocked().Warn("the replicas take too long; the quorum is enough until they keep up again",
				"replicas", r.chain.Replicas, "timeout", r.chain.Timeout)
			r.releasedLocked()
			timer.Reset(time.Hour)
		default: // PolicyHold
			if !r.held {
				r.held = true
				r.hereLocked().Warn("the replicas take too long; commits at the source hang until they have caught up",
					"replicas", r.chain.Replicas, "timeout", r.chain.Timeout,
					"next_step", "find the replicas that lag with `kingbus status`,"+
						" or run `kingbus config set acknowledge=quorum`")
			}
			timer.Reset(r.chain.Timeout)
		}
		r.mu.Unlock()
	}
}

// probe queries the variable that enables semi-sync, under both names. A source that has the
// variable offers semi-sync, whatever the value, because it can be enabled at any time.
func probe(ctx context.Context, l *hook.Link) (name, value string, offered bool, err error) {
	for _, name = range []string{"source", "master"} {
		if value, offered = l.Recalled["rpl_semi_sync_"+name+"_enabled"]; offered {
			return name, value, true, nil
		}
		rows, err := l.Query(ctx, "SELECT @@global.rpl_semi_sync_"+name+"_enabled")
		if wire.IsCode(err, wire.ErUnknownSystemVariable) {
			continue
		}
		if err != nil {
			return "", "", false, err
		}
		if len(rows) > 0 && len(rows[0]) > 0 {
			return name, string(rows[0][0]), true, nil
		}
	}
	return "", "", false, nil
}

// AfterRead implements hook.RelayIO. It reads the semi-sync header of a packet.
func (r *Replica) AfterRead(_ *hook.Link, p *hook.Packet) error {
	a := r.current()
	if a == nil || a.deferred {
		return nil
	}
	if len(p.Head) < headerSize || p.Head[0] != magic {
		return errors.New("semi-sync was negotiated, but a packet has no semi-sync header")
	}
	a.heard.Store(true)
	p.Skip += headerSize
	if p.Head[1]&flagAsk != 0 {
		p.Asked, p.Restart = true, true
	}
	return nil
}

// current returns the state of the connection. Fields that only the receiving goroutine uses need
// no lock there.
func (r *Replica) current() *answers {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.link
}

// AfterQueue implements hook.RelayIO.
func (r *Replica) AfterQueue(_ *hook.Link, q *hook.Queued) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.link
	if a == nil || a.deferred {
		return
	}
	a.acks.entered(q.At.File)
	// MariaDB does not ask for the transactions that it leaves out, and a request by GTID acknowledges none of
	// them. They still wait if the last link has ended before its acknowledgement.
	if q.Skipped && r.status.Enabled {
		a.acks.asked(a.Durable, a.Durable)
		a.notify()
	}
	if !q.Asked {
		return
	}
	r.status.Asked++
	a.acks.asked(q.At, q.Boundary)
	a.notify()
}

// AfterSync implements hook.Storage. If the source takes an acknowledgement at once, AfterSync
// sends it, because commits would have to wait until another goroutine wakes up.
func (r *Replica) AfterSync(source binlog.Position) {
	a := r.synced(source)
	if a == nil {
		return
	}
	defer a.group.Done()
	if a.CanSend == nil || !a.CanSend() || !a.sending.TryLock() {
		a.wake.Set()
		return
	}
	defer a.sending.Unlock()
	_ = r.acknowledge(a) // the receiving goroutine gets the error, too
}

// synced records that everything up to a position is durable. If an acknowledgement is due, it
// returns the connection, which does not end before the caller has called group.Done.
func (r *Replica) synced(source binlog.Position) *answers {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link == nil {
		return nil
	}
	r.durable = source
	if r.link.deferred {
		r.announceLocked()
		return nil
	}
	if len(r.chain.waiting) > 0 {
		return nil
	}
	r.link.acks.reached(source)
	if !r.link.due() {
		return nil
	}
	r.link.group.Add(1)
	return r.link
}

// due reports whether an acknowledgement is due.
func (a *answers) due() bool { return len(a.acks.waiting) > 0 && a.acks.holds(a.acks.waiting[0]) }

func (a *answers) notify() {
	if a.due() {
		a.wake.Set()
	}
}

// Stop implements hook.RelayIO. It waits for the goroutines of the connection.
func (r *Replica) Stop(*hook.Link) {
	r.mu.Lock()
	c := r.conn
	if r.link != nil {
		r.changeLocked(StateOff)
	}
	r.conn, r.link, r.held = nil, nil, false
	r.chain.end()
	r.mu.Unlock()
	if c != nil {
		c.group.Wait()
	}
}

// hereLocked returns the logger for messages about the connection to the source. It adds the
// source's position up to which everything is durable.
func (r *Replica) hereLocked() *slog.Logger {
	if r.link == nil {
		return r.log
	}
	return r.log.With("source", r.link.Source, "file", r.durable.File, "pos", r.durable.Pos)
}

// changeLocked records the state of the source, and logs a change.
func (r *Replica) changeLocked(s State) {
	st := &r.status
	if st.State == s {
		return
	}
	st.State, st.Since = s, r.now()
	switch s {
	case StateAsync:
		r.hereLocked().Warn("the source has fallen back to asynchronous replication")
	case StateDeferred:
		r.hereLocked().Info("the replicas lack transactions of earlier files;"+
			" kingbus acknowledges nothing to the source until they have caught up", "replicas", r.chain.Replicas)
	case StateAside:
		r.log.Info("connected without semi-sync, because the source has relied on other semi-sync replicas")
	case StateWaiting:
		r.hereLocked().Info("the source waits for kingbus before it confirms commits")
	default:
		r.hereLocked().Debug("semi-synchronous replication", "state", s)
	}
}

// answer sends acknowledgements when they are due, until the connection ends.
func (r *Replica) answer(a *answers) {
	for {
		select {
		case <-a.Ended:
			return
		case <-a.wake:
		}
		a.sending.Lock()
		err := r.acknowledge(a)
		a.sending.Unlock()
		if err != nil {
			return // the receiving goroutine gets the error, too
		}
	}
}

// acknowledge sends an acknowledgement if one is due. The caller holds a.sending.
func (r *Replica) acknowledge(a *answers) error {
	r.mu.Lock()
	at, ok := a.acks.due()
	r.mu.Unlock()
	if !ok {
		return nil
	}
	a.packet = AppendAck(a.packet[:0], at)
	if err := a.Send(a.packet); err != nil {
		return err
	}
	r.mu.Lock()
	r.status.Acknowledged++
	r.status.Last, r.status.LastAt, a.acknowledged = at, r.now(), at
	r.mu.Unlock()
	a.sent.Set()
	a.Answered(at)
	return nil
}

// AppendAck appends the payload of an acknowledgement: u8 magic, u64 position, then the file's name up to
// the end of the packet.
func AppendAck(b []byte, at binlog.Position) []byte {
	b = binary.LittleEndian.AppendUint64(append(b, magic), at.Pos)
	return append(b, at.File[:min(len(at.File), maxFileName)]...)
}
