package dump

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/segment"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Binlog is what a dump reads. catalogue.Catalogue implements it, and describes the methods.
type Binlog interface {
	Status() stream.Status
	Brief() stream.Status
	Changed() <-chan struct{}
	SeekPosition(file string, pos uint64) (catalogue.Reader, error)
	SeekGTID(have gtid.Set) (catalogue.Reader, error)
	ChosenFile(have gtid.Set) string
	SeekMaria(have gtid.Position) (catalogue.Reader, stream.MariaStart, error)
	Histories() history.List
	Rewinds() history.Rewinds
	Find(ctx context.Context, t stream.Target) (stream.Place, error)
	CatchUp(ctx context.Context) error
}

// Config is the same for all dumps of a node.
type Config struct {
	Binlog Binlog
	// CatchUp limits the wait of a replica that is ahead of this node, or that requests something
	// that only other nodes may have.
	CatchUp time.Duration
	// Source queries the current state of the source. If it is nil, this node cannot ask.
	Source func(ctx context.Context) (stream.SourceNow, error)
	// Refusal returns the error for all clients if this node must not serve replicas, or nil.
	Refusal func() *wire.Error
	// LostSlot returns why kingbus has not kept the binlog for a client, or "".
	LostSlot func(user string, serverID uint32) string
	// Promotes reports whether a failover is making the replica with a server_uuid the source. It may be nil.
	Promotes func(uuid string) bool
	// AdmitPartial is called before the first event for a client with table grants. The dump ends after an error,
	// and when holds returns false. It may be nil.
	AdmitPartial func(context.Context, hook.Claim) (holds func() bool, _ error)
	Hooks        []hook.Transmit
}

// Server serves dumps.
type Server struct {
	cfg    Config
	source sourceQuery
	large  sync.Pool // of *[busyBuffer]byte: write buffers that no dump uses
}

// NewServer returns a Server.
func NewServer(cfg Config) *Server {
	return &Server{cfg: cfg, source: sourceQuery{turn: make(chan struct{}, 1)}}
}

// Dump is the answer to one request. Only its goroutine may use the fields outside mu, except req, which
// does not change.
type Dump struct {
	server   *Server
	binlog   Binlog
	client   Client
	ctx      context.Context // ends with the dump
	watched  chan error      // gets the result of watch, and is then closed
	serverID uint32          // of kingbus
	ofMaria  bool            // the binlog comes from a MariaDB, which has other error texts

	req      request
	refusal  error // of the request, whatever the binlog has
	at       place
	skip     skipped
	lineage  lineage
	filter   *mariaFilter // nil if the client has not sent a mariaRequest
	partial  *partial     // nil if the account has no table grants
	marked   func() bool  // the result of Config.AdmitPartial, or nil
	byGrants bool         // the table grants have stopped the dump
	// promoted is set if the source has a GTID of the mariaRequest only in gtid_slave_pos.
	promoted *promotion
	started  bool // something was sent, so errors include the position

	progress Progress
	busy     bool   // the write buffer is a large one
	small    []byte // the other write buffer, meanwhile
	sentAt   time.Time
	wrote    bool   // an event of the current chunk
	wroteTo  uint64 // the end of that event
	outcome  Outcome
	scratch  []byte

	unchecked unchecked
	unpacking *unpacking // nil while the dump has no decoder

	// header comes before each event: the status byte, and the header of each hook. headerEnds has
	// the end of each of these.
	header     []byte
	headerEnds []int

	observed atomic.Pointer[observation] // nil without observers; set by the goroutine of the dump

	mu struct {
		sync.Mutex
		progress Progress
	}
}

// New prepares the answer to a request.
func (s *Server) New(client Client, r Request) *Dump {
	st, req := s.cfg.Binlog.Status(), client.request(r)
	client.Log = client.Log.With("replica", hook.ReplicaName(req.uuid, r.ServerID), "server_id", r.ServerID)
	refusal := client.readMaria(&req, st.Source.Version)
	if refusal == nil {
		refusal = client.checkVariables(&req)
	}
	if refusal == nil {
		refusal = client.checkPartial(&req)
	}
	from := s.cfg.Binlog
	if client.End.File != "" {
		from = ending{from, client.End}
	}
	return &Dump{
		server: s, binlog: from, client: client, serverID: st.Identity.ServerID,
		ofMaria: binlog.IsMariaDB(st.Source.Version), req: req, refusal: refusal, at: place{checksum: req.checksum},
	}
}

// Status describes a dump.
type Status struct {
	Request
	UUID      string        // the client's server_uuid; "" if it has sent none
	Heartbeat time.Duration // requested period; 0 means no heartbeats
	Progress
}

// Progress is how far a dump has got.
type Progress struct {
	WaitsFor  string          // what the dump waits for before it begins or continues
	Sent      binlog.Position // up to which events were sent
	Timestamp uint32          // timestamp of the newest real event, in Unix seconds
}

