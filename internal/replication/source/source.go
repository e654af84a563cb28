// Package source connects to the real MySQL server as a replica does, and appends its binlog to the
// stream, byte for byte.
//
// A Puller receives the binlog over one connection at a time, and only while this node leads. Each
// connection has three phases:
//
//	connect  log in, and send the statements of a MySQL replica (talk.go)
//	check    compare the source with the stream, and decide from where to read: pure code (plan.go)
//	stream   read and check events, collect them in runs, and append those to the stream's link
//	         (receive.go, run.go)
//
// A connection that receives the binlog cannot send statements. So an asker asks the source over a
// second connection (asker.go). It reads the variables, which kingbus shows as its own. They also show
// a change of the source's identity. When a new binlog file begins, the asker logs in again, because
// the source's address may have moved to another server. It lets semi-synchronous replication ask for
// more, and answers Puller.Look. If the first connection must be renewed, the second one takes its place,
// because a source whose commits hang may accept no other.
//
// The asker must never wait for commits, and never lose its connection without need. So these have
// connections of their own:
//
//	session.watch  asks for the list of binlog files, which can hang as long as commits do: see
//	               errLocked. It asks only while nothing but heartbeats arrives
//	Puller.Flush   waits for commits, too
//	Puller.Probe   checks whether this node can log in now, also while it follows nothing
//	Puller.Login   the same
//	hook.Side      repeats the first acknowledgements of a link (side.go)
//
// Each voter also keeps an idle session (standby.go). It becomes the link if the source has no free
// connection (full.go), or if a waiting commit blocks new ones (takeover.go).
//
// There are two kinds of errors. After a temporary one, such as a network failure or a restart, the
// Puller retries with a growing delay. A *Problem needs a human. It is reported together with the
// next step, and retried slowly until it is solved.
//
// Positions are counted by the length of events. After an interruption, the next connection starts
// at the last boundary that the stream has applied. So no event is stored twice, and none is left
// out.
//
// Statements and commands are those of MySQL's I/O thread (sql/rpl_replica.cc). The source's side
// is sql/rpl_binlog_sender.cc. MySQL 5.5 has neither a server UUID nor GTIDs. It is followed by file and
// position, and recognized by the format description of the file. So is MariaDB, as long as that works:
// see maria.go.
package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

// Config says which server to follow, and how. Host, User and Stream are required.
type Config struct {
	Stream Stream
	Log    *slog.Logger
	// Stored reads the stream's transactions for a comparison with a server. Compare needs it.
	Stored Stored
	// Managed reports whether a server has had this identity since it became a managed one. It may be nil.
	Managed func(uuid string) bool
	// Partial reports whether a server has replicated with table grants. It may be nil.
	Partial func(uuid string) bool
	// Waited reports whether a server has confirmed commits only after kingbus had them. It may be nil.
	Waited func(uuid string) bool
	// SkipFiles is stream.Stream.SkipFiles. It may be nil.
	SkipFiles func(ctx context.Context) error

	Host string
	Port uint16 // 3306 if zero
	User string
	// Password is called at every login, so that the password can be changed. nil means no
	// password. The slice is not kept.
	Password func(ctx context.Context) ([]byte, error)
	// ClearPassword is that of wire.ClientConfig.
	ClearPassword bool

	// Compression lists what the connection may use; zero means Uncompressed. ZstdLevel is the
	// level for zstd. If the source refuses uncompressed connections, a compressed one is made
	// anyway.
	Compression wire.Algorithms
	ZstdLevel   int

	// Standby has the idle session of this node. It may be nil.
	Standby *Standby
	// Filters has the binlog filters that earlier links have read. It may be nil.
	Filters *Filters
	// Security identifies the TLS settings of Dialer. A standby session ends when they change.
	Security string
	// Administrator returns the account for a source without a free connection, if there is no idle
	// session either. The function and its result may be nil.
	Administrator func() *Administrator

	// Start is where the very first connection begins. Later ones continue where the stream ends.
	Start follow.Start

	// ReportHost and ReportPort are shown by SHOW REPLICAS on the source.
	ReportHost string
	ReportPort uint16

	// Until is where Run ends.
	Until follow.Until
	// Heartbeat is how long the source may be silent; 5 s if zero. The connection is closed after
	// four times that.
	Heartbeat time.Duration
	// Watch is how often to check a source that sends only heartbeats; 30 s if zero.
	Watch time.Duration
	// Refresh is how often to look at the source while its binlog is received; 2 s if zero. Clients of
	// kingbus see a change of a variable within this time and that between two reports to the other
	// nodes.
	Refresh time.Duration
	// Retry is the delay after temporary errors, Slow after those that need a human. Both double
	// from Min to Max. A random part of up to half the delay is subtracted.
	Retry, Slow Backoff

	// Dialer is that of the node, and decides how the source is verified. It may be nil.
	Dialer *dialer.Dialer
	target dialer.Target
	// Hooks observe the connections.
	Hooks hook.Set

	// Dial, Now, After and Random replace the network, the clock and the random numbers in tests.
	// Random returns numbers in [0,1).
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Now    func() time.Time
	After  func(time.Duration) <-chan time.Time
	Random func() float64

	// maxAsk is the highest position that COM_BINLOG_DUMP can request. Tests use a small value.
	maxAsk uint64
}

