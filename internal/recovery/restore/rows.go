package restore

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// Selection has the tables whose rows events a replay applies.
type Selection interface {
	// Has reports whether the replay keeps a table current.
	Has(lexer.TableName) bool
	// IsSequence reports whether such a table is a sequence of MariaDB.
	IsSequence(lexer.TableName) bool
}

// ReplayRows brings some tables of a private server to the moment, and leaves the others and the GTIDs as they are.
// The Survey of the replay must have no obstacle for them, and no other table may refer to them. The doubts are
// those that Replay finds in the same DDL and rows. After an error, the tables are at no known moment.
func (g Goal) ReplayRows(
	ctx context.Context, c mysqlctl.Conn, backup gtid.Set, s *Survey, only Selection, show func(binlog.Position),
) (doubts Doubts, err error) {
	if len(s.targeted) > 0 {
		fulltext, err := fulltextTables(ctx, c)
		if err != nil {
			return nil, err
		}
		followed, err := g.follow(ctx, backup, fulltext)
		if err == nil {
			doubts, err = followed.before(ctx, c) // the DDL is of other tables, and no server applies it
		}
		if err != nil {
			return nil, err
		}
	}
	w, err := NewRowWriter(ctx, c)
	if err == nil {
		_, err = c.Exec(ctx, "SET sql_log_bin = 0")
	}
	if err != nil {
		return nil, err
	}
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: func(f *scan.Frame) bool {
		for name := range f.Tables() {
			if only.Has(name) {
				return true
			}
		}
		return false
	}}
	leftOut := g.r.leftOut(g.r.copyWith(backup, Options{Skip: g.skip}))
	err = g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		show(tx.Position)
		if leftOut.Contains(tx.GTID) {
			return true, nil
		}
		return true, w.transaction(ctx, in, tx, only)
	})
	if err == nil {
		err = w.Flush(ctx)
	}
	return doubts, err
}

// transaction adds the rows events that the present transaction has for some tables.
func (w *RowWriter) transaction(ctx context.Context, in *scan.Reader, tx *scan.Transaction, only Selection) error {
	in.NoTables = false
	for {
		e, err := in.Event()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if e.Change == "" {
			continue
		}
		switch name := (lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}); {
		case !only.Has(name):
		case tx.GTID.IsZero(): // the Survey does not see that in a part without statements
			err = fmt.Errorf("%s has no GTID", transactionName(tx))
		case e.Undone && only.IsSequence(name):
			err = fmt.Errorf("%s rolls back a change of the sequence %s", tx.GTID, name.Quoted())
		case !e.Undone:
			err = w.Add(ctx, in.Format(), e)
		}
		if err != nil {
			return err
		}
	}
}

// Limits of the events in a BINLOG statement, in bytes.
const (
	batchSize = 256 << 10
	// maxEvent fits into the highest max_allowed_packet, although base64 adds a third.
	maxEvent = 700 << 20
)

// RowWriter applies rows events to a private server with BINLOG statements. Such a statement fires no trigger, and
// runs only the cascades that the source has not logged. After an error, the writer must not be used.
type RowWriter struct {
	conn     mysqlctl.Conn
	format   []byte
	checksum binlog.Checksum // of the format
	marks    bool            // its server can log cascades
	events   []byte
	// first and last are the positions of the events, for errors.
	first, last binlog.Position
}

// NewRowWriter prepares a session. Its BINLOG statements also change foreign_key_checks and timestamp there.
func NewRowWriter(ctx context.Context, c mysqlctl.Conn) (*RowWriter, error) {
	_, err := c.Exec(ctx, "SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'")
	if err == nil {
		err = openChildren(ctx, c, 0)
	}
	return &RowWriter{conn: c}, err
}

// Add adds a rows event with its table as a statement of its own, because the events after it may be left out.
// format is the FORMAT_DESCRIPTION of its file. Add may call Flush.
func (w *RowWriter) Add(ctx context.Context, format []byte, e *scan.Event) error {
	if !bytes.Equal(format, w.format) {
		if err := w.setFormat(ctx, format); err != nil {
			return err
		}
	}
	event, err := wholeEvent(e)
	if err != nil {
		return fmt.Errorf("%s: %w", e.Position, err)
	}
	if len(w.events) == 0 {
		w.first = e.Position
	}
	w.last = e.Position
	w.append(e.TableMap, e.Checksum, func([]byte) {})
	w.append(event, e.Checksum, func(event []byte) {
		// Without unique checks, MariaDB would begin a bulk load, which later events of the batch must not meet.
		event[rows.FlagsAt] = event[rows.FlagsAt]&^rows.FlagNoUniqueChecks | rows.FlagStatementEnd
		if w.marks && rows.RepeatsCascades(event) {
			event[rows.FlagsAt] |= rows.FlagNoForeignKeyChecks
		}
	})
	if len(w.events) < batchSize {
		return nil
	}
	return w.Flush(ctx)
}

// wholeEvent returns all bytes of a rows event, without compression.
func wholeEvent(e *scan.Event) ([]byte, error) {
	event := e.Data
	if e.Header.Length > maxEvent {
		return nil, errors.New("the rows event is too large for a BINLOG statement")
	}
	if e.Cut() {
		event = append(make([]byte, 0, e.Header.Length), e.Data...)[:e.Header.Length]
		if _, err := io.ReadFull(e.Rest(), event[len(e.Data):]); err != nil {
			return nil, err
		}
	}
	if len(event) <= rows.FlagsAt+e.Checksum.Size() {
		return nil, fmt.Errorf("%w: the rows event is too short", binlog.ErrMalformed)
	}
	return rows.Uncompressed(event, e.Checksum, e.Table, maxEvent)
}

// append adds a changed copy of an event, with the checksum of the format. The events of a compressed transaction
// have none.
func (w *RowWriter) append(event []byte, has binlog.Checksum, change func([]byte)) {
	start := len(w.events)
	w.events = append(append(w.events, event[:len(event)-has.Size()]...), make([]byte, w.checksum.Size())...)
	h, _ := binlog.ParseHeader(event) // the reader has parsed it
	event = w.events[start:]
	h.Length = uint32(len(event))
	h.Put(event)
	change(event)
	if w.checksum == binlog.ChecksumCRC32 {
		binlog.UpdateChecksum(event)
	}
}

func (w *RowWriter) setFormat(ctx context.Context, format []byte) error {
	f, err := binlog.ParseFormatDescription(format)
	if err == nil {
		err = w.Flush(ctx)
	}
	if err != nil {
		return err
	}
	w.format, w.checksum, w.marks = format, f.Checksum, rows.LogsCascades(f.Server())
	err = w.send(ctx, binlog.FormatForStatement(format))
	if err == nil && !w.conn.MariaDB() {
		_, err = w.conn.Exec(ctx, "SET gtid_next = 'AUTOMATIC'") // the format has left it undetermined
	}
	return err
}

func (w *RowWriter) send(ctx context.Context, events []byte) error {
	_, err := w.conn.Exec(ctx, "BINLOG '"+base64.StdEncoding.EncodeToString(events)+"'")
	return err
}

// Flush applies the added events in one transaction.
func (w *RowWriter) Flush(ctx context.Context) error {
	if len(w.events) == 0 {
		return nil
	}
	events := w.events
	w.events = w.events[:0]
	_, err := w.conn.Exec(ctx, "BEGIN")
	if err == nil {
		err = w.send(ctx, events)
	}
	if err == nil {
		_, err = w.conn.Exec(ctx, "COMMIT")
	}
	if err != nil {
		return fmt.Errorf("apply the rows from %s to %s: %w", w.first, w.last, err)
	}
	return nil
}