// Status returns the present status.
func (d *Dump) Status() Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Status{d.req.Request, d.req.uuid, d.req.period, d.mu.progress}
}

func (d *Dump) report(p Progress) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.progress = p
}

// Reasons for the end of a dump, as the cause of its context. Any other cause is sent to the
// client.
var (
	ErrReplaced  = fatal("A replica with the same server_uuid/server_id as this replica has connected to the source")
	ErrKillQuery = errors.New("KILL QUERY")
	ErrKilled    = errors.New("KILL")
	ErrShutdown  = errors.New("the server is shutting down")
	errGone      = errors.New("the client has disconnected")
)

// Outcome says how a dump has ended. It is zero at the requested end, and if the client has disconnected.
type Outcome struct {
	// Refusal is the error that the client has got, or nil.
	Refusal *wire.Error
	// Interrupted means that this node has ended the dump without an error: for a KILL, a shutdown, or a
	// client that does not read.
	Interrupted bool
}

// Serve sends the binlog until the dump ends, tells the client why, and closes the connection. The
// dump ends with ctx, at the latest. Meanwhile another goroutine reads from the connection, to
// notice when the client disconnects. It sends no answers, because connectors send COM_PING only to
// keep the connection alive.
func (d *Dump) Serve(ctx context.Context) Outcome {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d.client.Conn.SetTimeouts(0, 0)
	d.client.Conn.SplitSequence()
	d.ctx = ctx
	d.watched = make(chan error, 1)
	go func() {
		defer close(d.watched)
		d.watched <- d.watch(cancel)
	}()
	defer func() { // the watcher ends when the connection is closed
		_ = d.client.Conn.Close()
		for range d.watched { // its result no longer matters
		}
		d.unobserve(d.server.cfg.Refusal() != nil)
	}()

	d.client.Log.Info(
		"dump starts", "file", d.req.File, "pos", d.req.Pos, "request", d.req.String(),
		"compression", d.client.Conn.Compression().Algorithm,
	)
	err := d.send(ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		if errors.Is(err, context.Canceled) {
			err = ErrShutdown
		}
	}
	d.here().Info("dump ends", "cause", causeText(err))
	d.client.Finish()
	d.reportEnd(err)
	for _, cause := range []error{ErrKilled, ErrKillQuery, ErrShutdown, stream.ErrClosed, os.ErrDeadlineExceeded} {
		d.outcome.Interrupted = d.outcome.Interrupted || errors.Is(err, cause)
	}
	return d.outcome
}

func causeText(err error) string {
	if err == nil {
		return "the end of the binlog"
	}
	return err.Error()
}

// watch reads from the client during the dump, until the client disconnects. It returns nil after COM_QUIT.
func (d *Dump) watch(cancel context.CancelCauseFunc) error {
	const longest = 4 << 10
	for {
		cmd, rest, err := d.client.Conn.ReadCommand(longest)
		if err != nil || cmd == wire.ComQuit {
			cancel(errGone)
			_ = d.client.Conn.Close() // this ends a write that waits for the client
			return err
		}
		if o := d.observed.Load(); o != nil && cmd != wire.ComPing {
			packet := append([]byte{cmd}, rest...)
			for _, by := range o.by {
				by.Received(&o.dump, packet)
			}
		}
	}
}

// send finds the place to start, and sends the binlog from there.
func (d *Dump) send(ctx context.Context) error {
	cfg := &d.server.cfg
	d.frame(cfg.Hooks)
	if refusal := cfg.Refusal(); refusal != nil {
		return refusal
	}
	if d.refusal != nil {
		return d.refusal
	}
	if d.serverID == 0 { // the cluster has no identity yet
		return errComeBack
	}
	from, err := d.seek(ctx)
	if err != nil {
		return err
	}
	defer func() {
		if cause := context.Cause(ctx); errors.Is(cause, ErrKilled) || errors.Is(cause, ErrKillQuery) {
			_ = from.Close() // always nil
			return
		}
		_ = from.Leave() // always nil
	}()
	if err := d.mark(ctx); err != nil {
		return err
	}
	if len(cfg.Hooks) > 0 {
		if err := d.observe(cfg.Hooks, d.describe(from)); err != nil {
			return err
		}
	}
	if d.client.partial() {
		d.partial = newPartial(d)
		defer d.partial.filter.Close()
	}
	defer d.endUnpacking()
	if err := d.start(from); err != nil {
		return err
	}
	d.client.Served()
	from.ReadOnce()
	return d.run(ctx, from)
}

