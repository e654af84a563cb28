package source

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
)

const (
	// maxWireEvent is the maximum size in bytes of events that are not stored.
	maxWireEvent = 64 << 10
	// maxHead is the maximum size in bytes of PREVIOUS_GTIDS and other events that must be stored
	// in one piece.
	maxHead = 64 << 20
)

// receiver reads the events of one connection. Only one goroutine may use it.
type receiver struct {
	s    *session
	conn *wire.Conn
	link Link
	plan plan
	// stored is the format description of the current file, if the stream continues in the middle
	// of that file. It is nil if the stream begins a file.
	stored []byte
	atFile binlog.Position // where the stream ends, in the source's coordinates
	// listed are the source's files when the connection began, nil if not known. rotated means that
	// the current file has ended with a ROTATE event.
	listed  []logFile
	rotated bool
	// canReplace means that the stream can continue if the source's file is not the stored one.
	canReplace bool
	// canRenumber means that the stream can begin to number its files itself with the present source.
	canRenumber bool
	// hasPrevious reports whether PREVIOUS_GTIDS follows the format description in every file. For
	// MariaDB it is GTID_LIST or START_ENCRYPTION; a dump can only resume after that event.
	hasPrevious bool

	numbers  *renumbering    // nil if the stream has the source's own files and positions
	logged   *gtid.Set       // all transactions so far, if these are the files of a MariaDB: see correctList
	types    binlog.Types    // event types that the cluster can store
	newest   binlog.Types    // the same after an upgrade of all nodes to this release
	checksum binlog.Checksum // checksum algorithm of artificial events before the first format description
	tracker  binlog.Tracker
	hash     binlog.Hash
	newHash  binlog.Hash // new checksum of a large event whose positions are changed
	run      run
	scratch  []byte // buffer for events that are not stored
	more     poller

	stage stage
	file  string
	pos   uint64 // position of the next event in file, counted by length
	// hold means that the run ends with a format description whose PREVIOUS_GTIDS will follow. The
	// two are stored together.
	hold bool
	// repeated means that the present transaction is left out: see repeats.
	repeated bool

	// The next three fields are for the hooks. boundary is the position in file up to which the
	// received events can be stored, even if nothing more arrives. effect and length (in bytes)
	// describe the last event. They are zero if that event is not stored.
	boundary uint64
	effect   binlog.Effect
	length   uint32

	// Arguments of the hooks. They are fields to avoid an allocation for each event.
	packet hook.Packet
	queued hook.Queued

	until untilWatch
	asked binlog.Position // end of the last event that the source wants acknowledged

	proposed binlog.Position // where the stream ends when all proposals are committed, in the source's coordinates

	bulk time.Time // when the last large run was proposed: see rest

	// good means that events were stored, or that the source reported that it has none to send.
	good bool

	// These fields are not in the status yet.
	fresh    bool   // events have arrived
	idle     bool   // the source has reported that it has no more events
	lastTime uint32 // timestamp of the newest event
	quiet    lull

	skippedTo uint32 // the end of the last transactions that MariaDB has left out
	arrived   bool   // see arrives
}

// stage is what the source must send next.
type stage int

const (
	stageRotate stage = iota // the artificial ROTATE with which a dump begins
	stageFormat              // the file's format description
	stageEvents
)

// receive reads events until an error occurs. It still proposes the events that are complete then.
func (r *receiver) receive(ctx context.Context) error {
	for {
		err := r.next(ctx)
		if err == nil {
			continue
		}
		if !r.hold && ctx.Err() == nil {
			if lost := r.propose(ctx, false); lost != nil && !isProblem(err) {
				err = lost
			}
		}
		r.report(false) // the first event may be the one that was refused
		return err
	}
}

