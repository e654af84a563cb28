package scan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/catalogue"
)

// DefaultMaxEvent is the default of Reader.MaxEvent. Servers cut rows events at 8 KiB, so only a
// single row can make one larger.
const DefaultMaxEvent = 16 << 20

// Reader reads transactions, the oldest first. Only one goroutine may use it. After an error, it
// can only be closed.
type Reader struct {
	// Until is a boundary at which Next returns io.EOF. Optional.
	Until binlog.Position
	// MaxEvent limits the bytes in Event.Data. It must be at least binlog.MaxWhole.
	MaxEvent int
	// Memory counts the reader's buffers. If it refuses them, the error wraps *budget.ExceededError.
	// Optional.
	Memory budget.Hold
	// NoTables leaves Event.Table and Event.TableMap unset.
	NoTables bool

	source  Binlog
	in      input
	tracker binlog.Tracker
	format  []byte
	server  string // version of the server that wrote the file
	mariaDB bool
	starts  int
	tables  tables

	tx        Transaction
	event     Event
	statement Statement
	open      bool   // tx has events that Event has not returned
	held      bool   // event was read by Next, and not returned yet
	last      bool   // event is the last of tx, or the payload that is being unpacked is
	xaEnded   bool   // tx has had XA END
	index     uint64 // number of event in tx

	payload   *binlog.PayloadReader
	unpacking bool
	unpacked  int // size of the payload's buffer for events
	undone    undone
}

