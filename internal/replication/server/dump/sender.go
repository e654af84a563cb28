package dump

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Sizes of the write buffer in bytes. A dump has a large one only while it has much to send.
const (
	IdleBuffer = 8 << 10
	busyBuffer = 256 << 10
)

// busyMemory is what a dump needs while it is behind: a run of events from disk, and its write buffer.
const busyMemory = stream.MaxRun + busyBuffer

// place is the place in the binlog that a dump has reached.
type place struct {
	file string
	pos  uint64          // up to which the file was read
	rest uint64          // bytes of an event that are in the next chunks
	last binlog.Position // end of the last event that was read
	// next is where the ROTATE at the end of the file has moved the client. It is zero before that event.
	next binlog.Rotate
	// checksum is the current algorithm. Before the first format description, it is the one that
	// the client has requested.
	checksum binlog.Checksum
	types    int // highest event type that the current FDE's server supports
	// mode is the source's gtid_mode when the file was entered. If it is "", everything is sent: to
	// programs, which may read all events, and after the mode has changed again.
	mode string
	// marks means that the client is a server, and that the file can have marked rows events: see cascades.go.
	marks bool
	// ahead is by how many bytes the position that the replica has counted is after the real one. Unpacked events
	// have other lengths than their payload.
	ahead int64
}

// skipped is what the client does not get, or not as it is.
type skipped struct {
	transaction bool // inside a transaction that the client already has
	abandoned   bool // inside a transaction that a later history has abandoned
	event       bool // inside an event that this client must not get
	replaced    bool // inside an event that dummy replaces
	unpacked    bool // inside a payload whose events the client gets instead
	dummy       binlog.MariaDummy
	// owed is the end of the transactions skipped since the last event or heartbeat. The client has
	// to be told. 0 if there are none.
	owed uint64
	// reached says that the client gets an artificial GTID_LIST after the present transaction: see
	// reportGTIDs.
	reached bool
}

// run sends all chunks of the reader, and waits for more. If the client does not want to wait, run
// returns nil at the end of the binlog.
func (d *Dump) run(ctx context.Context, r catalogue.Reader) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var changed <-chan struct{} // set at the end, before another read, so that no change is missed
	var late time.Time          // until when the dump waits for the archive
	for ctx.Err() == nil {
		c, err := r.Next()
		if refusal := d.readmit(); refusal != nil {
			return refusal
		}
		if d.client.Recheck != nil { // after Next, so no later event has the old grants
			if err := d.client.Recheck(); err != nil {
				return err
			}
		}
		if d.marked != nil && !d.marked() {
			return errUnmarked
		}
		var pending *catalogue.Pending
		switch {
		case errors.As(err, &pending):
			if late.IsZero() {
				late = time.Now().Add(archivePatience)
			}
			if err := d.awaitArchive(ctx, pending, late); err != nil {
				return err
			}
		case err == nil:
			changed, late = nil, time.Time{}
			if err := d.chunk(c); err != nil {
				return err
			}
			if c.More && !d.busy && !r.Cached() {
				if err := d.awaitMemory(ctx); err != nil {
					return err
				}
			}
		case !errors.Is(err, stream.ErrEnd):
			return err
		case changed == nil:
			changed = d.binlog.Changed()
		default:
			if err := d.atEnd(); err != nil || !d.req.Waits() {
				return err
			}
			if err := d.wait(ctx, changed, timer); err != nil {
				return err
			}
			changed = nil
		}
	}
	return context.Cause(ctx)
}

// atEnd reports the last skipped transactions to the client, and flushes.
func (d *Dump) atEnd() error {
	d.skip.transaction = false
	if d.filter != nil {
		if err := d.reportGTIDs(d.at.pos); err != nil {
			return err
		}
	}
	if err := d.tellSkipped(); err != nil {
		return err
	}
	if at := (binlog.Position{File: d.at.file, Pos: d.at.pos}); d.progress.Sent != at { // the dump began here
		d.progress.Sent = at
		d.report(d.progress)
	}
	return d.client.Conn.Flush()
}

// wait gives back the memory of a dump that was behind, and waits for a change of the stream. Meanwhile,
// it sends heartbeats.
func (d *Dump) wait(ctx context.Context, changed <-chan struct{}, timer *time.Timer) error {
	if err := d.resize(false); err != nil {
		return err
	}
	for {
		var tick <-chan time.Time
		if d.req.period > 0 {
			timer.Reset(time.Until(d.sentAt.Add(d.req.period)))
			tick = timer.C
		}
		select {
		case <-changed:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick:
		}
		if d.req.period == 0 || time.Since(d.sentAt) < d.req.period {
			continue
		}
		d.endUnpacking()
		if err := d.tellPosition(d.at.pos); err != nil {
			return err
		}
		if err := d.client.Conn.Flush(); err != nil {
			return err
		}
	}
}

