package stream

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/storage/history"
)

// Config says where the stream is stored and for how long, and connects it with the other parts of a
// node.
type Config struct {
	FS  vfs.FS // the operating system's if nil
	Dir string
	Log *slog.Logger
	// Retention returns the current limits. It is called whenever files may be purged. nil, or the
	// zero value, keeps everything.
	Retention func() Retention
	// Kept names files that must stay whatever Retention says, with all files after them. Names of
	// files that do not exist have no effect. The result depends only on the settings. Optional.
	Kept func(meta.Settings) []string
	// Unarchived names the oldest file that the archive lacks. It stays with all later files, within the
	// limits of Retention. The result depends only on the settings. Optional.
	Unarchived func(meta.Settings) string
	// Cluster configures the Raft node, except for what the stream provides: see Open. Optional.
	Cluster cluster.Config
	// TailBytes is how much of the newest log stays in memory; 0 = 16 MiB.
	TailBytes int
	// DiskReserve is the free disk space in bytes that events must leave; 0 = 64 MiB.
	DiskReserve uint64
	// Now is this node's clock; nil = time.Now.
	Now func() time.Time
	// Identity is that of a new cluster. The zero value means a new one.
	Identity Identity
	// FirstSettings are those of a new cluster. It gets them before its identity. Optional.
	FirstSettings map[string]json.RawMessage
	// Hooks are called from Open on, also for the entries that a start replays. The set may be
	// completed until then. Optional.
	Hooks *hook.Set
	// ApplySettings receives the cluster's settings whenever they may have changed, from Open on.
	// It is called after the entry that changed them, and before any later entry, on every
	// node. It must not block. Optional.
	ApplySettings func(meta.Settings)
	// AmendSettings returns the values to store for a change that begins at this node. before are
	// the settings that it changes. It must not block, and must not modify values. Optional.
	AmendSettings func(
		ctx context.Context, before meta.Settings, values map[string]json.RawMessage,
	) map[string]json.RawMessage
	// Requests and Reports are those of the node. The stream connects them with the cluster.
	// Optional.
	Requests *meta.Requests
	Reports  *meta.Reports

	// eventTypes replaces the table of that name in tests of clusters with several releases.
	eventTypes []binlog.Types
}

// Identity is how the cluster identifies itself to the source and to replicas. It is the same on
// all nodes. The first leader creates it, through the log.
type Identity struct {
	ServerID   uint32 `json:"server_id"`
	ServerUUID string `json:"server_uuid"`
}

// Source describes the server that the stream follows.
type Source struct {
	UUID     string `json:"uuid"`
	ServerID uint32 `json:"server_id"`
	Version  string `json:"version"`
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
	// Variables are its global variables by lower-case name. kingbus presents them as its own.
	Variables map[string]string `json:"variables"`
	// Purged is its gtid_purged when the link started.
	Purged gtid.Set `json:"purged"`
	// ClockAhead is by how many seconds the source's clock was ahead of kingbus's when the link
	// started. 0: the difference was too small to measure.
	ClockAhead int64 `json:"clock_ahead,omitempty"`
}

// NotePrefix begins the names in Source.Variables that kingbus has added. Clients do not see them.
const NotePrefix = "kingbus_note_"

// SourceNow is the source's state when it was asked.
type SourceNow struct {
	UUID     string `json:"uuid"`
	ServerID uint32 `json:"server_id"`
	GTIDMode string `json:"gtid_mode"`
	// Executed includes the transactions that are being committed.
	Executed gtid.Set `json:"executed"`
	// Applied is gtid_slave_pos of a MariaDB, from before Executed. Leaders before 0.4.0 omit it.
	Applied gtid.Position `json:"applied,omitzero"`
}

// same reports whether both are the same server, as far as can be known. MariaDB and MySQL 5.5 have
// no UUID, so there the server id and the address decide.
func (s Source) same(other Source) bool {
	if s.UUID != "" || other.UUID != "" {
		return strings.EqualFold(s.UUID, other.UUID)
	}
	return s.ServerID == other.ServerID && s.Host == other.Host && s.Port == other.Port
}