// next handles one payload.
func (r *receiver) next(ctx context.Context) error {
	between := r.pos == r.boundary && !r.hold
	if between {
		if err := r.s.renewal.err(); err != nil {
			return err
		}
	}
	if r.conn.Buffered() == 0 {
		if err := r.settle(ctx); err != nil {
			return err
		}
		r.s.renewal.resting.Store(between)
		if between && r.quiet.at != r.position() {
			r.quiet = lull{r.position(), r.s.cfg.Now()}
		}
	}
	err := r.conn.NextPayload()
	if r.s.renewal.resting.Load() {
		r.s.renewal.resting.Store(false)
	}
	if err != nil {
		return r.broken(err)
	}
	if n, _ := r.conn.PacketRemaining(); n > r.conn.Buffered() {
		if err := r.settle(ctx); err != nil {
			return err
		}
	}
	head, err := r.conn.Peek(1 + binlog.HeaderSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return r.broken(err)
	}
	if len(head) == 0 || head[0] != 0 {
		return r.end(head)
	}
	if len(r.s.cfg.Hooks.RelayIO) > 0 {
		return r.observed(ctx)
	}
	return r.bare(ctx, 1)
}

// bare handles an event that follows a prefix of the given length.
func (r *receiver) bare(ctx context.Context, before int) error {
	head, err := r.conn.Peek(before + binlog.HeaderSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return r.broken(err)
	}
	var h binlog.Header
	if err := h.Parse(head[min(before, len(head)):]); err != nil {
		return r.malformed(err)
	}
	if n, last := r.conn.PacketRemaining(); n > before+int(h.Length) || last && n < before+int(h.Length) {
		return r.malformedf("the %s event says that it has %d bytes, its packet has %d", h.Type, h.Length, n-before)
	}
	if err := r.conn.Discard(uint64(before)); err != nil {
		return r.broken(err)
	}
	return r.event(ctx, &h)
}

// observed handles a payload, and lets the hooks see it before and after.
func (r *receiver) observed(ctx context.Context) error {
	p := &r.packet
	*p = hook.Packet{}
	for _, o := range r.s.cfg.Hooks.RelayIO {
		head, err := r.conn.Peek(1 + p.Skip + hook.HeadSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return r.broken(err)
		}
		p.Head = head[min(1+p.Skip, len(head)):]
		if err := o.AfterRead(&r.s.link, p); err != nil {
			return r.malformed(err)
		}
	}
	r.effect, r.length = binlog.Effect{}, 0
	err := r.bare(ctx, 1+p.Skip)
	if err != nil && (!errors.Is(err, ErrUntilReached) || r.length == 0) {
		return err
	}
	if p.Restart {
		r.conn.RestartReads()
	}
	r.queued = hook.Queued{
		At: binlog.Position{File: r.file, Pos: r.pos}, Boundary: binlog.Position{File: r.file, Pos: r.boundary},
		Stored: r.length, Ended: r.effect.Ended, Asked: p.Asked, Skipped: r.arrives(),
	}
	if p.Asked {
		r.asked = r.queued.At
	}
	for _, o := range r.s.cfg.Hooks.RelayIO {
		o.AfterQueue(&r.s.link, &r.queued)
	}
	return err // nil, or ErrUntilReached for the last event
}

// settle is called before a wait for the socket. It proposes the complete events, unless more bytes
// are available, whose events then join the same run.
func (r *receiver) settle(ctx context.Context) error {
	if r.run.boundary == 0 || r.hold {
		return nil
	}
	if r.conn.Buffered() == 0 && r.conn.Ready() || r.conn.Buffered() > 0 && (r.conn.Held() || r.more.ready()) {
		return nil
	}
	if err := r.propose(ctx, false); err != nil {
		return err
	}
	r.rest(ctx)
	return nil
}

// end handles a payload that is not an event: the source ends the dump.
func (r *receiver) end(head []byte) error {
	n, last := r.conn.PacketRemaining()
	switch {
	case len(head) == 0 || !last || n > maxWireEvent:
	case head[0] == 0xff:
		p, err := r.conn.Peek(n)
		if err != nil {
			return r.broken(err)
		}
		return fmt.Errorf("the source ended the link: %w", wire.ParseError(p))
	case head[0] == 0xfe && n < 9:
		if r.quiet.at == r.position() && r.s.cfg.Now().Sub(r.quiet.since) >= drainedAfter {
			return errDrained
		}
		return errSourceEnded
	}
	return r.malformedf("a packet of %d bytes that is no event: %x", n, head)
}

// errSourceEnded is returned for an EOF packet, which the source sends on shutdown and for KILL
// QUERY.
var errSourceEnded = errors.New("the source ended the link (it is shutting down, or the dump was killed)")

// errDrained is errSourceEnded after a pause between two transactions. MySQL also ends a dump that
// lags, but then the EOF packet follows an event at once.
var errDrained = fmt.Errorf("%w", errSourceEnded)

