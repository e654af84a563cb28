package schema

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/rows"
)

// Since names the columns that DDL has added or redefined after an event. All other columns are unchanged,
// and all columns have kept their order.
type Since struct{ Added, Redefined, NewDefault []string }

// KeptDefault reports whether a column still has the default with which it was added.
func (s Since) KeptDefault(c *Column) bool { return !c.in(s.Redefined) && !c.in(s.NewDefault) }

func (c *Column) in(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, c.Name) })
}

// places returns for each column of an event its index in the definition. The error is that of Fits.
func (t *Table) places(m *rows.Table, since Since) (places []int, _ error) {
	for i := range t.Columns {
		if !t.Columns[i].in(since.Added) {
			places = append(places, i)
		}
	}
	if len(m.Columns) != len(places) {
		return nil, fmt.Errorf("%w: %s.%s has %d columns now, and had %d",
			ErrMismatch, t.Schema, t.Name, len(t.Columns), len(m.Columns))
	}
	for n, i := range places {
		c := &t.Columns[i]
		if what := c.differs(&m.Columns[n]); what != "" && !c.in(since.Redefined) {
			return nil, fmt.Errorf("%w: column %d of %s.%s is now %s %s, and had a different %s",
				ErrMismatch, i+1, t.Schema, t.Name, c.Name, c.Type, what)
		}
	}
	return places, nil
}

// CompleteSince is Complete for an event before some DDL. A redefined column gets only its name, unless the
// event proves that its type is the same.
func (t *Table) CompleteSince(m *rows.Table, since Since) error {
	places, err := t.places(m, since)
	if err != nil {
		return err
	}
	for n, i := range places {
		switch c, logged := &t.Columns[i], &m.Columns[n]; {
		case !c.in(since.Redefined) || c.Proven(logged):
			c.complete(logged)
		case logged.Name == "":
			logged.Name = c.Name
		}
	}
	var key []int
	for _, i := range t.RowKey() {
		key = append(key, slices.Index(places, i))
	}
	if m.Key == nil && !slices.Contains(key, -1) {
		m.Key = key
	}
	return nil
}

// Proven reports whether an event says all that decides the meaning of a column's bytes, and agrees with the
// definition. logged must not be completed.
func (c *Column) Proven(logged *rows.Column) bool {
	known := !logged.UnknownSize
	switch logged.Type {
	case rows.TypeTiny, rows.TypeShort, rows.TypeInt24, rows.TypeLong, rows.TypeLongLong:
		known = logged.Sign != rows.SignUnknown
	case rows.TypeString, rows.TypeVarchar, rows.TypeBlob, rows.TypeMariaVarchar, rows.TypeMariaBlob:
		known = logged.Charset != nil
	case rows.TypeEnum, rows.TypeSet:
		known = logged.Members != nil
	}
	return known && c.differs(logged) == ""
}

// Widen inserts the columns that were added after an event into its table, with rows.Column.Added. The
// columns then have the indexes of the definition. The error wraps ErrMismatch.
func (t *Table) Widen(m *rows.Table, added []string) error {
	if _, err := t.places(m, Since{Added: added}); err != nil {
		return err
	}
	m.Key = nil // Complete sets it
	for i := range t.Columns {
		if c := &t.Columns[i]; c.in(added) {
			m.Columns = slices.Insert(m.Columns, i, c.asAdded(m.MariaDB))
		}
		if i < len(m.Columns) && m.Columns[i].Type == rows.TypeVector {
			const floatSize = 4
			m.Columns[i].Dimensions = uint16(t.Columns[i].Length / floatSize)
		}
	}
	return t.Fits(m)
}

// asAdded returns the column as a TABLE_MAP event would describe it.
func (c *Column) asAdded(mariaDB bool) rows.Column {
	kind, meta := plainTypes[c.DataType], uint64(4) // the size of a FLOAT, and of the length of JSON and geometry
	members, compressed := uint64(len(c.members())), strings.Contains(c.Type, "COMPRESSED")
	switch name := strings.Replace(c.DataType, "text", "blob", 1); name {
	case "double":
		meta = 8
	case "enum":
		meta = 1 + min(members/256, 1)
	case "set":
		meta = (members + 7) / 8
		if meta > 4 {
			meta = 8
		}
	case "decimal":
		kind, meta = rows.TypeNewDecimal, c.Precision<<8|c.Scale
	case "bit":
		kind, meta = rows.TypeBit, c.Precision/8<<8|c.Precision%8
	case "char", "binary":
		kind, meta = rows.TypeString, c.Length
	case "uuid", "inet6":
		kind, meta = rows.TypeString, 16
	case "inet4":
		kind = rows.TypeString
	case "varchar", "varbinary", "vector":
		kind, meta = rows.TypeVarchar, c.Length
		if compressed {
			kind, meta = rows.TypeMariaVarchar, c.Length+1
		} else if name == "vector" && !mariaDB {
			kind, meta = rows.TypeVector, 4
		}
	case "tinyblob", "blob", "mediumblob", "longblob":
		kind, meta = rows.TypeBlob, map[string]uint64{"tinyblob": 1, "blob": 2, "mediumblob": 3, "longblob": 4}[name]
		if compressed {
			kind = rows.TypeMariaBlob
		}
	case "time":
		kind, meta = rows.TypeTime2, c.Precision
	case "datetime":
		kind, meta = rows.TypeDateTime2, c.Precision
	case "timestamp":
		kind, meta = rows.TypeTimestamp2, c.Precision
	}
	return rows.Column{Type: kind, Meta: uint16(meta), Nullable: c.Nullable, Added: true}
}
