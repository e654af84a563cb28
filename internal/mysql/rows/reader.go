package rows

import (
	"cmp"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/version"
)

// Flags of a rows event.
const (
	FlagStatementEnd       = 1
	FlagNoForeignKeyChecks = 2
	FlagNoUniqueChecks     = 4
	// FlagSQLForeignKeys says that the changes of cascading foreign keys are in the binlog too
	// (USE_SQL_FOREIGN_KEY_F, since MySQL 9.6).
	FlagSQLForeignKeys = 16
)

// FlagsAt is the position of the flags in a rows event.
const FlagsAt = binlog.HeaderSize + 6

// HidesCascades reports whether foreign keys may have added changes to those of a rows event that the binlog lacks.
func HidesCascades(ev []byte, mariaDB bool) bool {
	return len(ev) > FlagsAt && ev[FlagsAt]&FlagNoForeignKeyChecks == 0 &&
		(mariaDB || ev[FlagsAt]&FlagSQLForeignKeys == 0)
}

// LogsCascades reports whether a server of a version can set FlagSQLForeignKeys. Forks of earlier versions may
// use that bit for something else.
func LogsCascades(server string) bool { return version.Of(server).MySQLAtLeast(9, 6, 0) }

// RepeatsCascades reports whether ev begins a rows event whose cascades an applier would run again, although the
// binlog has them. FlagNoForeignKeyChecks prevents that. The event must be from a server with LogsCascades.
func RepeatsCascades(ev []byte) bool {
	const typeAt = 4
	return len(ev) > FlagsAt && ChangeOf(binlog.EventType(ev[typeAt])) != "" &&
		ev[FlagsAt]&(FlagSQLForeignKeys|FlagNoForeignKeyChecks) == FlagSQLForeignKeys
}

// defaultMaxInflated is the default of Reader.MaxInflated.
const defaultMaxInflated = 16 << 20

// Reader finds the rows of an event and their cells, and decodes no value. The zero value is ready for
// Reset. A Reader that is reused allocates nothing for uncompressed events. Its slices point into the event
// or into the Reader.
//
//	size field, after the header
//	   6 id of the table
//	   2 flags
//	   2 in version 2: length of extra data with these 2 bytes, then the data
//	   n number of columns, as a length-encoded integer
//	     one bit for each column that the rows have; for updates, two times: before and after
//	     rows: one bit for each of these columns that is NULL, then the other values
type Reader struct {
	// MaxInflated limits the decompressed rows of an event of MariaDB, in bytes. 0 means 16 MiB.
	MaxInflated int

	Change  Change
	Flags   uint16
	Version int    // 1 or 2
	Extra   []byte // the extra data of version 2, without its length
	// BeforeColumns and AfterColumns have one bit for each column that the images have.
	BeforeColumns, AfterColumns []byte
	// Before and After are the current row. An insert has no Before, and a delete no After.
	Before, After Image

	table    *Table
	head     int // bytes of the event before its rows
	rest     []byte
	partial  bool  // the event is a PARTIAL_UPDATE_ROWS
	short    error // why rest lacks its end, or nil
	err      error
	inflater inflater
	resolved []byte
}

// Image is a row before or after a change.
type Image struct {
	// Raw has the bitmap of NULL values and the other values, as an event has them. It does not have the
	// options that precede an image in a PARTIAL_UPDATE_ROWS event.
	Raw []byte

	places  []int16  // for each column of the table: its index in layouts, or -1
	layouts []layout // for each column of the image
	ends    []uint32 // where the bitmap and each value end in Raw; shorter if the image is cut
	diffs   []int16  // the columns that have the changes of a JSON document, in ascending order
}

// Cell is the stored value of a column in an image.
type Cell struct {
	// Raw has the bytes of the value, with its length if the type has one.
	Raw    []byte
	Null   bool
	Absent bool // the image does not have the column
	Cut    bool // the given part of the event ends in this value, or before it
	// Partial means that Raw has the changes of a JSON document, not the document: see Reader.Resolve.
	Partial bool
}

// plain reports whether the cell has an ordinary value.
func (c Cell) plain() bool { return !c.Null && !c.Absent && !c.Cut && !c.Partial }

// Reset begins to read an event of the table t. ev is the whole event or its beginning. In that case, the
// last row can have cells that are Cut, and Err returns ErrCut.
func (r *Reader) Reset(ev []byte, c binlog.Checksum, t *Table) error {
	r.table, r.rest, r.short = t, nil, nil
	r.err = r.reset(ev, c)
	return r.err
}