// drainedAfter is the shortest pause for errDrained.
const drainedAfter = 200 * time.Millisecond

// lull is where, and since when, the receiver has waited for the next transaction.
type lull struct {
	at    binlog.Position
	since time.Time
}

func (r *receiver) position() binlog.Position { return binlog.Position{File: r.file, Pos: r.pos} }

// errClosed is returned if the connection was closed without a packet that ends the binlog.
var errClosed = errors.New("the source closed the connection")

// broken returns the error for a connection that can no longer be read.
func (r *receiver) broken(err error) error {
	for _, closed := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET} {
		if errors.Is(err, closed) {
			err = errClosed
		}
	}
	return fmt.Errorf("read from the source at %s:%d: %w", r.file, r.pos, err)
}

// malformed returns the error for an event that must not be stored. The event is the one at the
// current position.
func (r *receiver) malformed(err error) error {
	action := "none of the event was stored, and kingbus retries. If the error stays, check that position " +
		"on the source with mysqlbinlog --verify-binlog-checksum. If the file is corrupted, " + laterHistory
	if errors.Is(err, binlog.ErrUnsupported) {
		action = "none of the event was stored. Run a version of kingbus that supports this event"
	}
	return &Problem{
		Kind:   KindMalformed,
		At:     binlog.Position{File: r.file, Pos: r.pos},
		Reason: "the source sent an event that cannot be stored",
		Action: action, Diverged: !errors.Is(err, binlog.ErrUnsupported),
		Err: err,
	}
}

// malformedf is malformed with a formatted binlog.ErrMalformed.
func (r *receiver) malformedf(format string, args ...any) error {
	return r.malformed(fmt.Errorf("%w: %s", binlog.ErrMalformed, fmt.Sprintf(format, args...)))
}

// tooNew returns the error for an event at the current position that not every node of the cluster
// supports.
func (r *receiver) tooNew(h *binlog.Header) error {
	p := &Problem{
		Kind: KindUpgrade,
		At:   binlog.Position{File: r.file, Pos: r.pos},
		Reason: fmt.Sprintf("the source sent a binlog event of type %d (%s), which not every node of the cluster "+
			"can store", uint8(h.Type), h.Type),
		Action: "finish the upgrade: run a kingbus that supports this event on every node, and remove nodes " +
			"that never come back (`kingbus node list`). " +
			"kingbus then continues by itself; until then it serves what it has",
	}
	if !r.newest.Has(h.Type) {
		p.Reason = fmt.Sprintf("the source sent a binlog event of type %d, which this version of kingbus does not know",
			uint8(h.Type))
		p.Diverged = true
		p.Action = "install a newer version that supports it. If there is none, turn off the feature of the source " +
			"that writes such events, " + laterHistory + ". Until then, kingbus serves what it has"
	}
	return p
}

// event handles the event with the header h. The whole event is still unread.
func (r *receiver) event(ctx context.Context, h *binlog.Header) error {
	if r.plan.byDomain && r.passing() && h.LogPos != 0 && !h.Artificial() {
		r.jump(h)
	}
	switch {
	case h.Type == binlog.TypeRotate && h.Artificial():
		return r.rotate(ctx, h)
	case r.stage == stageRotate:
		return r.malformedf("a %s event instead of the ROTATE event with which a source begins", h.Type)
	case h.Type.IsHeartbeat():
		return r.heartbeat(ctx, h)
	case h.Artificial(), h.Type == binlog.TypeMariaStartEncryption && h.LogPos == 0:
		// MariaDB repeats START_ENCRYPTION when a dump resumes behind it.
		_, err := r.wireEvent(h, r.sum())
		if h.Type == binlog.TypeMariaGTIDList {
			r.skippedTo = h.LogPos
		}
		return err
	case r.stage == stageFormat:
		return r.format(ctx, h)
	case r.passing():
		return r.passOver(h)
	}
	if h.LogPos != 0 && h.LogPos != uint32(r.pos+uint64(h.Length)) && !r.jump(h) {
		return r.malformedf("the %s event says that it ends at %d (modulo 2^32), but it ends at %d: "+
			"events are missing or of another length", h.Type, h.LogPos, r.pos+uint64(h.Length))
	}
	if r.numbers.leavesOut(h.Type) || r.inRepeated(h) {
		return r.skip(h)
	}
	if !r.types.Has(h.Type) && h.Flags&binlog.FlagIgnorable == 0 {
		return r.tooNew(h)
	}
	r.rotated = h.Type == binlog.TypeRotate
	if h.Length > binlog.MaxWhole && !inOnePiece(h.Type) {
		return r.large(ctx, h)
	}
	return r.whole(ctx, h)
}

