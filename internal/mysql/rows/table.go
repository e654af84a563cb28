// Package rows decodes the rows in MySQL's and MariaDB's binlog, for people who look at them. Nothing on
// the path of replication needs it.
//
//	Table   the columns of a table, from a TABLE_MAP event
//	Parse   the rows of an event that inserts, updates or deletes
//
// The package has no goroutines, clock, I/O or state. Its input may come from a hostile peer: every
// length is checked, nothing panics, and no decoder allocates more than a small multiple of its input.
//
// The formats are described in MySQL's libs/mysql/binlog/event/rows_event.h, sql/log_event.cc
// (log_event_print_value) and sql-common/json_binary.h.
package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"kingbus/internal/mysql/binlog"
)

var (
	// ErrMalformed is wrapped by the errors for bytes that no server writes.
	ErrMalformed = errors.New("malformed rows")
	// ErrCut means that only the beginning of the event was given.
	ErrCut = errors.New("only the beginning of the event is there")
)

// maxColumns is the maximum number of columns of a table in MySQL and MariaDB.
const maxColumns = 4096

// Table describes the table of the rows events that follow its TABLE_MAP event.
type Table struct {
	ID           uint64
	Schema, Name string
	Columns      []Column
}

// Column is a column of a Table.
type Column struct {
	// Name is "" if the source has binlog_row_metadata=MINIMAL, which is the default.
	Name string
	// Members are the texts of an ENUM or SET, if the event has them.
	Members  []string
	Unsigned bool
	signed   bool // the event says so; without metadata, a column is neither signed nor Unsigned
	kind     byte
	meta     uint16
	binary   bool // a string of bytes, not of characters; only known if the event says so
}

// Types of columns (enum_field_types in MySQL's include/field_types.h).
const (
	typeTiny          = 1
	typeShort         = 2
	typeLong          = 3
	typeFloat         = 4
	typeDouble        = 5
	typeNull          = 6
	typeTimestamp     = 7
	typeLongLong      = 8
	typeInt24         = 9
	typeDate          = 10
	typeTime          = 11
	typeDateTime      = 12
	typeYear          = 13
	typeNewDate       = 14
	typeVarchar       = 15
	typeBit           = 16
	typeTimestamp2    = 17
	typeDateTime2     = 18
	typeTime2         = 19
	typeMariaBlob     = 140 // compressed column of MariaDB
	typeMariaVarchar  = 141 // compressed column of MariaDB
	typeVector        = 242
	typeJSON          = 245
	typeNewDecimal    = 246
	typeEnum          = 247
	typeSet           = 248
	typeTinyBlob      = 249
	typeMediumBlob    = 250
	typeLongBlob      = 251
	typeBlob          = 252
	typeVarString     = 253
	typeString        = 254
	typeGeometry      = 255
	collationOfBinary = 63
)

// Label returns the name of the column with the index i, or the name that mysqlbinlog uses if there is
// none: @1 for the first column.
func (c *Column) Label(i int) string {
	if c.Name == "" {
		return "@" + strconv.Itoa(i+1)
	}
	return c.Name
}

// numeric reports whether the column has a sign.
func (c *Column) numeric() bool {
	switch c.kind {
	case typeTiny, typeShort, typeInt24, typeLong, typeLongLong, typeFloat, typeDouble, typeNewDecimal, typeYear:
		return true
	}
	return false
}

