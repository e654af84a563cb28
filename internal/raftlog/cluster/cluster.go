package cluster

import (
	"context"
	crand "crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/segment"
	"kingbus/internal/raftlog/vfs"
)

var (
	// ErrDropped is returned for a proposal that Raft did not accept, because this node does not
	// lead. Earlier proposals may still be committed.
	ErrDropped = errors.New("the proposal was dropped: this node does not lead")
	// ErrDeposed is the cause of the end of a leader's context. Proposals that were not applied by
	// then may still be committed by another leader.
	ErrDeposed = errors.New("this node no longer leads")
	// ErrClosed is returned after Close, or after a failure of the node.
	ErrClosed = errors.New("the node has stopped")
	// ErrTooLarge is returned for a payload larger than MaxPayload.
	ErrTooLarge = errors.New("the payload is too large")
)

// MaxPayload is the largest payload in bytes.
const MaxPayload = 128 << 20

// Config configures a node. FS, Dir, Machine and Log are required.
type Config struct {
	FS      vfs.FS
	Dir     string
	Machine StateMachine
	Log     *slog.Logger
	// DataKey encrypts the folder. If the folder needs another key, Open and Recover change nothing, and their
	// error wraps datakey.ErrKey. With KeepKeys, DataKey only opens a folder that is encrypted already.
	DataKey  datakey.Identities
	KeepKeys bool
	// SegmentBytes is the size at which a new segment begins; 0 means 64 MiB.
	SegmentBytes int64
	// InFlight limits the bytes that are proposed and not yet applied; 0 means 16 MiB.
	InFlight int
	// Window is how many applied entries stay in memory for peers that are behind. Peers that are
	// further behind catch up outside of Raft. 0 means 16,384.
	Window int
	// Message limits the bytes of the log in one message to a peer; 0 means 1 MiB. A larger entry
	// is sent in its own message.
	Message int
	// Buffer returns n bytes with arbitrary content, for a payload received from a peer. If Buffer
	// is nil, the node allocates them. The node passes the bytes to the state machine with the
	// entry, or drops them.
	Buffer func(n int) []byte
	// Watched, if set, reports whether a reader waits for new entries on this node. The leader then
	// tells the node at once what is committed, and otherwise with the next entries, or within some
	// milliseconds. Watched must not block.
	Watched func() bool
	// Full, if set, is called when a write has failed because the disk is full. It may free space.
	Full func()
	// Locked, if set, reports whether Machine.Apply would have to wait for a lock. The entries are then
	// left to the apply goroutine. Locked must not block.
	Locked func() bool
	// StoredHold, if set, returns a further HoldFormat, from the state of Machine.
	StoredHold func() uint16
	// Hooks observe the node.
	Hooks []hook.Raft
	Peering
	// Extra returns JSON that is sent to all other nodes twice a second: see ReportNow. Heard, if
	// set, is called with the Extra of another node when it arrives. Neither may block.
	Extra func() json.RawMessage
	Heard func(node string, extra json.RawMessage)
	// Answer, if set, answers AskLeader on the leader, and AskMember. The context ends when the caller
	// no longer waits for the answer.
	Answer func(ctx context.Context, body json.RawMessage) (json.RawMessage, error)
}

