package undo

import (
	"bytes"
	"slices"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/version"
)

// An update is undone by column: its inverse has only the key in its first image, and only the changed columns
// in the second one. A server applies it like an event of binlog_row_image=MINIMAL, and logs the whole row.

// columnSet has what is common to the updates that change the same columns of a shape.
type columnSet struct {
	// written has the columns that differ.
	written []int
	// restored is written without the stamps: the columns with ON UPDATE CURRENT_TIMESTAMP. Those get their
	// old values only if the whole row is as the update has left it.
	restored []int
	// compared has the columns that must be as the update has left them: the identity, those that are restored,
	// and those that share a key or a CHECK constraint with them. It is nil if the update is undone as a whole row.
	compared []int
	// guarded is compared, and what older changes of the row compare. The script compares these columns.
	guarded   []int
	digestSQL string // of guarded
}

func (set *columnSet) hasStamps() bool { return len(set.written) > len(set.restored) }

type setKey struct {
	shape          *shape
	written, older string // bitmaps
}

// byColumn reports whether the change is an update that is undone by column.
func (c *change) byColumn() bool { return c.columns != nil && c.columns.compared != nil }

// differs reports whether the present update changes a column.
func differs(r *rows.Reader, column int) bool {
	before, after := r.Before.Cell(column), r.After.Cell(column)
	return before.Null != after.Null || !bytes.Equal(before.Raw, after.Raw)
}

// columnSet returns the set for the present update. older has the columns that older changes of its row compare.
func (d *decoder) columnSet(s *shape, older []int) *columnSet {
	const maxSets = 256
	written := make([]int, 0, 16)
	for _, i := range s.stored {
		if differs(&d.reader, i) {
			written = append(written, i)
		}
	}
	key := setKey{s, s.bitmap(written), s.bitmap(older)}
	if set := d.sets[key]; set != nil {
		return set
	}
	if len(d.sets) == maxSets {
		clear(d.sets)
	}
	d.sets[key] = s.newColumnSet(slices.Clone(written), older)
	return d.sets[key]
}

func (s *shape) newColumnSet(written, older []int) *columnSet {
	set := &columnSet{written: written}
	isWritten := func(i int) bool { return slices.Contains(written, i) }
	if s.identity == nil || len(written) == 0 || slices.ContainsFunc(s.identity, isWritten) {
		return set
	}
	keys, related := slices.Clone(s.unique), slices.Clone(s.identity)
	for _, l := range slices.Concat(s.parents, s.children) {
		keys = append(keys, l.columns)
	}
	for _, columns := range keys {
		if slices.ContainsFunc(columns, isWritten) {
			related = append(related, columns...)
		}
	}
	isStamp := func(i int) bool { return s.def.Columns[i].OnUpdate && !slices.Contains(related, i) }
	// An old and a later value may not fit together, and MariaDB does not check the rows of a BINLOG statement.
	onlyStamps := !slices.ContainsFunc(written, func(i int) bool { return !isStamp(i) })
	for _, columns := range s.def.Checks {
		if slices.ContainsFunc(columns, func(i int) bool { return isWritten(i) && (onlyStamps || !isStamp(i)) }) {
			related = append(related, columns...)
		}
	}
	if set.restored = slices.DeleteFunc(slices.Clone(written), isStamp); len(set.restored) == 0 {
		set.restored = written // the statement has set them itself
	}
	for _, i := range s.stored {
		compared := slices.Contains(related, i) || slices.Contains(set.restored, i)
		if compared {
			set.compared = append(set.compared, i)
		}
		if compared || slices.Contains(older, i) && !isStamp(i) {
			set.guarded = append(set.guarded, i)
		}
	}
	set.digestSQL = s.digestExpression(set.guarded)
	return set
}

// identityOf returns the columns by which a server finds a row of a shape, in the table's order. It returns nil
// if updates must be undone as whole rows.
func (j *job) identityOf(s *shape) []int {
	// If an event lacks a generated column, older servers keep its value. MariaDB 11.8 does not log the new one.
	// MariaDB 10.11 also leaves a wrong entry in the index of a virtual column.
	stale := func(c schema.Column) bool {
		if s.layout.MariaDB {
			return c.Generated && (!c.Virtual || !version.Of(s.def.Server.Version).AtLeast(11, 8, 0))
		}
		return c.Generated && !version.Of(s.def.Server.Version).AtLeast(8, 0, 33)
	}
	if j.req.WholeRows || s.key == nil || !j.req.PlainSQL && slices.ContainsFunc(s.def.Columns, stale) {
		return nil
	}
	columns := slices.Clone(s.key)
	if !s.primary && !j.req.PlainSQL { // the server takes one of the unique keys of NOT NULL columns for it
		for _, k := range s.def.Keys {
			switch {
			case slices.ContainsFunc(k.Columns, func(i int) bool { return s.def.Columns[i].Nullable }):
			case k.Prefix || k.Expression || k.Hash:
				return nil
			default:
				columns = append(columns, k.Columns...)
			}
		}
	}
	if slices.ContainsFunc(columns, func(i int) bool { return !slices.Contains(s.stored, i) }) {
		return nil
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// bitmap returns the bitmap of a rows event with some columns.
func (s *shape) bitmap(columns []int) string {
	b := make([]byte, (len(s.layout.Columns)+7)/8)
	for _, i := range columns {
		b[i/8] |= 1 << (i % 8)
	}
	return string(b)
}

// narrow sets the images and digests of the present update, which is undone by column.
func (d *decoder) narrow(c *change) {
	s, set, before, after := c.shape, c.columns, &d.reader.Before, &d.reader.After
	c.after.raw, c.after.digest = d.pack(after, s.identity), d.digest(s, after, set.guarded)
	c.before.raw, c.before.digest = d.pack(before, set.restored), d.digest(s, before, set.guarded)
	if set.hasStamps() {
		c.stamped = &stamped{d.digest(s, after, s.stored), d.pack(before, set.written)}
	}
}

// pack returns a row image with some columns.
func (d *decoder) pack(m *rows.Image, columns []int) []byte {
	d.forms = append(d.forms[:0], make([]byte, (len(columns)+7)/8)...)
	for n, i := range columns {
		cell := m.Cell(i)
		if cell.Null {
			d.forms[n/8] |= 1 << (n % 8)
		}
		d.forms = append(d.forms, cell.Raw...)
	}
	return d.keep(d.forms)
}
