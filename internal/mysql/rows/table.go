// Package rows decodes the rows in MySQL's and MariaDB's binlog. Nothing on the path of replication needs it.
//
//	Table       the columns of a table, from a TABLE_MAP event
//	Reader      the rows of an event, as the bytes of each image and cell
//	Column      a cell as text, as an SQL literal, or compared with another
//	Savepoints  which rows a transaction has rolled back
//
// A value that cannot be decoded exactly is marked: see Value.Inexact and ErrInexact.
//
// The package has no goroutines, clock or I/O. Its input may come from a hostile peer: every length is
// checked, nothing panics, and decompression is limited.
//
// The formats are described in MySQL's libs/mysql/binlog/event/rows_event.h, sql/log_event.cc
// (log_event_print_value) and sql-common/json_binary.h, and in MariaDB's sql/field.cc.
package rows

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
)

var (
	// ErrMalformed is wrapped by the errors for bytes that no server writes.
	ErrMalformed = errors.New("malformed rows")
	// ErrCut means that only the beginning of the event was given.
	ErrCut = errors.New("only the beginning of the event is there")
	// ErrTooLarge is wrapped by the errors for data that exceeds a limit when it is decompressed or rebuilt.
	ErrTooLarge = errors.New("too large to decode")
	// ErrInexact is wrapped by the errors for a value that cannot be reproduced exactly.
	ErrInexact = errors.New("the exact value is unknown")
	// ErrNeedsDefinition is wrapped by the error for rows with a value of unknown size: see Column.UnknownSize.
	ErrNeedsDefinition = errors.New("the rows cannot be read without the table's definition")
)

// maxColumns is the maximum number of columns of a table in MySQL and MariaDB.
const maxColumns = 4096

// Table describes the table of the rows events that follow its TABLE_MAP event.
type Table struct {
	ID           uint64
	Schema, Name string
	MariaDB      bool
	Columns      []Column
	// Key has the indexes of the primary key's columns. It is nil if the table has none, or if the table
	// is not Named. A server without a primary key uses the first unique key of NOT NULL columns.
	Key []int
}

// Named reports whether the columns have names.
func (t *Table) Named() bool { return len(t.Columns) > 0 && t.Columns[0].Name != "" }

// Index returns the index of the column with a name in any case, or with a label such as @3. It returns -1
// if there is none.
func (t *Table) Index(name string) int {
	i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name != "" && strings.EqualFold(c.Name, name) })
	if number, ok := strings.CutPrefix(name, "@"); ok && i < 0 {
		n, _ := strconv.Atoi(number) // no column has the number 0
		return slices.IndexFunc(t.Columns, func(c Column) bool {
			if c.Added { // labels count the columns of the event
				return false
			}
			n--
			return n == 0
		})
	}
	return i
}

// ParseTable parses a TABLE_MAP event:
//
//	size field, after the header
//	   6 id of the table
//	   2 flags
//	   1 length of the schema, then the schema and a zero
//	   1 length of the table's name, then the name and a zero
//	   n number of columns, as a length-encoded integer
//	     one byte for the type of each column
//	   n length of the types' details, then the details
//	     one bit for each column that may be NULL
//	     optional metadata: type, length, value, as often as there are any
//
// mariaDB says which server wrote the event, because some fields differ. The table does not point into ev.
func ParseTable(ev []byte, c binlog.Checksum, mariaDB bool) (*Table, error) {
	r, _, cut, err := body(ev, c)
	if err != nil {
		return nil, err
	}
	if cut {
		return nil, ErrCut
	}
	t := &Table{ID: r.Uint(6), MariaDB: mariaDB}
	r.Bytes(2)
	t.Schema = string(r.Bytes(r.Uint(1)))
	r.Bytes(1)
	t.Name = string(r.Bytes(r.Uint(1)))
	r.Bytes(1)
	n := r.Lenenc()
	if n > maxColumns {
		return nil, fmt.Errorf("%w: a table with %d columns", ErrMalformed, n)
	}
	types := r.Bytes(n)
	details := binlog.Reader{Rest: r.Bytes(r.Lenenc())}
	nullable := r.Bytes((n + 7) / 8)
	t.Columns = make([]Column, len(types))
	for i, kind := range types {
		t.Columns[i].describe(Type(kind), &details, mariaDB)
		t.Columns[i].Nullable = has(nullable, i)
	}
	if r.Bad || details.Bad {
		return nil, fmt.Errorf("%w: a table map that ends too early", ErrMalformed)
	}
	t.optional(&r)
	return t, nil
}

// body returns the body and the type of an event. If only the beginning of the event is given, cut is true.
func body(ev []byte, c binlog.Checksum) (r binlog.Reader, kind binlog.EventType, cut bool, err error) {
	h, err := binlog.ParseHeader(ev)
	if err != nil {
		return r, 0, false, err
	}
	end := int(h.Length) - c.Size()
	if end < binlog.HeaderSize || len(ev) > int(h.Length) {
		return r, 0, false, fmt.Errorf("%w: %d bytes given of an event of %d", ErrMalformed, len(ev), h.Length)
	}
	return binlog.Reader{Rest: ev[binlog.HeaderSize:min(end, len(ev))]}, h.Type, len(ev) < end, nil
}