// Peering defines how a node takes part in a cluster. The zero value is a node that runs alone.
type Peering struct {
	// Name is the node's name. Address (host:port) is the address to which peers connect, or "" if
	// they cannot. Listener accepts their connections, and is closed with the node.
	Name, Address string
	Listener      net.Listener
	PeerTLS       *tls.Config // mutual TLS; nil means no TLS
	// PeerAllowClear also allows peers without TLS: see peer.Config.AllowClear.
	PeerAllowClear bool
	// RefuseInsecure is set if strangers can connect to Listener and there is no PeerTLS. Open then
	// returns ErrInsecure, unless the data folder already belongs to a node that had a Listener, or the
	// node joins a cluster.
	RefuseInsecure bool
	// PeerCompression compresses entries for peers that have this setting, too.
	PeerCompression bool
	// Dial replaces the network in tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Initial lists the members with which a new cluster begins, including this node. With Join, a
	// node with an empty folder waits to be added instead. Both are ignored if the folder already
	// belongs to a cluster.
	Initial []Member
	Join    bool
	// Heartbeat is the interval of a leader's heartbeats; 0 means 100 ms.
	// Election is how long a leader may be silent before another node becomes a candidate; 0 means
	// ten times Heartbeat.
	Heartbeat, Election time.Duration
	// Patience is the unit of time for all other waits for nodes: until one has taken over leadership,
	// or until a former leader has noticed that it has no majority. 0 means Election, but at least 1 s.
	Patience time.Duration
	// MinFormat and MaxFormat are the formats that this node writes. 0 means formats.Oldest and
	// formats.Newest. A group writes the highest format that all its members support. For a group
	// below MinFormat, see floor.go.
	MinFormat, MaxFormat uint16
	// HoldFormat keeps a group at its format, if that is not newer: see Node.Held.
	HoldFormat uint16
}

func (c *Config) setDefaults() error {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 64 << 20
	}
	if c.Message == 0 {
		c.Message = 1 << 20
	}
	if c.InFlight == 0 {
		c.InFlight = 16 << 20
	}
	if c.Buffer == nil {
		c.Buffer = func(n int) []byte { return make([]byte, n) }
	}
	if c.Heartbeat == 0 {
		c.Heartbeat = 100 * time.Millisecond
	}
	if c.Election == 0 {
		c.Election = 10 * c.Heartbeat
	}
	if c.Election < 2*c.Heartbeat {
		return fmt.Errorf("an election timeout of %s with heartbeats every %s: it has to be at least twice as long",
			c.Election, c.Heartbeat)
	}
	if c.Patience == 0 {
		c.Patience = max(c.Election, time.Second)
	}
	if c.MinFormat == 0 {
		c.MinFormat = formats.Oldest
	}
	if c.MaxFormat == 0 {
		c.MaxFormat = formats.Newest
	}
	if len(c.Initial) > 0 {
		i := slices.IndexFunc(c.Initial, func(m Member) bool { return m.Name == c.Name })
		if i < 0 {
			return fmt.Errorf("the list of initial members does not contain this node, %q", c.Name)
		}
		if c.Address == "" {
			c.Address = c.Initial[i].Address
		}
	}
	return nil
}

// Node is the member of the group that runs in this process. Each part of it belongs to one job or
// goroutine.
type Node struct {
	cfg     Config
	log     *slog.Logger
	machine StateMachine

	dir       folder.Dir
	lock      io.Closer
	id        uint64        // Raft id of the folder
	clusterID atomic.Uint64 // 0 while the folder belongs to no cluster
	adopting  sync.Mutex    // held while clusterID changes

	raftLoop
	leadership *leadership
	contact    leaderContact
	preferred  atomic.Pointer[func(name string) bool] // see Prefer
	membershipState

	// The log and the Raft state on disk, and the queues of data to write.
	segments  *segment.Log
	gaps      bool // the last segment was damaged when the node started
	hard      *hardState
	window    *window
	staging   *staging
	intake    intake
	saver     *saver
	appends   *queue[work]
	writer    *writer
	fullSince atomic.Pointer[time.Time] // nil while the disk has space for events

	// The apply goroutine.
	applier      *applier
	applies      *queue[func(*applier) error]
	applied      appliedIndex
	applierEnded chan struct{}
	readIndexes  waiters[uint64]

	catcher    *catcher
	catchingUp atomic.Bool // this node is catching up, and does not run Raft
	peers      *peers
	repairer   *repairer
	purges     *purgeFollower

	// appending and applying record how long the two goroutines have been busy with their current
	// work.
	appending, applying pulse
	syncs               syncTimes

	lifetime
}

