package undo

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"strings"

	"kingbus/internal/mysql/rows"
)

// flagSQLForeignKeys is the flag of MySQL's rows events that says that the changes of cascading foreign
// keys are in the binlog too (USE_SQL_FOREIGN_KEY_F, since 9.6).
const flagSQLForeignKeys = 1 << 4

// origin is what the changes of one event have in common.
type origin struct {
	shape   *shape
	flags   uint16
	version int
	// beforeColumns and afterColumns are the bitmaps of the columns in the images.
	beforeColumns, afterColumns string
}

// change is the change of one row. It owns its memory.
type change struct {
	*origin
	kind   rows.Change
	chosen bool
	index  int // of the row in its event
	// before is empty for an insert, and after for a delete.
	before, after image
}

// image is a row before or after a change.
type image struct {
	raw    []byte
	digest uint64
	row    token
	// key has the literals of the table's key. values has those of the stored columns, for plain SQL.
	key, values []string
	// unique, parents and children have one entry for each unique key and foreign key of the table.
	unique, parents, children []reference
}

// reference is the value of the columns of a unique key or a foreign key.
type reference struct {
	token    token // 0 if a column is NULL
	literals []string
}

// at returns an entry of an image. An empty image has none.
func at(list []reference, i int) reference {
	if list == nil {
		return reference{}
	}
	return list[i]
}

// cascadesLogged reports whether the binlog has all changes that foreign keys have added to those of the event.
func (c *origin) cascadesLogged() bool {
	return c.flags&rows.FlagNoForeignKeyChecks != 0 || c.sqlForeignKeys()
}

func (c *origin) sqlForeignKeys() bool {
	return !c.shape.layout.MariaDB && c.flags&flagSQLForeignKeys != 0
}

// decoder turns row images into images.
type decoder struct {
	seed maphash.Seed
	// tokens and values say whether images need their row and unique keys, and their values.
	tokens, values bool
	forms          []byte
}

// token is a hash that stands for a row, or for the value of a key. Two equal hashes of different things
// cannot harm the data: the script checks the rows.
type token uint64

// Kinds of tokens. A foreign key has one for each of its tables.
const (
	tokenRow = iota
	tokenParent
	tokenChild
	tokenLeftOut // the key of a row with a change that is left out
	tokenUnique  // and the following numbers
)

// tokenOf returns the token for the forms in d.
func (d *decoder) tokenOf(kind int, owner ...string) token {
	var h maphash.Hash
	h.SetSeed(d.seed)
	for _, part := range owner {
		_, _ = h.WriteString(part) // a hash never fails
		_ = h.WriteByte(0)
	}
	_, _ = h.Write(d.forms)
	return token(h.Sum64()).as(kind)
}

// as returns the token of the same value for another kind. It is not 0.
func (t token) as(kind int) token { return t&^0xff | token(kind&0x7f) | 0x80 }

// change decodes the present row. Only a chosen row gets what the script needs.
func (d *decoder) change(from *origin, r *rows.Reader, chosen bool) (c change, err error) {
	if err := r.Resolve(); err != nil {
		return c, err
	}
	s := from.shape
	c = change{origin: from, kind: r.Change}
	if chosen {
		c.chosen, _ = s.wants(r) // the collector has refused what is not known
	}
	if c.kind != rows.Insert {
		c.before, err = d.image(s, &r.Before, c.chosen)
	}
	if c.kind != rows.Delete && err == nil {
		c.after, err = d.image(s, &r.After, c.chosen)
	}
	if c.chosen && d.values && c.kind != rows.Insert && err == nil {
		c.before.values, err = s.literals(&r.Before, s.stored)
	}
	return c, err
}

func (d *decoder) image(s *shape, m *rows.Image, chosen bool) (out image, err error) {
	if d.forms, _, err = s.appendForms(d.forms[:0], m, s.stored); err != nil {
		return out, err
	}
	if chosen {
		out.raw, out.digest = bytes.Clone(m.Raw), digestOf(d.forms)
		if out.key, err = s.literals(m, s.key); err != nil {
			return out, err
		}
	}
	refer := func(list []reference, columns []int, literals bool, kind int, owner ...string) []reference {
		var r reference
		var null bool
		if err == nil {
			d.forms, null, err = s.appendForms(d.forms[:0], m, columns)
		}
		if err == nil && !null {
			r.token = d.tokenOf(kind, owner...)
		}
		if err == nil && !null && literals {
			r.literals, err = s.literals(m, columns)
		}
		return append(list, r)
	}
	if d.tokens {
		out.row = d.tokenOf(tokenRow, s.Schema, s.Table)
		for i, columns := range s.unique {
			out.unique = append(out.unique, d.uniqueKey(s, m, columns, tokenUnique+i))
		}
	}
	for _, l := range s.parents {
		out.parents = refer(out.parents, l.columns, chosen, tokenChild, l.id)
	}
	for _, l := range s.children {
		out.children = refer(out.children, l.columns, chosen, tokenParent, l.id)
	}
	return out, err
}

// uniqueKey returns the value of a unique key. Texts that differ only in case or in trailing spaces have the
// same token if their collation ignores that.
func (d *decoder) uniqueKey(s *shape, m *rows.Image, columns []int, kind int) reference {
	d.forms = d.forms[:0]
	for _, i := range columns {
		cell, collation := m.Cell(i), s.def.Columns[i].Collation
		if cell.Null || cell.Absent {
			return reference{}
		}
		v := s.layout.Columns[i].Value(cell)
		if collation != "" && !strings.Contains(collation, "_0900_") && !strings.Contains(collation, "_nopad_") {
			v.Text = strings.TrimRight(v.Text, " ")
		}
		if strings.HasSuffix(collation, "_ci") {
			v.Text = strings.ToLower(v.Text)
		}
		d.forms = append(binary.AppendUvarint(d.forms, uint64(len(v.Text))), v.Text...)
	}
	return reference{token: d.tokenOf(kind, s.Schema, s.Table)}
}

func (s *shape) literals(m *rows.Image, columns []int) (out []string, err error) {
	var space [64]byte
	out = make([]string, len(columns))
	for n, i := range columns {
		b, err := s.layout.Columns[i].AppendLiteral(space[:0], m.Cell(i))
		if err != nil {
			return nil, err
		}
		out[n] = string(b)
	}
	return out, nil
}

// label returns the key of a row as text, or its first columns.
func (s *shape) label(m *rows.Image) string {
	const maxColumns, maxValue = 4, 64
	columns := s.key
	if columns == nil {
		columns = s.stored[:min(len(s.stored), maxColumns)]
	}
	var b strings.Builder
	for n, i := range columns {
		v := s.layout.Columns[i].Value(m.Cell(i))
		switch {
		case v.Null:
			v.Text = "NULL"
		case len(v.Text) > maxValue:
			v.Text = strings.ToValidUTF8(v.Text[:maxValue], "") + "…"
		}
		if n > 0 {
			b.WriteString(", ")
		}
		b.WriteString(s.def.Columns[i].Name + "=" + v.Text)
	}
	return b.String()
}