// FileNumber returns the number of a stored file. Files are numbered consecutively.
func (s *Stream) FileNumber(name string) (number uint32, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	number = s.state.number(name)
	return number, number != 0
}

// ReportNow sends this node's report to the leader at once: see Config.Reports.
func (s *Stream) ReportNow() { s.node.ReportNow() }

// ReportToAll sends this node's report to all other nodes at once.
func (s *Stream) ReportToAll() { s.node.ReportToAll() }

// Executed returns all transactions that this node's stream has ever stored, purged ones included.
func (s *Stream) Executed() gtid.Set {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.executed.Clone()
}

var (
	// ErrNoFile is returned for a binlog file that the stream does not have and, judging by its
	// name, never will.
	ErrNoFile error = &meta.Refusal{Code: "no-file", Text: "no such binlog file"}
	// ErrNotYet is returned for coordinates beyond the end of this node's binlog.
	ErrNotYet = errors.New("these coordinates are beyond the end of the binlog that this node has")
	// ErrEnd is returned by Reader.Next at the last boundary.
	ErrEnd = errors.New("at the end of the binlog")
	// ErrPurgedAway is returned by Reader.Next when its file was purged.
	ErrPurgedAway = errors.New("the binlog file was purged while it was read")
	// ErrClosed is returned by all methods after Close.
	ErrClosed = cluster.ErrClosed
	// ErrNoMariaGTIDs is returned for MariaDB's GTIDs if the files were stored before the whole cluster
	// had a release that knows them.
	ErrNoMariaGTIDs = errors.New("kingbus does not know the GTIDs in these binlog files, which an older release " +
		"has stored")
	// errNoMariaGTIDsYet is ErrNoMariaGTIDs while no file has known GTIDs.
	errNoMariaGTIDsYet = fmt.Errorf("%w. It knows those in all files that the source begins from now on: "+
		"run FLUSH BINARY LOGS there", ErrNoMariaGTIDs)
	// ErrOtherGTIDs is returned by StartLink if the stream has GTIDs of MySQL and the source is a MariaDB,
	// or the reverse.
	ErrOtherGTIDs = errors.New("the binlog of this cluster has the other kind of GTIDs: MySQL and MariaDB " +
		"cannot take each other's place. Create a new cluster for this source")
	// ErrLinkLost is returned by a Link after a proposal was dropped, or after the node lost
	// leadership. Start a new link then.
	ErrLinkLost = errors.New("the link to the stream was lost")
	// ErrDiskFull is returned by Link.Append when the disk's free space has fallen below
	// DiskReserve.
	ErrDiskFull = errors.New("the disk is full up to its reserve: free space on it, or shorten the retention; " +
		"kingbus then continues by itself")
)

// PositionError is returned for a position inside an event.
type PositionError struct {
	At    binlog.Position
	Start uint64 // where the event begins
}

// Error implements error.
func (e *PositionError) Error() string {
	return fmt.Sprintf("position %s is inside the event that begins at %d", e.At, e.Start)
}

// PurgedError is returned when transactions that a replica needs were purged.
type PurgedError struct{ Missing gtid.Set }

// Error implements error.
func (e *PurgedError) Error() string { return "transactions were purged: " + e.Missing.String() }

// Stream is the replicated binlog on this node. Its methods may be called concurrently.
type Stream struct {
	cfg  Config
	log  *slog.Logger
	node *cluster.Node

	mu              sync.RWMutex
	state           *state
	index           index
	tail            tail
	spare           buffers // has its own lock, which is taken last
	changed         notify.Broadcast
	settingsChanged notify.Broadcast
	linkStarted     notify.Broadcast
	readers         map[*Reader]struct{}
	reading         atomic.Int32              // len(readers)
	watching        atomic.Int32              // see Watch
	waiters         map[uint64]chan<- applied // by request number
	link            *Link                     // the link of the current epoch
	reindex         *reindex                  // while the node installs a snapshot
	purged          []uint64                  // segments whose index files can go; owned by the state machine
	ends            []transactionEnd          // for the hooks; owned by the state machine
	last            lastEnd                   // guarded by mu
	variables       *changedVariables         // guarded by mu; nil until the source was asked again
	closed          bool

	// What retention has to know about clients and disks: see needs. All but process is guarded by
	// mu.
	process      uint64 // a random number of this process
	departed     departures
	peerNeeds    map[string]peerNeeds // by the name of the node
	lowSpace     bool
	space        vfs.Space // at the last check
	learned      learnedFormat
	spaceRunsLow notify.Signal    // wakes the leader's retention
	hasSpace     notify.Broadcast // see HasSpace

	ballast *ballast

	identified chan struct{} // closed when this node has led and the cluster has its identity

	stop  context.CancelFunc
	group *errgroup.Group
}