// raftLoop is the state of Raft, and the queues for what it has to do. Only the goroutine that
// holds turn uses the fields up to withheld.
type raftLoop struct {
	turn    sync.Mutex
	due     atomic.Bool   // there may be something in inbox or proposals: see takeTurn
	offer   offer         // of the goroutine that has the turn
	claimed *pb.Message   // the entries that this goroutine applies after its turn
	over    bool          // Raft does not run any more
	broken  error         // the reason, if it is an error
	raw     *raft.RawNode // nil while this node is catching up
	term    uint64        // term of the last role that Raft reported
	last    uint64        // last entry in Raft's log
	// committed is the commit index. Unlike the other fields, all goroutines may read it.
	committed atomic.Uint64
	// lastChange is the last entry that may change the membership: a leader's first entry, or a
	// later change.
	lastChange uint64
	// alone is the last entry of the log when Raft started with this node as the only voter. Raft
	// gives such a node a read index at once, although its commit index may be lower.
	alone uint64
	// lost is set while this node lacks entries that it has acknowledged. withheld is when the log
	// last said that it did not vote because of that.
	lost     claim
	withheld time.Time

	announcements *announcements
	clock         *time.Timer // see countTime
	heard         time.Time   // when a follower that rests last heard its leader; zero if it counts each tick
	leaders       heardLeaders

	wake      notify.Signal // set when one of the queues is not empty
	inbox     *queue[incoming]
	calls     *queue[func()]
	proposals *queue[proposal]
	numbers   atomic.Uint64 // of the proposals
	loopEnded chan struct{}
}

// membershipState is the membership that this node has applied, and the state of changes to it.
type membershipState struct {
	members  atomic.Pointer[folder.Membership]
	changes  waiters[error] // callers that wait until this node has applied their membership change
	changing chan struct{}  // has a token while a change is being proposed
}

// lifetime manages the end of a node.
type lifetime struct {
	stop      context.CancelFunc
	stopped   chan struct{} // closed when all goroutines have ended
	failed    chan struct{} // closed when one of them failed
	err       error         // set before failed is closed
	failOnce  sync.Once
	closeOnce sync.Once
	closeErr  error
}

// Open starts the node of a data folder. If the folder is empty or missing, Open creates it. When
// Open returns, the state machine has everything up to the persisted commit index. Open takes
// ownership of the listener, even if it fails.
func Open(cfg Config) (_ *Node, err error) {
	defer func() {
		if err != nil && cfg.Listener != nil {
			err = errors.Join(err, cfg.Listener.Close())
		}
	}()
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	n := newNode(cfg)
	if cfg.Window > 0 {
		n.window.keep = uint64(cfg.Window)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.closeFiles())
		}
	}()
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, fmt.Errorf("make data directory: %w", err)
	}
	n.lock, err = n.dir.Lock()
	if err != nil {
		return nil, fmt.Errorf("data directory %s is in use: %w", cfg.Dir, err)
	}
	if err := n.openFiles(); err != nil {
		return nil, err
	}
	read := func() error { // the whole log after the checkpoint: committed entries, and the rest
		if err := n.replay(); err != nil {
			return err
		}
		return n.startRaft()
	}
	for err = read(); err != nil; err = read() {
		var corrupt *segment.CorruptError
		if !errors.As(err, &corrupt) {
			return nil, err
		}
		if failed := n.repairAtStart(corrupt); failed != nil {
			return nil, fmt.Errorf("%w (it could not be fetched: %w)", err, failed)
		}
	}
	if members := n.group().Members; cfg.RefuseInsecure && len(members) == 1 && members[0].Address == "" {
		return nil, ErrInsecure
	}
	if err := n.refuseOldMembers(); err != nil {
		return nil, err
	}
	n.start()
	return n, nil
}