// textual reports whether the column has a character set, apart from ENUM and SET.
func (c *Column) textual() bool {
	switch c.kind {
	case typeVarchar, typeVarString, typeString, typeBlob, typeTinyBlob, typeMediumBlob, typeLongBlob,
		typeMariaBlob, typeMariaVarchar:
		return true
	}
	return false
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
func ParseTable(ev []byte, c binlog.Checksum) (*Table, error) {
	r, cut, err := body(ev, c)
	if err != nil {
		return nil, err
	}
	if cut {
		return nil, ErrCut
	}
	t := &Table{ID: r.Uint(6)}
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
	t.Columns = make([]Column, len(types))
	for i, kind := range types {
		t.Columns[i].describe(kind, &details)
	}
	r.Bytes((n + 7) / 8)
	if r.Bad || details.Bad {
		return nil, fmt.Errorf("%w: a table map that ends too early", ErrMalformed)
	}
	t.optional(&r)
	return t, nil
}

// body returns the body of an event. If only the beginning of the event is given, cut is true.
func body(ev []byte, c binlog.Checksum) (r binlog.Reader, cut bool, err error) {
	h, err := binlog.ParseHeader(ev)
	if err != nil {
		return binlog.Reader{}, false, err
	}
	end := int(h.Length) - c.Size()
	if end < binlog.HeaderSize || len(ev) > int(h.Length) {
		return binlog.Reader{}, false, fmt.Errorf(
			"%w: %d bytes given of an event of %d",
			ErrMalformed,
			len(ev),
			h.Length,
		)
	}
	return binlog.Reader{Rest: ev[binlog.HeaderSize:min(end, len(ev))]}, len(ev) < int(h.Length), nil
}

// describe reads the details of a type. Their size depends on the type.
func (c *Column) describe(kind byte, r *binlog.Reader) {
	c.kind = kind
	switch kind {
	case typeFloat, typeDouble, typeBlob, typeTinyBlob, typeMediumBlob, typeLongBlob, typeGeometry, typeJSON,
		typeVector, typeTimestamp2, typeDateTime2, typeTime2, typeMariaBlob:
		c.meta = uint16(r.Uint(1))
	case typeVarchar, typeBit, typeMariaVarchar:
		c.meta = uint16(r.Uint(2))
	case typeNewDecimal, typeEnum, typeSet, typeVarString, typeString:
		if b := r.Bytes(2); b != nil {
			c.meta = binary.BigEndian.Uint16(b)
		}
	}
	if kind != typeString {
		return
	}
	// The real type of ENUM and SET is in the first byte. Two bits of the length of long CHAR columns are
	// there, too, inverted.
	switch real := byte(c.meta >> 8); {
	case real == typeEnum, real == typeSet:
		c.kind, c.meta = real, c.meta&0xff
	case real&0x30 != 0x30:
		c.meta = c.meta&0xff | uint16(real&0x30^0x30)<<4
	default:
		c.meta &= 0xff
	}
}

// Fields of the optional metadata (Table_map_event::Optional_metadata_field_type).
const (
	metaSigned         = 1
	metaDefaultCharset = 2
	metaColumnCharset  = 3
	metaNames          = 4
	metaSetMembers     = 5
	metaEnumMembers    = 6
)

// optional reads what a source adds since MySQL 8.0 and MariaDB 10.5. What it does not understand, it
// leaves out.
func (t *Table) optional(r *binlog.Reader) {
	for len(r.Rest) > 0 && !r.Bad {
		field := r.Uint(1)
		v := binlog.Reader{Rest: r.Bytes(r.Lenenc())}
		switch field {
		case metaSigned:
			i := 0
			for n := range t.Columns {
				if t.Columns[n].numeric() {
					t.Columns[n].Unsigned = i/8 < len(v.Rest) && v.Rest[i/8]&(0x80>>(i%8)) != 0
					t.Columns[n].signed = !t.Columns[n].Unsigned
					i++
				}
			}
		case metaDefaultCharset:
			usual := v.Lenenc()
			others := map[uint64]uint64{}
			for len(v.Rest) > 0 && !v.Bad {
				at := v.Lenenc()
				others[at] = v.Lenenc()
			}
			t.charsets(func(n uint64) uint64 {
				if other, ok := others[n]; ok {
					return other
				}
				return usual
			})
		case metaColumnCharset:
			t.charsets(func(uint64) uint64 { return v.Lenenc() })
		case metaNames:
			for n := range t.Columns {
				t.Columns[n].Name = string(v.Bytes(v.Lenenc()))
			}
		case metaSetMembers:
			t.members(typeSet, &v)
		case metaEnumMembers:
			t.members(typeEnum, &v)
		}
	}
}

// charsets calls of for each column with a character set, with its number among these.
func (t *Table) charsets(of func(n uint64) uint64) {
	n := uint64(0)
	for i := range t.Columns {
		if t.Columns[i].textual() {
			t.Columns[i].binary = of(n) == collationOfBinary
			n++
		}
	}
}

func (t *Table) members(kind byte, r *binlog.Reader) {
	for i := range t.Columns {
		if t.Columns[i].kind != kind {
			continue
		}
		n := r.Lenenc()
		if n > uint64(len(r.Rest)) {
			return
		}
		for range n {
			t.Columns[i].Members = append(t.Columns[i].Members, string(r.Bytes(r.Lenenc())))
		}
	}
}