// inOnePiece reports whether events of this type must be stored uncut.
func inOnePiece(t binlog.EventType) bool {
	return t == binlog.TypePreviousGTIDs || t == binlog.TypeMariaGTIDList || t == binlog.TypeFormatDescription ||
		t.IsGTID()
}

// sum returns the current checksum algorithm.
func (r *receiver) sum() binlog.Checksum {
	if sum, ok := r.tracker.Checksum(); ok {
		return sum
	}
	return r.checksum
}

func (r *receiver) badChecksum(h *binlog.Header) error {
	return fmt.Errorf("%w: the checksum of the %s event of %d bytes is wrong", binlog.ErrMalformed, h.Type, h.Length)
}

// fill reads len(b) bytes of the payload.
func (r *receiver) fill(b []byte) error {
	for len(b) > 0 {
		n, err := r.conn.Read(b)
		b = b[n:]
		if errors.Is(err, io.EOF) && len(b) > 0 {
			return r.malformedf("its packets end %d bytes too early", len(b))
		}
		if err != nil && len(b) > 0 {
			return r.broken(err)
		}
	}
	return nil
}

// whole handles an event that is stored in one piece.
func (r *receiver) whole(ctx context.Context, h *binlog.Header) error {
	if h.Length > maxHead {
		return r.malformedf("a %s event of %d bytes", h.Type, h.Length)
	}
	begin := len(r.run.b)
	if r.run.b == nil {
		begin = stream.RunHeader
	}
	// Memory grows only as bytes arrive.
	for left := int(h.Length); left > 0; {
		n := min(left, max(binlog.MaxWhole, len(r.run.b)))
		if err := r.read(n); err != nil {
			r.run.cutTo(begin)
			return err
		}
		left -= n
	}
	ev := r.run.b[begin:]
	if err := r.ended(h); err != nil {
		r.run.cutTo(begin)
		return err
	}
	if err := r.check(h, ev); err != nil {
		r.run.cutTo(begin)
		return r.malformed(err)
	}
	if stop, err := r.until.refuses(ev, h, r.sum()); stop || err != nil {
		r.run.cutTo(begin)
		if stop {
			return ErrUntilReached
		}
		return r.malformed(err)
	}
	if r.repeats(h, ev) {
		r.run.cutTo(begin)
		return r.beginRepeated(ctx, h)
	}
	r.correctList(h, ev)
	eff, err := r.tracker.Next(ev)
	if err == nil && (h.Type == binlog.TypePreviousGTIDs || h.Type == binlog.TypeMariaGTIDList) {
		err = r.run.sum.Head(ev, r.sum())
	}
	if err != nil {
		r.run.cutTo(begin)
		return r.malformed(err)
	}
	r.run.open.Add(h.Timestamp)
	if r.numbers != nil {
		if err := r.renumber(*h, begin, eff); err != nil {
			r.run.cutTo(begin)
			return err
		}
	}
	return r.complete(ctx, h, eff)
}

// ended checks that the payload ends with the event.
func (r *receiver) ended(h *binlog.Header) error {
	if n, last := r.conn.PacketRemaining(); n == 0 && last {
		return nil
	}
	switch _, err := r.conn.Peek(1); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return r.broken(err)
	}
	return r.malformedf("its packets contain more than the %d bytes of the %s event", h.Length, h.Type)
}

// check verifies the checksum of a whole event.
func (r *receiver) check(h *binlog.Header, ev []byte) error {
	sum := r.sum()
	if h.Type == binlog.TypeFormatDescription {
		fd, err := binlog.ParseFormatDescription(ev)
		if err != nil {
			return err
		}
		sum = binlog.ChecksumNone
		// If checksums are off, MariaDB sends the checksum from the file, which may no longer match.
		if fd.HasChecksum && !(r.plan.byDomain && fd.Checksum == binlog.ChecksumNone) {
			sum = binlog.ChecksumCRC32
		}
	}
	if sum == binlog.ChecksumCRC32 && !binlog.VerifyChecksum(ev) {
		return r.badChecksum(h)
	}
	return nil
}