// reportEnd tells the client why the dump ended. After EOF, and after any error except 1236, a
// replica tries again. All of these errors are 1053, which replicas treat as a network error. After
// other errors, a replica that has used up its attempts stops for good, even if it has a list of
// sources for failover (seen with 9.7.4).
func (d *Dump) reportEnd(err error) {
	var f *fatalError
	var w *wire.Error
	var corrupt *segment.CorruptError
	var pending *catalogue.Pending
	var broken *net.OpError // the client has read nothing for too long, or has reset the connection
	switch {
	case errors.Is(err, errGone), errors.Is(err, ErrKilled), errors.As(err, &broken):
		return
	case err == nil, errors.Is(err, errUntil),
		errors.Is(err, ErrKillQuery), errors.Is(err, ErrShutdown), errors.Is(err, stream.ErrClosed):
		err = d.client.Conn.WriteEOF(0x0002, 0)
	case errors.As(err, &f):
		d.byGrants = f.byGrants
		text := f.text
		if d.started && !f.complete {
			text = d.located(text)
		} else if slices.ContainsFunc(lostTexts[:], func(lost string) bool { return strings.HasPrefix(text, lost) }) {
			text = d.withLostSlot(text)
		}
		why := wire.Errorf(wire.ErSourceFatalReadingBinlog, "%s", text)
		if errors.Is(err, ErrReplaced) {
			d.refuseReplaced(why)
			return
		}
		err = d.refuse(why)
	case errors.As(err, &w):
		err = d.refuse(w)
	case errors.Is(err, errComeBack),
		errors.As(err, &pending),
		errors.Is(err, stream.ErrNoMariaGTIDs),
		errors.Is(err, stream.ErrPurgedAway),
		errors.Is(err, stream.ErrNotYet),
		errors.Is(err, stream.ErrNoFile):
		// In the last two cases, seek had found the place, but it was removed since.
		if refusal := d.server.cfg.Refusal(); refusal != nil { // this node is catching up
			err = d.refuse(refusal)
			break
		}
		err = d.comeBack(err)
	case errors.As(err, &corrupt):
		d.here().Error(
			"corrupted binlog: replicas are sent to other nodes", "path", corrupt.File,
			"offset", corrupt.Offset, "error", err,
		)
		err = d.refuse(
			wire.Errorf(
				wire.ErServerShutdown,
				"kingbus: the binlog on this node is corrupted%s; try again when it has been repaired from another "+
					"node, or use another node",
				d.where(),
			),
		)
	default:
		d.here().Error("a dump failed", "error", err)
		if d.client.partial() { // the error may quote an event
			err = fmt.Errorf("the dump failed%s; the node's log has the reason", d.where())
		}
		err = d.refuse(wire.Errorf(wire.ErServerShutdown, "kingbus: %v", err))
	}
	if err == nil {
		err = d.client.Conn.Flush()
	}
	if err != nil {
		d.here().Debug("could not tell the client why the dump ended", "error", err)
	}
}

// withLostSlot adds the reason to the error for a client whose binlog was removed, if the client
// has lost its slot. Tools know the first sentence of the error, and long errors are cut. So the
// reason comes second.
func (d *Dump) withLostSlot(text string) string {
	lost := d.server.cfg.LostSlot(d.client.Conn.User, d.req.ServerID)
	if lost == "" {
		return text
	}
	first, rest, _ := strings.Cut(text, ". ")
	return strings.TrimSpace(fmt.Sprintf("%s. %s. %s", first, lost, rest))
}

// comeBack sends an error after which a replica tries again. A replica stops for good after some
// attempts that brought no event (SOURCE_RETRY_COUNT, 10 by default since 8.4). So comeBack first
// sends an event: the fake ROTATE with which every dump begins.
func (d *Dump) comeBack(why error) error {
	st, at := d.binlog.Status(), binlog.Position{File: d.req.File, Pos: d.req.Pos}
	// With a request by position, the event would move the replica. MariaDB's replicas need no event, and
	// could conclude from the name of another file that the source has crashed.
	if at.File == "" && d.req.GTID && d.req.maria == nil {
		at = binlog.Position{File: st.End.File, Pos: binlog.MagicSize}
	}
	if !d.started && binlog.ValidName(at.File) == nil && at.Pos >= binlog.MagicSize {
		if err := d.enter(at); err != nil {
			return err
		}
	}
	var more *aheadError
	var gap *gapError
	var pending *catalogue.Pending
	text := "kingbus: this node does not yet have what the replica requests; try again"
	switch {
	case st.End.File == "":
		text = "kingbus: nothing was received from the source yet; try again"
	case errors.As(why, &more):
		text = "kingbus: " + more.Error() + "; try again"
	case errors.As(why, &gap):
		text = "kingbus: " + gap.Error() + "; try again"
	case errors.As(why, &pending):
		text = "kingbus: the replica needs binlog from the archive: " + pending.Error() + "; try again"
	case errors.Is(why, stream.ErrNoMariaGTIDs):
		text = why.Error() // it has the next step
	case errors.Is(why, errUnsure):
		text = "kingbus: this node does not have what the replica requests, and cannot find out now whether " +
			"the cluster has it; try again"
	}
	return d.refuse(wire.Errorf(wire.ErServerShutdown, "%s", text))
}