func (r *Reader) reset(ev []byte, c binlog.Checksum) error {
	in, kind, cut, err := body(ev, c)
	if err != nil {
		return err
	}
	e := encodings[kind]
	r.Change, r.Version, r.partial = e.change, e.version, kind == binlog.TypePartialUpdateRows
	if r.Change == "" {
		return fmt.Errorf("%w: a %s event has no rows", ErrMalformed, kind)
	}
	in.Bytes(6)
	r.Flags, r.Extra = uint16(in.Uint(2)), nil
	if r.Version == 2 {
		r.Extra = in.Bytes(max(in.Uint(2), 2) - 2)
	}
	n := in.Lenenc()
	r.BeforeColumns, r.AfterColumns = nil, nil
	if r.Change != Insert {
		r.BeforeColumns = in.Bytes((n + 7) / 8)
	}
	if r.Change != Delete {
		r.AfterColumns = in.Bytes((n + 7) / 8)
	}
	switch {
	case in.Bad && cut:
		return ErrCut
	case in.Bad || n == 0 || n != uint64(len(r.table.Columns)) && n != r.table.logged():
		return fmt.Errorf("%w: rows of %d columns for a table with %d", ErrMalformed, n, len(r.table.Columns))
	case cut:
		r.short = ErrCut
	}
	if n < uint64(len(r.table.Columns)) {
		r.BeforeColumns, r.AfterColumns = r.table.widen(r.BeforeColumns), r.table.widen(r.AfterColumns)
	}
	r.Before.reset(r.table, r.BeforeColumns)
	r.After.reset(r.table, r.AfterColumns)
	r.head, r.rest = len(ev)-c.Size()-len(in.Rest), in.Rest
	if e.compressed {
		return r.inflate()
	}
	return nil
}

// inflate decompresses the rows of MariaDB's compressed events (binlog_buf_compress in sql/log_event.cc): a
// byte whose low 3 bits are the size of a length, that length, and the rows, compressed with zlib.
func (r *Reader) inflate() error {
	in := binlog.Reader{Rest: r.rest}
	size := in.High(in.Uint(1) & 7)
	limit := uint64(cmp.Or(r.MaxInflated, defaultMaxInflated))
	var err error
	r.rest, err = r.inflater.inflate(in.Rest, true, int(min(size, limit)))
	switch {
	case r.short != nil:
	case err != nil:
		return err
	case size > limit:
		r.short = fmt.Errorf("%w: compressed rows of %d bytes, more than %d", ErrTooLarge, size, limit)
	}
	return nil
}

// Uncompressed returns a whole rows event of the table t as a BINLOG statement accepts it, which excludes MariaDB's
// compressed types. It returns other events as they are. Otherwise, the result has room for the checksum, but the
// caller must compute that. limit is Reader.MaxInflated.
func Uncompressed(ev []byte, c binlog.Checksum, t *Table, limit int) ([]byte, error) {
	h, err := binlog.ParseHeader(ev)
	plain := encodings[h.Type]
	if err != nil || !plain.compressed {
		return ev, err
	}
	r := Reader{MaxInflated: limit}
	if err := cmp.Or(r.Reset(ev, c, t), r.Err()); err != nil {
		return nil, err
	}
	plain.compressed = false
	out := slices.Concat(ev[:r.head], r.rest, make([]byte, c.Size()))
	h.Type, h.Length = binlog.EventType(slices.Index(encodings[:], plain)), uint32(len(out))
	h.Put(out)
	return out, nil
}

// Filled returns an update whose second images lack the unchanged columns, as with MariaDB's
// binlog_row_image=FULL_NODUP, with the values of these columns from the first images. It returns other events as they
// are. The checksum and limit are as for Uncompressed.
func Filled(ev []byte, c binlog.Checksum, t *Table, limit int) ([]byte, error) {
	r := Reader{MaxInflated: limit}
	if err := r.Reset(ev, c, t); err != nil || !r.omitsUnchanged() {
		return ev, err
	}
	plain, err := Uncompressed(ev, c, t, limit)
	if err != nil {
		return nil, err
	}
	out := slices.Concat(plain[:r.head-len(r.AfterColumns)], r.BeforeColumns)
	for r.Next() {
		out = append(out, r.Before.Raw...)
		nulls := len(out)
		out = append(out, r.Before.Raw[:r.Before.ends[0]]...) // its unused bits stay
		for column, n := range r.Before.places {
			cell := r.After.Cell(column)
			switch {
			case n < 0:
			case cell.Absent:
				out = append(out, r.Before.Cell(column).Raw...)
			case cell.Null:
				out[nulls+int(n/8)] |= 1 << (n % 8)
			default:
				out[nulls+int(n/8)] &^= 1 << (n % 8)
				out = append(out, cell.Raw...)
			}
		}
	}
	h, err := binlog.ParseHeader(plain)
	if err = cmp.Or(r.Err(), err); err != nil {
		return nil, err
	}
	out = append(out, make([]byte, c.Size())...)
	h.Length = uint32(len(out))
	h.Put(out)
	return out, nil
}

// omitsUnchanged reports whether the first images of an update have each column of the second ones, and more.
func (r *Reader) omitsUnchanged() bool {
	if r.Change != Update || r.partial || len(r.After.layouts) >= len(r.Before.layouts) {
		return false
	}
	for column, n := range r.After.places {
		if n >= 0 && r.Before.places[column] < 0 {
			return false
		}
	}
	return true
}

