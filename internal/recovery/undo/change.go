package undo

import (
	"iter"
	"slices"

	"kingbus/internal/mysql/rows"
)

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
	later  bool // the follower has chosen it
	index  int  // of the row in its event
	// before is empty for an insert, and after for a delete.
	before, after image
	columns       *columnSet // of a chosen update
	edits         []edit     // of an update
	stamped       *stamped   // nil unless the script may restore stamps
	text          *rowText   // for Request.SkipChanged
	// values has the old values of the columns that plain SQL writes.
	values []string
}

// edit is a changed column, with the difference between the hashes of its values.
type edit struct {
	column int
	hash   int64
}

// stamped is for undoing an update together with its ON UPDATE columns.
type stamped struct {
	digest uint64 // of the whole row after the update
	raw    []byte // the old values of columnSet.written
}

// image is a row before or after a change.
type image struct {
	raw    []byte
	digest uint64
	row    token    // in a table without a key
	hash   int64    // in a table with a key: the sum of the hashes of the values
	key    []string // as literals
	// unique, parents and children have one entry for each unique key and foreign key of the table.
	unique, parents, children []reference
}

// reference is the value of the columns of a unique key or a foreign key.
type reference struct {
	token token // 0 if a column is NULL
	// similar is a guess: values probably share it if the server takes them for equal. So it may cause a refusal,
	// delay a check or separate two statements, but it must never decide whether a row is changed.
	similar  token
	literals []string
}

// at returns an entry of an image. An empty image has none.
func at(list []reference, i int) reference {
	if list == nil {
		return reference{}
	}
	return list[i]
}

// only returns the entries of an image that are not NULL, and that differ in the other image.
func only(list, other []reference) iter.Seq2[int, reference] {
	return func(yield func(int, reference) bool) {
		for i, r := range list {
			if r.token != 0 && r.token != at(other, i).token && !yield(i, r) {
				return
			}
		}
	}
}

// cascadesLogged reports whether the binlog has all changes that foreign keys have added to those of the event.
func (c *origin) cascadesLogged() bool {
	return c.flags&rows.FlagNoForeignKeyChecks != 0 || c.sqlForeignKeys()
}

func (c *origin) sqlForeignKeys() bool {
	return !c.shape.layout.MariaDB && c.flags&rows.FlagSQLForeignKeys != 0
}

// unchecked reports whether the session of the event had foreign_key_checks off.
func (c *origin) unchecked() bool {
	return c.flags&rows.FlagNoForeignKeyChecks != 0 && !c.sqlForeignKeys()
}

// moves reports whether a value that the undo removes from a parent may keep its children for a while.
func (c *change) moves(l *link) bool {
	return l.acts(c.kind) || c.kind == rows.Update && c.flags&rows.FlagNoForeignKeyChecks != 0
}

// keys returns the tokens of the row's key. They are 0 for a missing image, and in a table without a key.
func (c *change) keys() (before, after token) {
	if c.shape.key == nil {
		return 0, 0
	}
	return at(c.before.unique, c.shape.keyAt).token, at(c.after.unique, c.shape.keyAt).token
}

// keyValues returns the different values of the row's key in the images. Without a key, the whole row stands in.
func (c *change) keyValues() (list []reference) {
	for _, m := range [...]*image{&c.before, &c.after} {
		r := reference{token: m.row, similar: m.row}
		if c.shape.key != nil {
			r = at(m.unique, c.shape.keyAt)
		}
		if r.token != 0 && (list == nil || list[0].token != r.token) {
			list = append(list, r)
		}
	}
	return list
}

// changesKeys reports whether an update changes the value of a unique key or a foreign key.
func (c *change) changesKeys() bool {
	same := func(a, b reference) bool { return a.token == b.token }
	return !slices.EqualFunc(c.before.unique, c.after.unique, same) ||
		!slices.EqualFunc(c.before.parents, c.after.parents, same) ||
		!slices.EqualFunc(c.before.children, c.after.children, same)
}

// alike reports whether two changes fit into one event.
func (c *change) alike(o *change) bool {
	return c.shape == o.shape && c.kind == o.kind && c.beforeColumns == o.beforeColumns &&
		c.afterColumns == o.afterColumns
}