// resize changes the size of the write buffer. If there is no memory for a large one, a dump that
// begins far behind is refused. Later, the buffer stays small: see awaitMemory.
//
// While the source is busy, a dump is behind again and again for a moment. So the dumps share the large
// buffers, instead of allocating them.
func (d *Dump) resize(busy bool) error {
	if d.busy == busy {
		return nil
	}
	if !busy {
		d.busy = false
		_ = d.client.Memory.Take(budget.Dumps, -busyMemory) // giving back is never refused
		large, err := d.client.Conn.SwapWriteBuffer(d.small)
		if err == nil {
			d.server.large.Put((*[busyBuffer]byte)(large[:busyBuffer]))
		}
		return err
	}
	if err := d.client.Memory.Take(budget.Dumps, busyMemory); err != nil {
		if d.progress.Sent.File == "" {
			return errDumpsFull
		}
		return nil
	}
	d.busy = true
	large, ok := d.server.large.Get().(*[busyBuffer]byte)
	if !ok {
		large = new([busyBuffer]byte)
	}
	var err error
	d.small, err = d.client.Conn.SwapWriteBuffer(large[:])
	return err
}

// chunk sends a run of events. It flushes unless more events are available at once.
func (d *Dump) chunk(c stream.Chunk) error {
	if c.NewFile() && d.at.file != c.File {
		if err := d.enter(binlog.Position{File: c.File, Pos: c.Pos}); err != nil {
			return err
		}
	}
	if c.Pos != d.at.pos {
		return fmt.Errorf("the stream continues at %s:%d instead of %s:%d", c.File, c.Pos, d.at.file, d.at.pos)
	}
	if c.More {
		if err := d.resize(true); err != nil {
			return err
		}
	}
	d.wrote = false
	for data := c.Data; len(data) > 0; {
		n, err := d.event(data)
		if err != nil {
			if d.wrote { // the client gets the events before the error
				d.progress.Sent = binlog.Position{File: d.at.file, Pos: d.wroteTo}
				d.report(d.progress)
			}
			return err
		}
		data = data[n:]
	}
	if d.wrote {
		d.sentAt = time.Now()
	}
	d.progress.Sent = binlog.Position{File: d.at.file, Pos: d.at.pos}
	d.report(d.progress)
	if c.More && d.partial != nil && !d.skip.transaction {
		return d.partial.keepAlive()
	}
	if c.More && !d.skip.transaction { // while events are skipped, nothing else fills the buffer
		return nil
	}
	return d.client.Conn.Flush()
}

// event sends or skips the event at the beginning of data, or the part of the event that data
// contains. It returns the number of bytes.
func (d *Dump) event(data []byte) (int, error) {
	if d.at.rest > 0 {
		n := min(d.at.rest, uint64(len(data)))
		d.at.rest -= n
		d.at.pos += n
		return int(n), d.more(data[:n])
	}
	var h binlog.Header
	err := h.Parse(data)
	if err != nil {
		return 0, fmt.Errorf("%s:%d: %w", d.at.file, d.at.pos, err)
	}
	n := min(uint64(h.Length), uint64(len(data)))
	ev := data[:n]
	d.at.pos += n
	d.at.rest = uint64(h.Length) - n
	d.at.last = binlog.Position{File: d.at.file, Pos: d.at.pos + d.at.rest}
	if h.Type == binlog.TypeFormatDescription && d.at.rest == 0 {
		d.progress.Timestamp = h.Timestamp
		return int(n), d.format(ev, false)
	}
	if err := d.decideSkip(&h, ev); err != nil {
		return 0, err
	}
	if d.skip.transaction {
		return int(n), d.skipped()
	}
	if err := d.tellSkipped(); err != nil {
		return 0, err
	}
	d.skip.event, d.skip.replaced, d.skip.unpacked = h.Flags&d.req.withoutFlags != 0, false, false
	if d.partial != nil && !d.skip.event {
		pass, err := d.partial.event(h, ev)
		if err != nil {
			return 0, err
		}
		d.skip.event = !pass
	}
	if h.Type.IsMariaDB() && !d.skip.event {
		if ev, err = d.maria(h, ev); err != nil {
			return 0, err
		}
		d.skip.event = ev == nil
	}
	if d.skip.event {
		return int(n), nil
	}
	switch {
	case h.Type == binlog.TypeRotate:
		d.at.next, _ = binlog.ParseRotate(ev, d.at.checksum) // an invalid event moves no client
		d.at.ahead = 0
	case h.Type == binlog.TypeTransactionPayload && d.at.marks:
		if d.skip.unpacked, err = d.unpack(h, ev); err != nil || d.skip.unpacked {
			return int(n), err
		}
	}
	d.progress.Timestamp = h.Timestamp
	return int(n), d.write(uint64(h.Length), ev, d.at.last.Pos, h.Type)
}