// Open returns a reader that begins at a boundary: a position at which no transaction is open. It
// waits for the archive until ctx ends. b may be a *Sieve. Errors: those of Binlog.SeekPosition.
func Open(ctx context.Context, b Binlog, from binlog.Position) (*Reader, error) {
	r := &Reader{MaxEvent: DefaultMaxEvent, source: b, in: input{ctx: ctx}}
	if err := r.seek(from); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// seek goes to a boundary.
func (r *Reader) seek(to binlog.Position) error {
	r.in.close()
	in, err := catalogue.Await(r.in.ctx, func() (catalogue.Reader, error) {
		return r.source.SeekPosition(to.File, to.Pos)
	})
	if err != nil {
		return err
	}
	r.in.from, r.in.at = in, in.Start()
	if r.in.at.Pos == binlog.MagicSize {
		return nil
	}
	format, _, err := in.Head()
	if err == nil {
		_, err = r.tracker.Next(format)
	}
	if err == nil {
		err = r.setFormat(format)
	}
	if err != nil {
		return fmt.Errorf("read the beginning of %s: %w", to.File, err)
	}
	return nil
}

// Close releases the reader. It is idempotent.
func (r *Reader) Close() {
	r.in.close()
	r.undone.data, r.event.Data = nil, nil // the bytes belonged to r.in.from
	if r.payload != nil {
		r.payload.Close()
		r.payload = nil
	}
	r.Memory.Release()
}

// chunkSize is about the size of the buffers below the reader, in bytes.
const chunkSize = 5 << 18

// reserve brings the count of the reader's memory up to date.
func (r *Reader) reserve() error {
	n := chunkSize + cap(r.in.joined) + r.unpacked + len(r.statement.Text) + r.tables.size + r.undone.size()
	if r.payload != nil {
		n += r.payload.Memory()
	}
	return r.Memory.Set(n)
}

// Pace makes the reader call f after every few KiB, with the bytes that it has read or unpacked since
// the last call. f may block. Its error ends the reading.
func (r *Reader) Pace(f func(bytes int) error) { r.in.paced = f }

// Position returns how far the reader has come.
func (r *Reader) Position() binlog.Position { return r.in.at }

// Format returns the FORMAT_DESCRIPTION event of the present transaction's file. The caller may keep it.
func (r *Reader) Format() []byte { return r.format }

// Starts counts the files so far that a server has begun at its start. If it differs between two transactions, the
// same connection ID stands for different sessions.
func (r *Reader) Starts() int { return r.starts }

func (r *Reader) setFormat(event []byte) error {
	f, err := binlog.ParseFormatDescription(event)
	if err != nil {
		return err
	}
	if f.Created != 0 && !bytes.Equal(event, r.format) { // a seek within a file reads the event again
		r.starts++
	}
	r.format, r.server = bytes.Clone(event), f.Server()
	if mariaDB := binlog.IsMariaDB(r.server); mariaDB != r.mariaDB {
		r.mariaDB, r.tables = mariaDB, tables{}
	}
	return nil
}

// Next skips the rest of the present transaction, and begins the next one. It returns io.EOF at
// Until and at the end of the binlog. The next call overwrites the Transaction.
func (r *Reader) Next() (*Transaction, error) {
	for r.open && !r.last {
		if _, err := r.read(); err != nil {
			return nil, r.located(unexpected(err))
		}
	}
	r.open, r.unpacking, r.xaEnded = false, false, false
	for {
		if err := r.in.finish(); err != nil {
			return nil, r.located(err)
		}
		if err := r.skipFrames(); err != nil {
			return nil, err
		}
		if r.reached() {
			return nil, io.EOF
		}
		if err := r.in.peek(); err != nil {
			return nil, err
		}
		if r.reached() { // a new file has begun
			return nil, io.EOF
		}
		r.undone.begin(r)
		effect, err := r.read()
		if err != nil {
			return nil, r.located(err)
		}
		if effect.Began {
			e := &r.event
			r.tx = Transaction{Position: e.Position}
			r.open, r.held, r.index = true, true, 0
			return &r.tx, r.located(r.identify(e))
		}
	}
}

func (r *Reader) reached() bool {
	if r.Until.File == r.in.at.File {
		return r.in.at.Pos >= r.Until.Pos
	}
	return r.Until.File != "" && r.in.at.After(r.Until)
}

// Event returns the next event of the transaction, and io.EOF after the last one. Instead of a
// TRANSACTION_PAYLOAD event, it returns the events inside.
func (r *Reader) Event() (*Event, error) {
	if !r.open {
		return nil, io.EOF
	}
	more, err := r.advance()
	if err == nil && more {
		r.index++
		err = r.describe(&r.event)
	}
	if err == nil {
		err = r.reserve()
	}
	if err == nil && !more {
		err = r.in.finish()
	}
	if err != nil {
		return nil, r.located(unexpected(err))
	}
	if !more {
		r.open, r.tx.End = false, r.in.at
		return nil, io.EOF
	}
	return &r.event, nil
}

// advance sets r.event to the next event of the transaction, and reports whether there is one.
func (r *Reader) advance() (bool, error) {
	switch {
	case r.held:
		r.held = false
		return true, nil
	case r.unpacking:
		return r.unpack()
	case r.last:
		return false, nil
	}
	if _, err := r.read(); err != nil {
		return false, err
	}
	if r.event.Header.Type != binlog.TypeTransactionPayload {
		return true, nil
	}
	r.tx.Compressed, r.unpacking = true, true
	whole := io.MultiReader(bytes.NewReader(r.event.Data), &r.in)
	if r.payload == nil {
		r.payload = new(binlog.PayloadReader)
	}
	if err := r.payload.Reset(whole, r.event.Checksum); err != nil {
		return false, err
	}
	if err := r.reserve(); err != nil { // before the decoder allocates its window
		return false, err
	}
	return r.unpack()
}

// read sets r.event to the next event in the file.
func (r *Reader) read() (binlog.Effect, error) {
	if err := r.in.peek(); err != nil {
		return binlog.Effect{}, err
	}
	if r.in.at.Pos == binlog.MagicSize {
		if r.tracker.InTransaction() {
			return binlog.Effect{}, fmt.Errorf("%w: the file ends inside a transaction", binlog.ErrMalformed)
		}
		r.tracker.NewFile()
	}
	e := &r.event
	*e = Event{Position: r.in.at, rest: &r.in}
	e.Checksum, _ = r.tracker.Checksum()
	var err error
	if e.Header, e.Data, err = r.in.event(r.MaxEvent); err != nil {
		return binlog.Effect{}, err
	}
	effect, err := r.tracker.Next(e.Data)
	if err == nil && e.Header.Type == binlog.TypeFormatDescription {
		err = r.setFormat(e.Data)
	}
	r.last = effect.Ended
	return effect, err
}

// unpack sets r.event to the next event in the payload, and reports whether there is one.
func (r *Reader) unpack() (bool, error) {
	if r.event.Cut() {
		if err := r.skipUnpacked(); err != nil {
			return false, err
		}
	}
	data, err := r.payload.Next()
	if errors.Is(err, io.EOF) {
		r.unpacking = false
		return false, nil
	}
	if err == nil {
		data, err = r.payload.Whole(r.MaxEvent)
	}
	if err == nil {
		r.unpacked = cap(data)
		err = r.in.pace(len(data))
	}
	if err != nil {
		return false, err
	}
	r.event = Event{Position: r.event.Position, Data: data, rest: r.payload}
	r.event.Header, err = binlog.ParseHeader(data)
	return true, err
}

// skipUnpacked skips the rest of the present event in the payload, in steps that count for Pace.
func (r *Reader) skipUnpacked() error {
	for {
		n, err := io.CopyN(io.Discard, r.payload, paceBytes)
		if errors.Is(err, io.EOF) {
			return r.in.pace(int(n))
		}
		if err == nil {
			err = r.in.pace(int(n))
		}
		if err != nil {
			return err
		}
	}
}

// identify takes the GTID and the time of the transaction from its first event, or from its GTID event.
func (r *Reader) identify(e *Event) error {
	r.tx.GTID, r.tx.ServerID = r.tracker.GTID(), e.Header.ServerID
	if e.Header.Type == binlog.TypeMariaGTID {
		r.tx.Connection = binlog.MariaConnection(e.Data, e.Checksum)
	}
	committed, err := binlog.CommitTime(e.Header, e.Data, e.Checksum)
	r.tx.Time = committed.UTC()
	return err
}

// describe sets the fields of an event that depend on its type.
func (r *Reader) describe(e *Event) (err error) {
	switch t := e.Header.Type; t {
	case binlog.TypeTableMap:
		if !r.NoTables {
			err = r.tables.note(e, r.index, r.mariaDB)
		}
	case binlog.TypeQuery, binlog.TypeMariaQueryCompressed, binlog.TypeExecuteLoadQuery:
		err = r.query(e)
	case binlog.TypeRowsQuery, binlog.TypeMariaAnnotateRows:
		r.comment(e)
	case binlog.TypeXAPrepare:
		err = r.prepare(e)
	case binlog.TypeGTID, binlog.TypeGTIDTagged, binlog.TypeAnonymousGTID:
		if r.index > 1 { // group replication writes another event first
			err = r.identify(e)
		}
	default:
		if e.Change = rows.ChangeOf(t); e.Change != "" && !r.NoTables {
			err = r.tables.find(e)
		}
	}
	e.Undone = r.undone.has(r.index)
	return err
}

func (r *Reader) prepare(e *Event) error {
	x, err := binlog.ParseXAPrepare(e.Data, e.Checksum)
	if err == nil && !x.OnePhase {
		r.tx.Outcome, r.tx.XID = Prepared, fmt.Sprintf("X'%X',X'%X',%d", x.GTRID, x.BQUAL, x.Format)
	}
	return err
}

// located adds the position of the present event to an error.
func (r *Reader) located(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", r.event.Position, err)
}
