package rows

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"io"
	"slices"

	"kingbus/internal/mysql/binlog"
)

// Change is what a rows event does to each of its rows.
type Change string

// Changes.
const (
	Insert Change = "insert"
	Update Change = "update"
	Delete Change = "delete"
)

// Row is a row before and after the change. Before is nil for an insert, and After for a delete. Both
// have a value for each column of the table. With binlog_row_image=MINIMAL, some values are Absent.
type Row struct {
	Before, After []Value
}

// Value is the value of a column.
type Value struct {
	// Text is the value as MySQL prints it. Bytes that are no text are in hexadecimal form, after 0x.
	Text   string
	Null   bool
	Absent bool // the event does not have the column
	Cut    bool // the given part of the event ends in this value, or before it
	// Partial means that Text lists the changes of a JSON document, not the whole document.
	Partial bool
}

// maxInflated limits how many bytes of a compressed event are decompressed.
const maxInflated = 16 << 20

// kindOf returns what the events of a type do, and how they are encoded.
func kindOf(t binlog.EventType) (c Change, version int, compressed, partial, ok bool) {
	switch t {
	case binlog.TypeWriteRowsV1:
		return Insert, 1, false, false, true
	case binlog.TypeUpdateRowsV1:
		return Update, 1, false, false, true
	case binlog.TypeDeleteRowsV1:
		return Delete, 1, false, false, true
	case binlog.TypeWriteRows:
		return Insert, 2, false, false, true
	case binlog.TypeUpdateRows:
		return Update, 2, false, false, true
	case binlog.TypeDeleteRows:
		return Delete, 2, false, false, true
	case binlog.TypePartialUpdateRows:
		return Update, 2, false, true, true
	case binlog.TypeMariaWriteRowsCompressedV1:
		return Insert, 1, true, false, true
	case binlog.TypeMariaUpdateRowsCompressedV1:
		return Update, 1, true, false, true
	case binlog.TypeMariaDeleteRowsCompressedV1:
		return Delete, 1, true, false, true
	case binlog.TypeMariaWriteRowsCompressed:
		return Insert, 2, true, false, true
	case binlog.TypeMariaUpdateRowsCompressed:
		return Update, 2, true, false, true
	case binlog.TypeMariaDeleteRowsCompressed:
		return Delete, 2, true, false, true
	}
	return "", 0, false, false, false
}

// ChangeOf returns what the events of a type do to rows, or "" for events without rows.
func ChangeOf(t binlog.EventType) Change {
	c, _, _, _, _ := kindOf(t)
	return c
}

// TableID returns the id of the table that a rows event changes. head is at least the event's header and
// its first 6 bytes.
func TableID(head []byte) uint64 {
	r := binlog.Reader{Rest: head[min(len(head), binlog.HeaderSize):]}
	return r.Uint(6)
}

// Parse calls each with the rows of an event, in order, until each returns false. t is the event's table.
// The values are valid after the call. ev is the whole event or its beginning. In that case, Parse
// returns ErrCut, and the last row can have values that are Cut.
//
//	size field, after the header
//	   6 id of the table
//	   2 flags
//	   2 in version 2: length of extra data with these 2 bytes, then the data
//	   n number of columns, as a length-encoded integer
//	     one bit for each column that the rows have; for updates, two times: before and after
//	     rows: one bit for each of these columns that is NULL, then the other values
func Parse(ev []byte, c binlog.Checksum, t *Table, each func(Row) bool) error {
	return parse(ev, c, t, true, each)
}

// Count returns how many rows Parse would pass on, and the error of Parse. It needs neither time
// nor memory for the columns that the rows lack.
func Count(ev []byte, c binlog.Checksum, t *Table) (n uint64, err error) {
	err = parse(ev, c, t, false, func(Row) bool {
		n++
		return true
	})
	return n, err
}

// parse implements Parse. If keep is false, the rows have no values.
func parse(ev []byte, c binlog.Checksum, t *Table, keep bool, each func(Row) bool) error {
	r, cut, err := body(ev, c)
	if err != nil {
		return err
	}
	h, _ := binlog.ParseHeader(ev) // body has checked it
	change, version, compressed, partial, ok := kindOf(h.Type)
	if !ok {
		return fmt.Errorf("%w: a %s event has no rows", ErrMalformed, h.Type)
	}
	if r.Bytes(6 + 2); version == 2 {
		r.Bytes(max(r.Uint(2), 2) - 2)
	}
	if n := r.Lenenc(); r.Bad || n != uint64(len(t.Columns)) {
		return fmt.Errorf("%w: rows of %d columns for a table with %d", ErrMalformed, n, len(t.Columns))
	}
	width := uint64(len(t.Columns)+7) / 8
	before := t.present(r.Bytes(width))
	after := before
	if change == Update {
		after = t.present(r.Bytes(width))
	}
	if compressed && !r.Bad {
		if r.Rest, err = inflate(r.Rest); err != nil && !cut {
			return err
		}
		cut = cut || len(r.Rest) == maxInflated
	}
	for len(r.Rest) > 0 && !r.Bad {
		var row Row
		left := len(r.Rest)
		if change != Insert {
			row.Before = t.image(&r, before, nil, keep)
		}
		if change != Delete {
			var changed *partialJSON
			if partial {
				changed = t.partialJSON(&r)
			}
			row.After = t.image(&r, after, changed, keep)
		}
		if len(r.Rest) == left { // without any column, the next row would be the same, forever
			r.Bad = true
		} else if (!r.Bad || cut) && !each(row) {
			return nil
		}
	}
	if cut {
		return ErrCut
	}
	if r.Bad {
		return fmt.Errorf("%w: rows of %s.%s that end too early", ErrMalformed, t.Schema, t.Name)
	}
	return nil
}

// inflate decompresses the rows, as far as they are there, of MariaDB's compressed events (binlog_buf_compress
// in sql/log_event.cc): a byte whose low 3 bits are the size of a length, that length, and the rows,
// compressed with zlib.
func inflate(b []byte) ([]byte, error) {
	r := binlog.Reader{Rest: b}
	r.Bytes(r.Uint(1) & 7)
	z, err := zlib.NewReader(bytes.NewReader(r.Rest))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	out, err := io.ReadAll(io.LimitReader(z, maxInflated))
	if err != nil {
		return out, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return out, nil
}

func has(bits []byte, n int) bool { return n/8 < len(bits) && bits[n/8]&(1<<(n%8)) != 0 }

// present returns the indexes of the columns whose bits are set.
func (t *Table) present(bits []byte) (columns []int) {
	for i := range t.Columns {
		if has(bits, i) {
			columns = append(columns, i)
		}
	}
	return columns
}

// image reads one image of a row. present has the indexes of its columns. If keep is false, image
// returns nil.
func (t *Table) image(r *binlog.Reader, present []int, partial *partialJSON, keep bool) (out []Value) {
	if keep {
		out = slices.Repeat([]Value{{Absent: true}}, len(t.Columns))
	}
	null := r.Bytes(uint64(len(present)+7) / 8)
	for n, i := range present {
		var v Value
		switch {
		case r.Bad:
		case has(null, n):
			v.Null = true
		case partial.changes(t, i):
			v = Value{Text: jsonChanges(r), Partial: true}
		default:
			v.Text = t.Columns[i].value(r)
		}
		if r.Bad {
			v = Value{Cut: true}
		}
		if keep {
			out[i] = v
		}
	}
	return out
}