// Backoff sets the limits of a growing delay.
type Backoff struct{ Min, Max time.Duration }

func (b Backoff) orDefault(least, most time.Duration) Backoff {
	if b.Min <= 0 {
		b.Min = least
	}
	if b.Max <= 0 {
		b.Max = most
	}
	b.Max = max(b.Max, b.Min)
	return b
}

// delay returns the delay after the nth failure in a row, n from 0. random is in [0,1).
func (b Backoff) delay(n int, random float64) time.Duration {
	d := b.Min
	for ; n > 0 && d < b.Max; n-- {
		d *= 2
	}
	d = min(d, b.Max)
	return d - time.Duration(random*float64(d)/2)
}

// Stream is the part of *stream.Stream that a Puller needs: see Adapt.
type Stream interface {
	// Lead blocks until this node leads and the cluster has its identity. The returned context ends with
	// the leadership.
	Lead(ctx context.Context) (context.Context, error)
	Status() stream.Status
	Executed() gtid.Set
	HasExecuted(set gtid.Set) bool
	StartLink(ctx context.Context, src stream.Source) (Link, error)
	// RefreshVariables takes the present variables of the source, read for the link of an epoch.
	RefreshVariables(epoch uint64, now map[string]string)
	// HasSpace returns a channel that is closed once events can be stored after stream.ErrDiskFull.
	HasSpace() <-chan struct{}
}

// Link appends to the stream: see stream.Link.
type Link interface {
	Resume() (stream.Resume, error)
	LearnFormat(ev []byte)
	Rotate(ctx context.Context, name, sourceName string) error
	Import(ctx context.Context, gtids, before gtid.Set) error
	NoteGap(ctx context.Context) error
	Buffer() []byte
	Append(ctx context.Context, run []byte, sum *stream.Summary) error
	// Watched reports whether a reader on any node waits for transactions.
	Watched() bool
	// Epoch identifies the link.
	Epoch() uint64
	// Applied returns the last committed boundary in the source's binlog, and a channel that is
	// closed when there is a newer one.
	Applied() (binlog.Position, <-chan struct{})
	Lost() <-chan struct{}
	Err() error
}

// Adapt returns s as a Stream.
func Adapt(s *stream.Stream) Stream { return adapter{s} }

type adapter struct{ *stream.Stream }