func newNode(cfg Config) *Node {
	wake := notify.NewSignal()
	n := &Node{
		cfg:        cfg,
		dir:        folder.Dir{FS: cfg.FS, Path: cfg.Dir},
		log:        cfg.Log,
		machine:    cfg.Machine,
		leadership: newLeadership(),
		raftLoop: raftLoop{
			wake: wake, inbox: newQueue[incoming](wake), calls: newQueue[func()](wake),
			proposals: newQueue[proposal](wake), loopEnded: make(chan struct{}),
			announcements: newAnnouncements(), clock: time.NewTimer(0),
		},
		membershipState: membershipState{
			changing: make(chan struct{}, 1),
		},
		window:       newWindow(),
		staging:      newStaging(cfg.InFlight),
		intake:       intake{limit: intakeBytes},
		appends:      newQueue[work](notify.NewSignal()),
		applies:      newQueue[func(*applier) error](notify.NewSignal()),
		applierEnded: make(chan struct{}),
		lifetime:     lifetime{stopped: make(chan struct{}), failed: make(chan struct{})},
	}
	n.writer = newWriter(n)
	n.saver, n.catcher, n.repairer, n.peers = newSaver(n), newCatcher(n), newRepairer(n), newPeers(n)
	n.purges = &purgeFollower{n: n, wake: notify.NewSignal()}
	return n
}

// intakeBytes limits the data from peers that is not on disk yet.
const intakeBytes = 32 << 20

func (n *Node) start() {
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	committed, _ := n.hard.committed()
	waits := committed == 0 && n.catcher.job == nil // for a cluster
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.loop(ctx) })
	g.Go(func() error { return n.writer.run(ctx) })
	g.Go(func() error { return n.applier.run(ctx) })
	g.Go(func() error { return n.saver.run(ctx) })
	g.Go(func() error { return n.catcher.run(ctx) })
	g.Go(func() error { return n.repairer.run(ctx) })
	g.Go(func() error { return n.purges.run(ctx) })
	g.Go(func() error { return n.peers.run(ctx) })
	g.Go(func() error { return n.maintain(ctx) })
	g.Go(func() error { return n.replaceDeadLeaders(ctx) })
	if waits {
		g.Go(func() error { return n.bootstrap(ctx) })
	}
	go func() {
		err := g.Wait()
		if err == nil { // the node has stopped, and the commit index is saved, so the rest may be saved, too
			committed, _ := n.hard.committed()
			if err = n.saver.work(committed); noSpace(err) {
				err = nil // after an error, the next start replays more entries
			}
		}
		if err != nil {
			n.fail(err)
		}
		n.leadership.close()
		n.refuseProposals()
		close(n.stopped)
	}()
	n.wake.Set() // there may be a campaign to handle
}

// fail records err as the reason why this node cannot continue. Only the first call counts.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.err = err
		close(n.failed)
	})
}

// group returns the membership that this node has applied.
func (n *Node) group() folder.Membership { return *n.members.Load() }

// setGroup makes a membership current on this node.
func (n *Node) setGroup(g folder.Membership) {
	n.members.Store(&g)
	// A node that has applied its own removal continues until the others refuse it. They may need
	// its vote until then. A refusal shows that they know of the removal.
	n.peers.update()
}

// Propose proposes a payload for the log. It returns nil when Raft has accepted the payload, or
// ErrDropped. At that time the payload is not committed: only Apply shows that. Propose blocks
// while too many bytes are in flight. The payload must not change afterwards. Calls from one
// goroutine are appended in order.
func (n *Node) Propose(ctx context.Context, payload []byte) error {
	return n.enter(ctx, payload, n.wake.Set)
}

// ProposeHere is like Propose, but runs Raft on the calling goroutine, which takes less time. A
// panic on that goroutine must end the process, because Raft cannot continue after it.
func (n *Node) ProposeHere(ctx context.Context, payload []byte) error {
	return n.enter(ctx, payload, func() { n.drive(offer{}) })
}