// applied is the result of a command, for its proposer.
type applied struct {
	index uint64
	err   error
}

// New returns a stream that is not open yet. Other parts can be created with it, and Config.Hooks can
// be completed. Its settings and its binlog are empty.
func New(cfg Config) *Stream {
	if cfg.FS == nil {
		cfg.FS = vfs.OS{}
	}
	if cfg.TailBytes == 0 {
		cfg.TailBytes = 16 << 20
	}
	if cfg.DiskReserve == 0 {
		cfg.DiskReserve = 64 << 20
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.eventTypes == nil {
		cfg.eventTypes = eventTypes
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Hooks == nil {
		cfg.Hooks = &hook.Set{}
	}
	if cfg.Requests == nil {
		cfg.Requests = &meta.Requests{}
	}
	if cfg.Reports == nil {
		cfg.Reports = &meta.Reports{}
	}
	s := &Stream{
		cfg: cfg, log: cfg.Log, state: &state{types: cfg.typesOf(0)},
		readers: map[*Reader]struct{}{}, waiters: map[uint64]chan<- applied{},
		process: randomNumber(), peerNeeds: map[string]peerNeeds{}, spaceRunsLow: notify.NewSignal(),
		identified: make(chan struct{}),
		ballast:    &ballast{fs: cfg.FS, dir: cfg.Dir, reserve: cfg.DiskReserve, log: cfg.Log},
	}
	s.tail.limit, s.tail.spare = cfg.TailBytes, &s.spare
	s.index.load = s.loadBlock
	return s
}

// Open returns an open stream.
func Open(cfg Config) (*Stream, error) {
	s := New(cfg)
	if err := s.Open(); err != nil {
		return nil, err
	}
	return s, nil
}

// Open opens the stream in its folder, or creates a new one, and starts the node.
func (s *Stream) Open() error {
	cfg := s.cfg
	if err := cfg.FS.MkdirAll(s.indexDir()); err != nil {
		if l := cfg.Cluster.Peering.Listener; l != nil {
			err = errors.Join(err, l.Close())
		}
		return fmt.Errorf("make index directory: %w", err)
	}
	c := cfg.Cluster
	c.FS, c.Dir, c.Log, c.Hooks = cfg.FS, cfg.Dir, cfg.Log, cfg.Hooks.Raft
	c.Machine, c.Buffer = machine{s}, s.spare.sized
	c.Watched = func() bool { return s.reading.Load() > 0 || s.watching.Load() > 0 || s.changed.Waited() }
	c.Locked, c.Full = s.locked, s.ballast.release
	c.Extra, c.Heard, c.Answer = s.reportToPeers, s.receivePeerReport, cfg.Requests.Answer
	if c.StoredHold == nil {
		c.StoredHold = func() uint16 { return heldFormat(s.Settings()) }
	}
	node, err := cluster.Open(c)
	if err != nil {
		return err
	}
	// A node that has lost the end of its log may have lost the entry of a purge with it. Then the
	// state names files that are gone, until the entry is back.
	complete := !node.CatchingUp()
	s.mu.Lock()
	s.node = node
	var missing error
	if len(s.state.files) > 0 {
		f := s.state.files[0]
		if first := node.FirstIndex(); complete && first > max(f.first, node.PurgedTo()) {
			missing = fmt.Errorf("the log begins at entry %d, but file %s begins at entry %d: "+
				"the oldest segments are missing from %s; restore them, or continue without these files: "+
				"kingbus recover",
				first, f.name, f.first, filepath.Join(cfg.Dir, "log"))
		}
		node.Release(f.first, node.Status().Applied)
	}
	s.mu.Unlock()
	if missing != nil {
		return errors.Join(missing, node.Close())
	}
	s.answerRequests()
	cfg.Requests.Connect(node)
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.group, ctx = errgroup.WithContext(ctx)
	s.group.Go(func() error { return s.leadLoop(ctx) })
	s.group.Go(func() error { return s.watchSpace(ctx) })
	s.group.Go(func() error {
		s.storeHold(ctx)
		return nil
	})
	return nil
}

func (s *Stream) indexDir() string { return filepath.Join(s.cfg.Dir, "index") }

// leadLoop does the leader's work that needs no link: it creates the identity, and purges old
// files.
func (s *Stream) leadLoop(ctx context.Context) error {
	var last context.Context
	identified := sync.OnceFunc(func() { close(s.identified) })
	for ctx.Err() == nil {
		lead, err := s.node.Lead(ctx)
		if err != nil || s.node.AwaitFloor(ctx) != nil {
			return nil // closing, or failed: Failed reports that
		}
		if lead.Err() != nil { // it has ended below the floor
			continue
		}
		if lead != last { // otherwise, this is another attempt of the same leader
			s.keepForDeparted()
			last = lead
		}
		work, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(lead, cancel)
		err = s.makeIdentity(work)
		if err == nil {
			identified()
			err = s.retain(work)
		}
		stop()
		cancel()
		if err != nil && ctx.Err() == nil && lead.Err() == nil {
			s.log.Warn("stream housekeeping failed; retrying", "error", err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	}
	return nil
}

// HasIdentity reports whether this node has the cluster's identity, and so its Config.FirstSettings.
func (s *Stream) HasIdentity() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.identity != Identity{}
}

// makeIdentity proposes an identity if there is none yet. If two leaders propose one, the first one
// applied counts.
func (s *Stream) makeIdentity(ctx context.Context) error {
	if s.HasIdentity() {
		return nil
	}
	if err := s.storeFirstSettings(ctx); err != nil {
		return fmt.Errorf("store the cluster's first settings: %w", err)
	}
	id := s.cfg.Identity
	if id == (Identity{}) {
		id = newIdentity()
	}
	_, err := s.command(ctx, kindIdentity, identityCommand{Identity: id})
	if err != nil {
		return fmt.Errorf("make the cluster's identity: %w", err)
	}
	return nil
}

func newIdentity() Identity {
	var b [20]byte
	_, _ = rand.Read(b[:]) // never fails
	var u gtid.UUID
	copy(u[:], b[:16])
	u[6], u[8] = u[6]&0x0f|0x40, u[8]&0x3f|0x80 // version 4
	// The server id is below 2^31, because some tools store it as a signed number. It is above
	// 2^30, because people rarely choose such ids.
	return Identity{ServerID: 1<<30 | binary.LittleEndian.Uint32(b[16:])>>2, ServerUUID: u.String()}
}

func randomNumber() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// command proposes a command and waits until it is applied. If this node loses leadership before
// that, the error is cluster.ErrDeposed: the command may still be applied later.
func (s *Stream) command(ctx context.Context, k kind, c any) (uint64, error) {
	lead := s.node.Leading()
	if lead == nil {
		return 0, cluster.ErrDropped
	}
	request := randomNumber()
	payload, err := encodeCommand(k, request, c)
	if err != nil {
		return 0, err
	}
	done := make(chan applied, 1)
	s.mu.Lock()
	s.waiters[request] = done
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.waiters, request)
		s.mu.Unlock()
	}()
	if err := s.node.Propose(ctx, payload); err != nil {
		return 0, err
	}
	select {
	case a := <-done:
		return a.index, a.err
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-lead.Done():
	}
	select {
	case a := <-done: // applied just before leadership ended
		return a.index, a.err
	default:
	}
	if err := s.node.Err(); err != nil {
		return 0, err
	}
	return 0, context.Cause(lead)
}

// HasExecuted reports whether the stream has stored all transactions of a set. Those in
// Status.Imported count as stored.
func (s *Stream) HasExecuted(set gtid.Set) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.state.executed.ContainsSet(set) {
		return true
	}
	_, imported := s.state.imports()
	return !imported.IsEmpty() && imported.ContainsSet(set.Subtract(s.state.executed))
}

