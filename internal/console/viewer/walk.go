package viewer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/catalogue"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
)

// event is an event as walker reads it.
type event struct {
	at       binlog.Position
	header   binlog.Header
	data     []byte // its first maxWhole bytes; valid until the next event
	checksum binlog.Checksum
	packed   bool // it was in a TRANSACTION_PAYLOAD event
}

// tables has the tables of the open transaction, by their ids.
type tables struct {
	known   map[uint64]*rows.Table
	columns int // of all of them
	mariaDB bool
}

// maxColumns limits the memory for the tables of a transaction. Each statement names its tables again before
// it changes their rows, so old ones can be forgotten.
const maxColumns = 1 << 16

// of returns the table of a rows event, or nil.
func (t *tables) of(e event) *rows.Table { return t.known[rows.TableID(e.data)] }

// note remembers the table in a TABLE_MAP event.
func (t *tables) note(e event) {
	t.mariaDB = t.mariaDB || e.header.Type == binlog.TypeMariaGTID
	if e.header.Type != binlog.TypeTableMap {
		return
	}
	if m, err := rows.ParseTable(e.data, e.checksum, t.mariaDB); err == nil {
		if t.columns += len(m.Columns); t.known == nil || t.columns > maxColumns {
			t.known, t.columns = map[uint64]*rows.Table{}, len(m.Columns)
		}
		t.known[m.ID] = m
	}
}

// walker reads the binlog event by event.
type walker struct {
	ctx     context.Context
	r       catalogue.Reader
	at      binlog.Position // of the next event
	data    []byte          // the rest of the last chunk
	event   []byte          // an event that came in pieces
	tracker binlog.Tracker
	tables  tables
	end     binlog.Position // of the open transaction, if its GTID event says how long it is
	skipped bool            // not all events in the payload of the last transaction were read
}

var errStopped = errors.New("enough was read")

func open(ctx context.Context, b Binlog, at binlog.Position) (*walker, error) {
	w := &walker{ctx: ctx}
	return w, w.reopen(b, at)
}

// reopen continues at a boundary.
func (w *walker) reopen(b Binlog, at binlog.Position) error {
	r, err := catalogue.Await(w.ctx, func() (catalogue.Reader, error) { return b.SeekPosition(at.File, at.Pos) })
	if err != nil {
		return err
	}
	if w.r != nil {
		_ = w.r.Close() // always nil
	}
	w.r, w.at, w.data, w.tracker = r, r.Start(), nil, binlog.Tracker{}
	if w.at.Pos == binlog.MagicSize {
		return nil
	}
	format, _, err := r.Head()
	if err != nil {
		return err
	}
	_, err = w.tracker.Next(format)
	return err
}

// transaction calls each with the events up to the end of the next transaction, and with what comes before
// it. It returns errStopped if each returns false before that, and stream.ErrEnd at the end of the binlog.
func (w *walker) transaction(each func(event) bool) error {
	w.tables, w.end, w.skipped = tables{}, binlog.Position{}, false
	for {
		e, err := w.next()
		if err != nil {
			return err
		}
		effect, err := w.tracker.Next(e.data[:min(len(e.data), binlog.MaxWhole)])
		if err != nil {
			return fmt.Errorf("%s: %w", e.at, err)
		}
		if !effect.Began && !effect.Ended && !w.tracker.InTransaction() {
			continue // for example, the beginning of a file
		}
		if e.header.Type.IsGTID() {
			if g, err := binlog.ParseGTID(e.data, e.checksum); err == nil && g.TransactionLength > 0 {
				w.end = binlog.Position{File: e.at.File, Pos: e.at.Pos + g.TransactionLength}
			}
		}
		w.tables.note(e)
		more := each(e)
		if e.header.Type == binlog.TypeTransactionPayload { // it ends the transaction
			w.skipped = !more || !w.payload(e, each)
		}
		switch {
		case effect.Ended:
			return nil
		case !more:
			return errStopped
		}
	}
}

// payload calls each with the events in a compressed transaction, as far as they can be read.
func (w *walker) payload(e event, each func(event) bool) (whole bool) {
	p, err := binlog.NewPayloadReader(e.data, e.checksum)
	if err != nil { // for example, because it is longer than maxWhole
		return false
	}
	defer p.Close()
	for read := 0; read < maxOne && w.ctx.Err() == nil; {
		ev, err := p.Next()
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		h, err := binlog.ParseHeader(ev)
		if err != nil {
			return false
		}
		read += int(h.Length)
		inner := event{at: e.at, header: h, data: ev, packed: true}
		w.tables.note(inner)
		if !each(inner) {
			return false
		}
	}
	return false
}

// next returns the next event.
func (w *walker) next() (event, error) {
	if err := w.ctx.Err(); err != nil {
		return event{}, err
	}
	if len(w.data) == 0 {
		if err := w.chunk(); err != nil {
			return event{}, err
		}
	}
	h, err := binlog.ParseHeader(w.data)
	if err != nil {
		return event{}, fmt.Errorf("%s: %w", w.at, err)
	}
	e := event{at: w.at, header: h}
	e.checksum, _ = w.tracker.Checksum()
	if uint64(h.Length) <= uint64(len(w.data)) {
		e.data, w.data = w.data[:h.Length], w.data[h.Length:]
	} else { // the event continues in the next chunks
		w.event = append(w.event[:0], w.data...)
		for rest := uint64(h.Length) - uint64(len(w.data)); rest > 0; {
			if err := w.chunk(); err != nil {
				return event{}, err
			}
			n := min(rest, uint64(len(w.data)))
			w.event = append(w.event, w.data[:min(n, uint64(max(0, maxWhole-len(w.event))))]...)
			w.data, rest = w.data[n:], rest-n
		}
		e.data = w.event
	}
	e.data = e.data[:min(len(e.data), maxWhole)]
	w.at.Pos += uint64(h.Length)
	return e, nil
}

func (w *walker) chunk() error {
	c, err := catalogue.Await(w.ctx, w.r.Next)
	if err != nil {
		return err
	}
	if c.NewFile() {
		w.at = binlog.Position{File: c.File, Pos: c.Pos}
		w.tracker.NewFile()
	}
	w.data = c.Data
	return nil
}