func (a adapter) StartLink(ctx context.Context, src stream.Source) (Link, error) {
	l, err := a.Stream.StartLink(ctx, src)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// Puller follows the source. New creates it, and Run may be called once.
type Puller struct {
	cfg Config
	log *slog.Logger

	mu     sync.Mutex
	status Status
	live   *wire.Conn // see EndSilent
	ends   time.Time  // the deadline of the last EndSilent

	// These fields are used only by follow and its sessions.
	locked    bool            // the last connection got no list of files
	replaced  binlog.Position // see standing
	torn      tear            // see suspectTorn
	anonymous bool            // see standing
	lastNamed string          // see standing
	// beforeImport is what the stream had when the source last showed no new import.
	beforeImport     gtid.Set
	renewedForImport time.Time // see importPause

	upstream  dialer.Kept                   // for askUpstream, while a link lasts
	retry     chan struct{}                 // see RetryNow
	questions chan chan<- *stream.SourceNow // of Look, to the asker
}

// New checks the configuration and fills in defaults. It starts nothing.
func New(cfg Config) (*Puller, error) {
	switch {
	case cfg.Stream == nil:
		return nil, errors.New("source: no stream given")
	case cfg.Host == "":
		return nil, errors.New("source: no host given: name the MySQL server to follow")
	case cfg.User == "":
		return nil, errors.New("source: no user given: name the account to log in to the source with")
	case len(cfg.ReportHost) > maxReportHost:
		return nil, fmt.Errorf("source: the host name to report has %d bytes, more than %d",
			len(cfg.ReportHost), maxReportHost)
	case cfg.Heartbeat < 0:
		return nil, fmt.Errorf("source: heartbeat of %v", cfg.Heartbeat)
	}
	if cfg.Port == 0 {
		cfg.Port = 3306
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = 5 * time.Second
	}
	if cfg.Watch <= 0 {
		cfg.Watch = 30 * time.Second
	}
	cfg.Watch = max(cfg.Watch, 2*cfg.Heartbeat) // a heartbeat must arrive in between
	if cfg.Refresh <= 0 {
		cfg.Refresh = 2 * time.Second
	}
	cfg.Retry = cfg.Retry.orDefault(250*time.Millisecond, 15*time.Second)
	cfg.Slow = cfg.Slow.orDefault(5*time.Second, time.Minute)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.After == nil {
		cfg.After = time.After
	}
	if cfg.Random == nil {
		cfg.Random = rand.Float64
	}
	if cfg.maxAsk == 0 {
		cfg.maxAsk = 1<<32 - 1
	}
	if cfg.Dial == nil {
		cfg.Dial = lookup.Dial
	}
	p := &Puller{
		cfg:       cfg,
		retry:     make(chan struct{}),
		questions: make(chan chan<- *stream.SourceNow),
		log:       cfg.Log.With("source", net.JoinHostPort(cfg.Host, strconv.Itoa(int(cfg.Port)))),
	}
	p.status.State = StateWaiting
	return p, nil
}

// sameIdentityAgain is the time within which a second disconnection by a replica with the same
// identity is a Problem.
const sameIdentityAgain = 10 * time.Minute

// renewPause is the minimum time between two renewals of the connection.
const renewPause = time.Second

// errNotLeading ends a connection whose node no longer leads.
var errNotLeading = errors.New("this node no longer leads")

// Run follows the source until ctx ends, Config.Until is reached, or the stream fails. It returns
// the error of ctx, ErrUntilReached, or the stream's error.
func (p *Puller) Run(ctx context.Context) error {
	defer p.setState(StateStopped)
	if p.cfg.Standby != nil {
		p.cfg.Standby.puller.Store(p)
		p.cfg.Standby.Wake()
	}
	for {
		p.setState(StateWaiting)
		lead, err := p.cfg.Stream.Lead(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("wait for leadership: %w", err)
		}
		work, cancel := context.WithCancelCause(ctx)
		stop := context.AfterFunc(lead, func() { cancel(errNotLeading) })
		err = p.follow(work)
		stop()
		cancel(nil)
		if err := ctx.Err(); err != nil {
			return err
		}
		if err != nil {
			return err
		}
	}
}

// follow makes one connection after another. It returns nil when ctx ends, and ErrUntilReached.
func (p *Puller) follow(ctx context.Context) error {
	failures := 0
	var disconnected, renewed time.Time
	var ready *wire.Client // for the next connection
	var blocked error      // see session
	defer func() {
		if ready != nil {
			_ = ready.Close()
		}
	}()
	for ctx.Err() == nil {
		s := &session{p: p, cfg: &p.cfg, ready: ready, blocked: blocked}
		s.renewal.requests = make(chan string, 1)
		replaced := p.replaced
		err := s.doubt(s.run(ctx))
		ready, blocked = s.renewal.client, nil
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, ErrUntilReached):
			return ErrUntilReached
		case s.wasBlocked(err):
			blocked = err
			continue
		}
		if errors.Is(err, errRenewed) {
			p.here().Info("reconnecting to the source", "reason", cmp.Or(s.renewal.reason, err.Error()))
			if early := renewPause - p.cfg.Now().Sub(renewed); early > 0 {
				select {
				case <-ctx.Done():
				case <-p.cfg.After(early):
				}
			}
			renewed, failures = p.cfg.Now(), 0
			// The source was followed until just now, so its list of files is not needed. The
			// source might not return it: commits may wait for this connection, and the list for
			// the commits (see errLocked). After a failed dump, only the list tells a reset from a tear.
			p.locked = !errors.Is(err, errUnreadable)
			continue
		}
		lost := errors.Is(err, stream.ErrLinkLost)
		if s.progress && !lost {
			failures = 0
		}
		if errors.Is(err, errSameIdentity) {
			// A single disconnection is normal after a change of the leader: this node now leads.
			if now := p.cfg.Now(); !disconnected.IsZero() && now.Sub(disconnected) < sameIdentityAgain {
				err = identityUsed(err)
			}
			disconnected = p.cfg.Now()
		}
		if lost && failures == 0 {
			// The cause is on this side, so a new epoch is started at once. A second time in a row
			// there is a delay, because this could go on forever.
			p.here().Info("the link to the stream was lost; restarting it", "error", err)
			failures++
			continue
		}
		if failures == 0 && p.replaced != replaced && p.replaced.File != "" { // the next plan is another one
			p.here().Info("reconnecting to the source", "reason", err.Error())
			failures++
			continue
		}
		wait := p.failed(err, failures)
		failures++
		select {
		case <-ctx.Done():
		case <-p.cfg.After(wait):
		case <-p.retry:
		case <-p.spaceAfter(err):
		}
	}
	return nil
}