// enter proposes a payload. It calls wake when the proposal is in the queue.
func (n *Node) enter(ctx context.Context, payload []byte, wake func()) error {
	if len(payload) == 0 || len(payload) > MaxPayload {
		return fmt.Errorf("propose %d bytes: %w", len(payload), ErrTooLarge)
	}
	if n.BelowFloor() { // another leader may accept it
		return fmt.Errorf("%w (%w)", ErrBelowFloor, ErrDropped)
	}
	h := handle{
		length:   uint32(len(payload)),
		crc:      crc32.Checksum(payload, castagnoli),
		proposer: n.id,
		number:   n.numbers.Add(1),
	}
	for {
		wait := n.staging.put(h.number, payload)
		if wait == nil {
			break
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.loopEnded:
			return ErrClosed
		}
	}
	p := proposal{data: h.encode(), done: make(chan error, 1)}
	n.proposals.put(p)
	wake()
	var err error
	select {
	case err = <-p.done:
	case <-n.loopEnded:
		select {
		case err = <-p.done: // if the leader has changed just before
		default:
			err = ErrClosed
		}
	}
	if err != nil {
		n.staging.release(h.number)
	}
	return err
}

// Lead blocks until this node leads and has applied an entry of its own term. The returned context
// ends with the leadership. Its cause is then ErrDeposed or ErrClosed.
func (n *Node) Lead(ctx context.Context) (context.Context, error) {
	for {
		lead, changed := n.leadership.current()
		if lead != nil {
			return lead, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-n.stopped:
			return nil, ErrClosed
		}
	}
}

// Leading returns what Lead would return now, or nil if Lead would block.
func (n *Node) Leading() context.Context {
	lead, _ := n.leadership.current()
	return lead
}

// NewReader returns a reader that begins at a location from Apply. Use it only for applied entries.
func (n *Node) NewReader(at segment.Location) (*segment.Reader, error) {
	return n.segments.NewReader(at)
}

// Seek returns the location of an applied entry. It may have to read all headers of a segment, so
// use it only if you have no location near the entry. If an entry is damaged, Seek starts its
// repair.
func (n *Node) Seek(index uint64) (segment.Location, error) {
	at, err := n.segments.Seek(index)
	if err != nil {
		n.Damaged(err)
	}
	return at, err
}

// Release reports that entries before index are no longer needed, because of the applied entry at.
// Their space is freed as soon as that is safe.
func (n *Node) Release(index, at uint64) { n.saver.release(index, at) }

// NeedSpace reports that the disk runs short of space. The node then removes released entries even
// if a peer is fetching them.
func (n *Node) NeedSpace() { n.saver.needSpace() }

// FirstIndex returns the first entry of this node's log.
func (n *Node) FirstIndex() uint64 { return n.segments.FirstIndex() }

// Failed returns a channel that is closed when the node cannot continue. Err returns the reason.
// The process must then stop, because after a failed sync the content of the disk is unknown.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Stopped returns a channel that is closed when the node has stopped, after Close or a failure.
func (n *Node) Stopped() <-chan struct{} { return n.stopped }

// Err returns the reason why the node failed, or nil.
func (n *Node) Err() error {
	select {
	case <-n.failed:
		return n.err
	default:
		return nil
	}
}

// Close stops the node and waits for its goroutines. Proposals that are
// not committed yet may or may not be in the log afterwards. A leader should call HandOver first.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.stop()
		<-n.stopped
		n.closeErr = errors.Join(n.Err(), n.closeFiles())
	})
	return n.closeErr
}

func (n *Node) closeFiles() error {
	var errs []error
	if n.segments != nil {
		errs = append(errs, n.segments.Close())
	}
	if n.hard != nil {
		errs = append(errs, n.hard.close())
	}
	if n.lock != nil {
		errs = append(errs, n.lock.Close())
	}
	return errors.Join(errs...)
}

func randomUint64() uint64 {
	var b [8]byte
	_, _ = crand.Read(b[:]) // crypto/rand never fails
	return binary.LittleEndian.Uint64(b[:])
}