// HasReached reports whether the stream has stored as much of each domain of MariaDB as p says: see
// gtid.Set.Reached. A domain whose sequence has gone back, as after its deletion, counts from there.
func (s *Stream) HasReached(p gtid.Position) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.executed.Reached(p) && !slices.ContainsFunc(p.All(), s.state.wentBack)
}

// locked reports whether a goroutine holds mu. That may be a reader that waits for an index file.
func (s *Stream) locked() bool {
	if !s.mu.TryLock() {
		return true
	}
	s.mu.Unlock()
	return false
}

// Watch makes this node learn of each commit at once, as it does while it has a reader. Call end once.
func (s *Stream) Watch() (end func()) {
	s.watching.Add(1)
	return func() { s.watching.Add(-1) }
}

// LinkStarted returns a channel that is closed when this node applies the start of the next link.
func (s *Stream) LinkStarted() <-chan struct{} { return s.linkStarted.Wait() }

// Transactions returns Status.Transactions.
func (s *Stream) Transactions() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.transactions
}

// Changed returns a channel that is closed at the next change: a new boundary, a purge, or Close.
func (s *Stream) Changed() <-chan struct{} {
	changed := s.changed.Wait()
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		s.changed.Notify()
	}
	return changed
}

// Lead blocks until this node leads, has applied an entry of its own term, and the cluster has its
// identity and a format that this node writes. The returned context ends with the leadership.
func (s *Stream) Lead(ctx context.Context) (context.Context, error) {
	for {
		lead, err := s.node.Lead(ctx)
		if err != nil {
			return nil, err
		}
		select {
		case <-s.identified:
			return lead, nil
		case <-lead.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Cluster returns the Raft node that stores the stream. It manages the members.
func (s *Stream) Cluster() *cluster.Node { return s.node }

// CatchUp waits until this node has applied everything that was committed before the call. Without
// a majority it blocks until ctx ends.
func (s *Stream) CatchUp(ctx context.Context) error { return s.node.CatchUp(ctx) }

// HasSpace returns a channel that is closed when the next check finds space for events. The stream
// checks at least once a second. It is for callers that have got ErrDiskFull.
func (s *Stream) HasSpace() <-chan struct{} { return s.hasSpace.Wait() }

// Space returns the space of the disk at the last check. It never waits for the disk.
func (s *Stream) Space() vfs.Space {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.space
}

// watchSpace reports to the Raft node whether this node's disk has space for events. When space runs
// low, it tells retention and the Raft node, which both keep binlog for others.
func (s *Stream) watchSpace(ctx context.Context) error {
	defer s.ballast.release()
	for {
		again := time.Second
		if space, err := s.cfg.FS.Space(s.cfg.Dir); err == nil {
			s.ballast.keep(space.Free)
			s.node.SetFull(space.Free < s.cfg.DiskReserve)
			if s.checkReserves(space.Free) == nil {
				s.hasSpace.Notify()
			}
			low := space.Free < s.cfg.DiskReserve+min(space.Total/20, 1<<30)
			s.mu.Lock()
			s.lowSpace, s.space = low, space
			s.wakeRetentionLocked()
			s.mu.Unlock()
			if low {
				again /= 10 // the leader must know before the reserve is used up
				s.node.NeedSpace()
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(notify.Next(again)):
		}
	}
}

// Failed is closed when the stream cannot continue. The process must stop then.
func (s *Stream) Failed() <-chan struct{} { return s.node.Failed() }

// Err returns why the stream failed, or nil.
func (s *Stream) Err() error { return s.node.Err() }

// Close stops the stream and its node. The owners of readers must close them first. A reader that
// is still open gets ErrClosed, and Close returns an error.
func (s *Stream) Close() error {
	_ = s.node.HandOver(context.Background()) // if it fails, the others elect a leader, which takes longer
	s.mu.Lock()
	again := s.closed
	s.closed = true
	s.changed.Notify()
	s.settingsChanged.Notify()
	var leak error
	n := 0
	for r := range s.readers {
		if !r.yields { // a store that hangs may keep a reader open
			n++
		}
	}
	if n > 0 && !again {
		leak = fmt.Errorf("the stream was closed under %d readers", n)
	}
	s.mu.Unlock()
	s.stop()
	return errors.Join(leak, s.node.Close(), s.group.Wait())
}

// Status is a snapshot of the stream. The caller owns it.
type Status struct {
	Identity Identity
	// Source is zero until a source was followed.
	Source   Source
	Followed []string // UUIDs of all sources, oldest first
	// Executed and Purged are MariaDB's binlog states if the source is a MariaDB. Position then is the last
	// GTID of each domain (gtid_binlog_pos).
	Executed gtid.Set
	Purged   gtid.Set
	Position gtid.Position
	Deleted  DeletedDomains
	// Imports are those of all sources. Imported has the GTIDs among them that the present source has.
	// They are neither in Executed nor in Purged.
	Imports  Imports
	Imported gtid.Set
	// Gaps are the places at which the source has purged files that kingbus had not read.
	Gaps PurgeGaps
	// Rewinds has the GTIDs that rewinds have removed from servers.
	Rewinds history.Rewinds
	// Executed and Purged describe the newest of the Histories. Earlier has those of its purged
	// transactions that are stored in files of earlier histories.
	Histories history.List
	Earlier   gtid.Set
	Now       time.Time // by kingbus's clock
	Files     Files
	// End and SourceEnd are the last boundary, in the stream's and in the source's coordinates.
	// They are zero before the first file.
	End, SourceEnd binlog.Position
	// InFile has the domains and servers of the transactions in the current file, for MariaDB.
	InFile        []gtid.SID
	Epoch         uint64
	LastEventTime uint32 // timestamp of the newest event, in Unix seconds
	Transactions  uint64 // since the stream began
	Node          cluster.Status
	Readers       int
}

// Empty reports whether the stream never stored a transaction and no stored file has an event. Only
// then can another source replace the first one.
func (st Status) Empty() bool {
	return st.Transactions == 0 &&
		!slices.ContainsFunc(st.Files, func(f File) bool { return f.Size > binlog.MagicSize })
}

// Renumbered reports whether the file names and positions of the stream are its own. They are since it
// has followed several servers, or since the source's files were renamed.
func (st Status) Renumbered() bool { return renumbered(st.Followed, st.End, st.SourceEnd) }

func renumbered(followed []string, end, source binlog.Position) bool {
	return len(followed) > 1 || source.File != "" && source != end
}

// End returns the last boundary.
func (s *Stream) End() binlog.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	end, _ := s.state.coordinates()
	return end
}

// LinkedTo returns the address at which the last link began. host is "" if this cluster has had none.
func (s *Stream) LinkedTo() (host string, port uint16) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.source.Host, s.state.source.Port
}

// SourceVersion returns Status.Source.Version. It costs little, however many files there are.
func (s *Stream) SourceVersion() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.source.Version
}

// Status returns a snapshot.
func (s *Stream) Status() Status {
	node := s.node.Status()
	s.mu.RLock()
	defer s.mu.RUnlock()
	st, now := s.state, s.clockLocked()
	out := Status{
		Identity:      st.identity,
		Source:        st.source,
		Followed:      slices.Clone(st.followed),
		Executed:      st.executed.Clone(),
		Purged:        st.purged.Clone(),
		Position:      st.executed.Position().Clone(),
		Deleted:       st.deleted,
		Epoch:         st.epoch,
		LastEventTime: st.lastTime,
		Transactions:  st.transactions,
		Node:          node,
		Readers:       len(s.readers),
		Now:           now,
		Files:         st.list(now),
	}
	out.End, out.SourceEnd = st.coordinates()
	if n := len(st.files); n > 0 && st.files[n-1].added.IsMaria() {
		out.InFile = st.files[n-1].added.SIDs()
	}
	out.Imports, out.Imported = st.imports()
	out.Gaps = parseGaps(st.settings.Values[GapsKey])
	out.Rewinds = history.Rewinds(st.settings.Values[history.RewoundKey])
	out.Histories, out.Earlier = st.histories, st.earlier()
	out.Source.Variables = s.sourceVariablesLocked()
	return out
}