// identityUsed returns the problem for a repeated errSameIdentity.
func identityUsed(err error) *Problem {
	return &Problem{
		Kind:   KindIdentityUsed,
		Reason: "another replica uses the server id and uuid of this kingbus cluster",
		Err:    err,
		Action: "check SHOW REPLICAS and the process list of the source. A copy of a data directory " +
			"must not run beside the original",
	}
}

// spaceAfter returns a channel that is closed when a full disk has space again. For other errors,
// it returns nil. A short delay would not do, because each attempt uses up some of the reserve.
func (p *Puller) spaceAfter(err error) <-chan struct{} {
	if !errors.Is(err, stream.ErrDiskFull) {
		return nil
	}
	return p.cfg.Stream.HasSpace()
}

// here returns the logger for messages about the connection. They contain the position up to which
// the source's binlog has arrived, which may be inside a transaction. Before anything has arrived,
// it is the end of the stream.
func (p *Puller) here() *slog.Logger {
	at := p.Status().Received
	if at.File == "" {
		at = p.cfg.Stream.Status().SourceEnd
	}
	return p.log.With("file", at.File, "pos", at.Pos)
}

// failed records why a connection ended, and returns how long to wait.
func (p *Puller) failed(err error, failures int) time.Duration {
	var problem *Problem
	b := p.cfg.Retry
	if errors.As(err, &problem) {
		b = p.cfg.Slow
		// Each login whose init_connect hangs keeps a connection of the source, so those retries slow down.
		if problem.Kind == KindSemiSync || problem.Kind == KindBlocked ||
			problem.Kind == KindInitConnect && !errors.Is(err, errInitConnectHangs) {
			b.Max = b.Min // after the repair, commits at the source wait until kingbus connects
		}
	}
	wait := b.delay(failures, p.cfg.Random())
	now := p.cfg.Now()
	p.mu.Lock()
	st := &p.status
	first := st.Error != err.Error() || failures == 0
	st.State, st.Problem, st.denied = StateRetrying, problem, nil
	if problem == nil && wire.LoginDenied(err) {
		st.denied = &Problem{Kind: KindLogin, Err: err, Action: "check the account as the error says"}
	}
	if problem != nil {
		st.State = StateProblem
	}
	st.Since = time.Time{}
	if errors.Is(err, errClosed) {
		st.Closed = now
	}
	if errors.Is(err, errDrained) {
		st.Drained = now
	}
	st.Error, st.ErrorAt, st.NextTry = err.Error(), now, now.Add(wait)
	p.mu.Unlock()
	switch {
	case !first: // the error is in the log already
		p.here().Debug("still cannot follow the source", "error", err, "wait", wait)
	case problem == nil:
		p.here().Warn("the connection to the source ended; retrying", "error", err, "wait", wait)
	default:
		p.here().Error("cannot follow the source", "error", problem, "kind", problem.Kind, "wait", wait)
	}
	return wait
}