// Next moves to the next row. It returns false after the last one, and after an error.
func (r *Reader) Next() bool {
	if r.err != nil || len(r.rest) == 0 {
		return false
	}
	left, whole := len(r.rest), true
	if r.Change != Insert {
		whole = r.image(&r.Before)
	}
	if r.Change != Delete {
		r.After.diffs = r.After.diffs[:0]
		if r.partial {
			whole = r.options() && whole
		}
		whole = r.image(&r.After) && whole
	}
	switch {
	case r.err != nil:
	case !whole && r.short != nil:
		return true
	case !whole, len(r.rest) == left: // without any column, the next row would be the same, forever
		r.err = fmt.Errorf("%w: rows of %s.%s that end too early", ErrMalformed, r.table.Schema, r.table.Name)
	}
	return r.err == nil
}

// Err returns why Next has returned false, or nil if all rows were read.
func (r *Reader) Err() error {
	if r.err != nil {
		return r.err
	}
	return r.short
}

// Size returns the bytes of the buffers for decompressed rows and for Resolve.
func (r *Reader) Size() int { return cap(r.inflater.out) + cap(r.resolved) }

// Full reports whether the images have all columns, as with binlog_row_image=FULL.
func (r *Reader) Full() bool {
	return len(r.Before.layouts) == len(r.Before.places) && len(r.After.layouts) == len(r.After.places)
}

// options reads what precedes the second image of a row in a PARTIAL_UPDATE_ROWS event: a number, and, if
// its bit 0 is set, one bit for each JSON column of the table. The bit says that the column has changes.
func (r *Reader) options() (whole bool) {
	in := binlog.Reader{Rest: r.rest}
	if in.Lenenc()&1 != 0 {
		n := 0
		for i := range r.table.Columns {
			if r.table.Columns[i].Type != TypeJSON || r.table.Columns[i].Added {
				continue
			}
			if has(in.Rest, n) {
				r.After.diffs = append(r.After.diffs, int16(i))
			}
			n++
		}
		in.Bytes(uint64(n+7) / 8)
	}
	r.rest = in.Rest
	return !in.Bad
}

// image reads the next image. If the rows end in it, image returns false.
func (r *Reader) image(m *Image) (whole bool) {
	if m.read(r.rest) {
		r.rest = r.rest[len(m.Raw):]
		return true
	}
	r.rest = nil
	if len(m.ends) == 0 {
		return false
	}
	n := len(m.ends) - 1
	i := slices.Index(m.places, int16(n))
	switch c := &r.table.Columns[i]; m.layouts[n] {
	case layoutUnknown:
		r.err = fmt.Errorf("%w: column %s of %s.%s has a temporal type in the format of MariaDB 5.3",
			ErrNeedsDefinition, c.Label(i), r.table.Schema, r.table.Name)
	case layoutInvalid:
		r.err = fmt.Errorf("%w: column %s of %s.%s has the unknown type %d (%d)",
			ErrMalformed, c.Label(i), r.table.Schema, r.table.Name, c.Type, c.Meta)
	}
	return false
}

// reset prepares for images with the columns in the bitmap present. It is nil if the event has no such images.
func (m *Image) reset(t *Table, present []byte) {
	m.Raw, m.places, m.layouts, m.ends, m.diffs = nil, m.places[:0], m.layouts[:0], m.ends[:0], m.diffs[:0]
	if present == nil {
		return
	}
	for i := range t.Columns {
		if !has(present, i) {
			m.places = append(m.places, -1)
			continue
		}
		m.places = append(m.places, int16(len(m.layouts)))
		m.layouts = append(m.layouts, t.Columns[i].layout())
	}
	m.ends = slices.Grow(m.ends, len(m.layouts)+1)
}

// read finds the cells of the image at the start of b. It returns false at the first one that it cannot find.
func (m *Image) read(b []byte) (whole bool) {
	at := (len(m.layouts) + 7) / 8
	m.Raw = b
	if at > len(b) {
		m.ends = m.ends[:0]
		return false
	}
	ends := m.ends[:len(m.layouts)+1]
	ends[0] = uint32(at)
	for n, l := range m.layouts {
		switch {
		case b[n>>3]&(1<<(n&7)) != 0:
		case l >= 0:
			at += int(l)
		case l <= layoutUnknown || at-int(l) > len(b):
			at = len(b) + 1
		case l == -1:
			at += 1 + int(b[at])
		default:
			length := 0
			for i := at - int(l) - 1; i >= at; i-- {
				length = length<<8 | int(b[i])
			}
			at += length - int(l)
		}
		if at > len(b) {
			m.ends = ends[:n+1]
			return false
		}
		ends[n+1] = uint32(at)
	}
	m.Raw, m.ends = b[:at], ends
	return true
}

// Cell returns the cell of a column of the table. It is valid until the next row.
func (m *Image) Cell(column int) Cell {
	if column >= len(m.places) || m.places[column] < 0 {
		return Cell{Absent: true}
	}
	n := int(m.places[column])
	switch {
	case n+1 >= len(m.ends):
		return Cell{Cut: true}
	case has(m.Raw, n):
		return Cell{Null: true}
	}
	_, partial := slices.BinarySearch(m.diffs, int16(column))
	return Cell{Raw: m.Raw[m.ends[n]:m.ends[n+1]], Partial: partial}
}