// read appends n bytes of the payload to the run.
func (r *receiver) read(n int) error {
	at := len(r.run.b)
	if r.run.b == nil {
		at = stream.RunHeader
	}
	if err := r.fill(r.run.extend(n)); err != nil {
		r.run.cutTo(at)
		return err
	}
	return nil
}

// large handles an event that may be cut. It is proposed in pieces, so that a large event needs
// little memory. The last piece is proposed only after the checksum is verified.
func (r *receiver) large(ctx context.Context, h *binlog.Header) error {
	begin := len(r.run.b)
	if r.run.b == nil {
		begin = stream.RunHeader
	}
	if err := r.read(binlog.MaxWhole); err != nil {
		return err
	}
	head := r.run.b[begin:]
	sum := r.sum()
	r.hash.Reset(h.Length)
	_, _ = r.hash.Write(head)
	eff, err := r.tracker.Next(head)
	if err != nil {
		r.run.cutTo(begin)
		return r.malformed(err)
	}
	r.run.open.Add(h.Timestamp)
	shifted := r.numbers != nil && r.numbers.shift(head, h.Length)
	r.newHash.Reset(h.Length)
	if shifted {
		_, _ = r.newHash.Write(head)
	}
	for left := int(h.Length) - len(head); left > 0; {
		for r.run.full() {
			// First propose the complete events before this one, then the beginning of this one.
			if err := r.propose(ctx, true); err != nil {
				return err
			}
		}
		n := min(left, stream.MaxRun)
		if !r.run.empty() {
			n = min(left, stream.MaxRun-(len(r.run.b)-stream.RunHeader))
		}
		at := len(r.run.b)
		if r.run.b == nil {
			at = stream.RunHeader
		}
		if err := r.read(n); err != nil {
			return err
		}
		_, _ = r.hash.Write(r.run.b[at:])
		if shifted {
			_, _ = r.newHash.Write(r.run.b[at:])
		}
		left -= n
	}
	if err := r.ended(h); err != nil {
		return err
	}
	if sum == binlog.ChecksumCRC32 && !r.hash.Valid() {
		r.run.cutTo(r.run.boundary)
		return r.malformed(r.badChecksum(h))
	}
	if r.numbers != nil {
		if shifted && sum == binlog.ChecksumCRC32 {
			binary.LittleEndian.PutUint32(r.run.b[len(r.run.b)-sum.Size():], r.newHash.Sum())
		}
		r.numbers.stored(h.Length, eff)
	}
	return r.complete(ctx, h, eff)
}

// complete records an event that is complete and in the run. It proposes a run that is full.
func (r *receiver) complete(ctx context.Context, h *binlog.Header, eff binlog.Effect) error {
	r.hold = false
	r.pos += uint64(h.Length)
	r.length = h.Length
	r.fresh, r.lastTime = true, max(r.lastTime, h.Timestamp)
	r.run.event(eff)
	r.effect = eff
	if eff.Ended && r.logged != nil {
		r.logged.Add(eff.GTID)
	}
	if eff.Boundary {
		r.boundary = r.pos
	}
	if r.until.reached(binlog.Position{File: r.file, Pos: r.pos}, eff) {
		return ErrUntilReached
	}
	if r.run.full() {
		return r.propose(ctx, true)
	}
	return nil
}

// propose appends the complete transactions to the stream. If inside is set, it also appends a part
// of a transaction that is larger than a run.
func (r *receiver) propose(ctx context.Context, inside bool) error {
	b, sum := r.run.take(inside)
	if b == nil {
		return nil
	}
	sum.Checksum = r.sum()
	if r.numbers != nil && sum.Boundary {
		sum.SourceEnd = r.boundary
	}
	if sum.Boundary {
		r.proposed = binlog.Position{File: r.file, Pos: r.boundary}
	}
	if len(b) >= bulkBytes {
		r.bulk = r.s.cfg.Now()
	}
	err := r.link.Append(ctx, b, sum)
	sum.Reset()
	if err != nil {
		return err
	}
	r.s.progress, r.good = true, true
	r.publish()
	return nil
}
