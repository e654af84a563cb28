package undo

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

const (
	// changeSize is about the least memory of a change, in bytes.
	changeSize = 512
	// defaultEventRows is the most rows that an event of the default size of 8 KiB can have.
	defaultEventRows = 8 << 10
	// arenaSize is how many bytes of images or literals share an allocation.
	arenaSize = 32 << 10
)

// decoder turns rows events into changes.
type decoder struct {
	*job
	// tokens says that all changes need their tokens. writes says that chosen ones go into the script.
	tokens, writes bool
	// rowKeyOnly leaves out the values of the other unique keys, whose collations take time.
	rowKeyOnly bool
	reader     rows.Reader
	changes    []change // of one event
	sets       map[setKey]*columnSet
	collations map[string]*charset.Collation
	err        error // of the present event

	forms []byte
	// The arenas only grow. A full one is replaced.
	raws  []byte
	texts strings.Builder
	lists []string
}

func (j *job) newDecoder() *decoder {
	d := &decoder{job: j, tokens: true, sets: map[setKey]*columnSet{}, collations: map[string]*charset.Collation{}}
	d.reader.MaxInflated = j.maxEvent()
	return d
}

// open begins to read an event.
func (d *decoder) open(s *shape, event []byte, checksum binlog.Checksum) *origin {
	in := &d.reader
	d.err = in.Reset(event, checksum, s.layout)
	return &origin{s, in.Flags, in.Version, string(in.BeforeColumns), string(in.AfterColumns)}
}

// next moves to the next row. It returns false after the last one, and after an error.
func (d *decoder) next() bool {
	if d.err != nil || !d.reader.Next() {
		d.fail(d.reader.Err())
		return false
	}
	d.err = d.reader.Resolve()
	return d.err == nil
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

// decode returns the changes of a chosen event. The slice is valid until the next call.
func (d *decoder) decode(r record) ([]change, error) {
	d.changes = d.changes[:0]
	for from := d.open(r.shape, r.data, r.checksum); d.next(); {
		n := len(d.changes)
		if n >= max(d.memory.limit/(6*changeSize), defaultEventRows) {
			return nil, rows.ErrTooLarge
		}
		d.changes = append(d.changes, make([]change, 1)...)
		d.changes[n].origin, d.changes[n].index = from, n
		if n < len(r.picks) {
			d.changes[n].chosen, d.changes[n].later = r.picks[n] != pickStays, r.picks[n] == pickLater
		} else {
			d.changes[n].chosen, _ = r.shape.wants(&d.reader) // the collector has refused what is not known
		}
		d.fill(&d.changes[n], r.number)
	}
	return d.changes, d.err
}

// fill sets a change to the present row. record is record.number for a chosen change.
func (d *decoder) fill(c *change, record uint64) {
	s, r := c.shape, &d.reader
	c.kind = r.Change
	if c.kind == rows.Update && c.chosen {
		c.columns = d.columnSet(s, nil)
	}
	if c.kind != rows.Insert {
		d.image(c, &c.before, &r.Before)
	}
	if c.kind != rows.Delete {
		d.image(c, &c.after, &r.After)
	}
	if d.tokens && s.key != nil && (d.writes || !c.chosen) {
		d.setEdits(c)
	}
	if !c.chosen || !d.writes {
		return
	}
	if d.req.SkipChanged {
		c.text = d.describe(c)
	}
	written := s.stored
	if c.byColumn() {
		written = c.columns.written
		if more := d.histories.olderColumns(c, record); more != nil {
			c.columns = d.columnSet(s, more)
		}
		d.narrow(c)
	}
	if d.req.PlainSQL && c.kind != rows.Insert {
		c.values = d.literals(s, &r.Before, written)
	}
}

func (d *decoder) image(c *change, out *image, m *rows.Image) {
	s, writes := c.shape, c.chosen && d.writes
	if writes {
		out.key = d.literals(s, m, s.key)
	}
	if writes && !c.byColumn() {
		out.raw = d.keep(m.Raw)
		if !s.counted || d.req.SkipChanged {
			out.digest = d.digest(s, m, s.stored)
		}
	}
	refer := func(r reference, columns []int, literals bool) reference {
		if r.token != 0 && literals {
			r.literals = d.literals(s, m, columns)
		}
		return r
	}
	if d.tokens && s.key == nil {
		d.setForms(s, m, s.common)
		out.row = d.tokenOf(tokenRow, s.Schema, s.Table)
	}
	if d.tokens || c.kind == rows.Update {
		out.unique = slices.Grow(out.unique, len(s.unique))[:len(s.unique)]
		for i, columns := range s.unique {
			if !d.rowKeyOnly || i == s.keyAt {
				out.unique[i] = refer(d.uniqueValue(s, m, i), columns, writes && d.req.SkipChanged)
			}
		}
	}
	for _, l := range s.parents {
		out.parents = append(out.parents, refer(d.linkValue(s, m, l, tokenChild), l.columns, writes))
	}
	for _, l := range s.children {
		out.children = append(out.children, refer(d.linkValue(s, m, l, tokenParent), l.columns, writes))
	}
}

// setEdits sets the hashes that tell whether several changes of a row cancel out.
func (d *decoder) setEdits(c *change) {
	hash := func(m *rows.Image, i int) int64 {
		return int64(maphash.Bytes(d.seed, m.Cell(i).Raw)) * int64(2*i+1)
	}
	for _, i := range c.shape.stored {
		before, after := hash(&d.reader.Before, i), hash(&d.reader.After, i)
		c.before.hash, c.after.hash = c.before.hash+before, c.after.hash+after
		if c.kind == rows.Update && before != after {
			c.edits = append(c.edits, edit{i, after - before})
		}
	}
}

// setForms sets d.forms to those of some columns, and reports whether one is NULL.
func (d *decoder) setForms(s *shape, m *rows.Image, columns []int) bool {
	forms, null, err := s.appendForms(d.forms[:0], m, columns)
	d.forms, d.err = forms, cmp.Or(d.err, err)
	return null
}

func (d *decoder) digest(s *shape, m *rows.Image, columns []int) uint64 {
	d.setForms(s, m, columns)
	return digestOf(d.forms)
}

// keep returns a copy of some bytes.
func (d *decoder) keep(b []byte) []byte {
	if cap(d.raws)-len(d.raws) < len(b) {
		d.raws = make([]byte, 0, max(arenaSize, len(b)))
	}
	d.raws = append(d.raws, b...)
	return d.raws[len(d.raws)-len(b) : len(d.raws) : len(d.raws)]
}

func (d *decoder) literals(s *shape, m *rows.Image, columns []int) []string {
	if len(d.lists) < len(columns) {
		d.lists = make([]string, max(stepRows, len(columns)))
	}
	out := d.lists[:len(columns):len(columns)]
	d.lists = d.lists[len(columns):]
	for n, i := range columns {
		var err error
		d.forms, err = s.layout.Columns[i].AppendLiteral(d.forms[:0], m.Cell(i))
		d.fail(err)
		if len(d.forms) > arenaSize/8 {
			out[n], d.lists = string(d.forms), nil // later lists must not keep this one alive
			continue
		}
		if d.texts.Cap()-d.texts.Len() < len(d.forms) {
			d.texts.Reset()
			d.texts.Grow(arenaSize)
		}
		d.texts.Write(d.forms)
		out[n] = d.texts.String()[d.texts.Len()-len(d.forms):]
	}
	return out
}