// more sends or skips a further piece of an event.
func (d *Dump) more(piece []byte) error {
	switch {
	case d.skip.transaction:
		return d.skipped()
	case d.skip.event && d.partial != nil:
		return d.partial.explain(d.partial.filter.More(piece))
	case d.skip.event:
		return nil
	case d.skip.unpacked:
		return d.unpacking.unpacker.More(piece)
	case d.skip.replaced:
		d.scratch = d.skip.dummy.Next(d.scratch[:0], len(piece))
		piece = d.scratch
	}
	if err := d.writePiece(piece); err != nil || d.at.rest > 0 {
		return err
	}
	return d.observeSent()
}

// maria returns what the client gets for an event of MariaDB, or for the first part of one. nil
// means that it gets nothing.
func (d *Dump) maria(h binlog.Header, ev []byte) ([]byte, error) {
	standalone := false
	if h.Type == binlog.TypeMariaGTID {
		g, err := binlog.ParseMariaGTID(ev, d.at.checksum)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", d.at.file, d.at.pos-uint64(h.Length), err)
		}
		standalone = g.Standalone
	}
	send, substitute := binlog.MariaFor(h.Type, d.req.capability, d.req.annotate, standalone)
	switch {
	case !send:
		return nil, nil
	case !substitute:
		return ev, nil
	}
	var err error
	if d.skip.replaced = d.at.rest > 0; d.skip.replaced {
		d.scratch, err = d.skip.dummy.Begin(d.scratch[:0], ev, d.at.checksum)
	} else {
		d.scratch, err = binlog.AppendMariaSubstitute(d.scratch[:0], ev, d.at.checksum)
	}
	if err != nil { // the GTID event is too long to be replaced by a BEGIN
		return nil, fatal("Failed to replace GTID event with backwards-compatible event: corrupt event.")
	}
	return d.scratch, nil
}

// decideSkip decides whether to skip the event because the client already has its transaction, or
// because that was abandoned. A ROTATE is never skipped.
func (d *Dump) decideSkip(h *binlog.Header, ev []byte) error {
	if d.lineage.earlier {
		abandoned, err := d.isAbandoned(*h, ev)
		if abandoned || !d.req.GTID {
			d.skip.transaction = abandoned
		}
		if abandoned || err != nil {
			return err
		}
	}
	switch {
	case d.filter != nil:
		return d.filterMaria(*h, ev)
	case !d.req.GTID:
		return d.checkMode(h)
	}
	switch h.Type {
	case binlog.TypeGTID, binlog.TypeGTIDTagged:
		g, err := binlog.ParseGTID(ev, d.at.checksum)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", d.at.file, d.at.pos-uint64(h.Length), err)
		}
		d.skip.transaction = d.req.Have.Contains(g.GTID)
		if !d.skip.transaction && h.ServerID == d.req.ServerID && d.req.own.Contains(g.GTID) {
			return lostItsOwn(g.GTID, h.ServerID)
		}
	case binlog.TypeAnonymousGTID:
		return fatal(
			"Cannot replicate anonymous transaction when AUTO_POSITION = 1, at file %s, position %d.",
			d.path(d.at.file),
			d.at.last.Pos-uint64(h.Length),
		)
	case binlog.TypeRotate:
		d.skip.transaction = false
	}
	return nil
}

// checkMode refuses transactions from before a change of the source's gtid_mode, for clients that
// request the binlog by file and position. A replica with the new mode would only report that it
// cannot queue them. If the source does not answer, the transactions are sent, because no other
// server may have them.
func (d *Dump) checkMode(h *binlog.Header) error {
	var mode, what string
	switch h.Type {
	case binlog.TypeAnonymousGTID:
		mode, what = "ON", "anonymous transaction"
	case binlog.TypeGTID, binlog.TypeGTIDTagged:
		mode, what = "OFF", "GTID-transaction"
	default:
		return nil
	}
	if d.at.mode != mode {
		return nil
	}
	if err := d.client.Conn.Flush(); err != nil {
		return err
	}
	if !d.sourceHas(mode) {
		d.at.mode = ""
		return nil
	}
	return fatal(
		"Cannot replicate %s when @@GLOBAL.GTID_MODE = %s, at file %s, position %d.",
		what,
		mode,
		d.path(d.at.file),
		d.at.last.Pos-uint64(h.Length),
	)
}

// notInFile is the type that write uses for events that are in no file. No event in a file has this
// type.
const notInFile binlog.EventType = 0

// write begins the packet of an event of the given length. ev is the event or its first part. end
// is the event's end in the current file. of is its type in the file.
func (d *Dump) write(length uint64, ev []byte, end uint64, of binlog.EventType) error {
	head, err := d.observeSend(length, end, of)
	if err != nil {
		return err
	}
	if err := d.client.Conn.BeginPayload(uint64(len(head)) + length); err != nil {
		return err
	}
	if _, err := d.client.Conn.Write(head); err != nil {
		return err
	}
	if d.at.marks && rows.RepeatsCascades(ev) {
		err = d.beginUnchecked(length, ev)
	} else {
		_, err = d.client.Conn.Write(ev)
	}
	if err != nil {
		return err
	}
	d.wrote, d.wroteTo = true, end
	if uint64(len(ev)) == length {
		return d.observeSent()
	}
	return nil
}
