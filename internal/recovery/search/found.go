package search

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// Limits of a Match.
const (
	maxTables     = 200
	maxStatements = 20
	// maxValue limits the text of a value or a statement, in bytes.
	maxValue = 4 << 10
	// valueSize is about the size of a Value without its text.
	valueSize = 48
	// maxRaw is how many bytes of events wait to be decoded.
	maxRaw = 64 << 10
)

// found has the matching changes of a transaction. Most are never returned, because newer ones reach
// the limit. So found keeps the events, and decodes their rows in finish.
type found struct {
	limits   limits
	readable bool // Request.Readable
	match    Match
	gtid     gtid.GTID
	samples  []sample
	raw      []byte // the events of samples
	text     int    // bytes of the decoded rows and the statements
}

// sample is a rows event whose first matching rows will be returned.
type sample struct {
	view     *view
	table    int // index in Match.Tables
	from, to int // in found.raw
	checksum binlog.Checksum
	rows     int
}

func (r *run) newFound() found { return found{limits: r.memory.limits, readable: r.req.Readable} }

func (f *found) reset() {
	m := &f.match
	m.Tables, m.Statements, m.More = m.Tables[:0], m.Statements[:0], false
	f.samples, f.raw, f.text = f.samples[:0], f.raw[:0], 0
}

func (f *found) size() int {
	const tableSize = 200
	return cap(f.raw) + f.text + tableSize*cap(f.match.Tables)
}

// addStatement lists a statement, with its text if the client may read data.
func (f *found) addStatement(s *scan.Statement, e scan.Effect, undone, values bool) {
	if len(f.match.Statements) == maxStatements {
		f.match.More = f.match.More || !s.Comment
		return
	}
	out := Statement{Kind: string(e.Kind), Comment: s.Comment, RolledBack: undone}
	for _, n := range e.Tables[:min(len(e.Tables), maxTables)] {
		out.Tables = append(out.Tables, n.Schema+"."+cmp.Or(n.Table, "*"))
		f.text += valueSize + len(n.Schema) + len(n.Table)
	}
	if values {
		out.Text, out.Cut = shorten(s.Masked(), maxValue)
		out.Cut = out.Cut || s.Cut
	}
	f.match.More = f.match.More || len(e.Tables) > maxTables
	f.match.Statements = append(f.match.Statements, out)
	f.text += 2*valueSize + len(out.Text)
}

// addRows counts n matching rows of an event. The first show of them will be returned.
func (f *found) addRows(v *view, e *scan.Event, n uint64, show int) {
	m := &f.match
	i := slices.IndexFunc(m.Tables, func(t Table) bool { return t.Name == v.name.Table && t.Schema == v.name.Schema })
	if i < 0 && len(m.Tables) == maxTables {
		m.More = true
		return
	}
	if i < 0 {
		i, m.Tables = len(m.Tables), append(m.Tables, Table{Schema: v.name.Schema, Name: v.name.Table})
	}
	m.Tables[i].count(e.Change, n)
	s := sample{v, i, len(f.raw), len(f.raw) + len(e.Data), e.Checksum, show}
	switch {
	case show == 0:
	case s.to <= maxRaw, uint64(show) == n && s.to+f.text <= f.limits.text: // all its rows would be larger as text
		f.samples, f.raw = append(f.samples, s), append(f.raw, e.Data...)
	default:
		f.decodeSamples()
		f.decode(s, e.Data)
	}
}

func (t *Table) count(kind rows.Change, n uint64) {
	switch kind {
	case rows.Insert:
		t.Inserted += n
	case rows.Update:
		t.Updated += n
	case rows.Delete:
		t.Deleted += n
	}
}

// describe sets Columns and Key.
func (t *Table) describe(of *rows.Table) {
	t.Key = of.Key
	for i := range of.Columns {
		t.Columns = append(t.Columns, of.Columns[i].Label(i))
	}
}

// finish returns the match with its rows.
func (f *found) finish() *Match {
	f.decodeSamples()
	if !f.gtid.IsZero() {
		f.match.GTID = f.gtid.String()
	}
	return &f.match
}

func (f *found) decodeSamples() {
	for _, s := range f.samples {
		f.decode(s, f.raw[s.from:s.to])
	}
	f.samples, f.raw = f.samples[:0], f.raw[:0]
}

// decode adds the rows of a sample. If its event has an error, a note has said so.
func (f *found) decode(s sample, event []byte) {
	out, of := &f.match.Tables[s.table], s.view.table
	r := rows.Reader{MaxInflated: f.limits.event}
	if f.text >= f.limits.text || r.Reset(event, s.checksum, of) != nil {
		return
	}
	if out.Columns == nil {
		out.describe(of)
		f.text += valueSize * len(of.Columns)
	}
	for left := s.rows; left > 0 && f.text < f.limits.text && len(of.Columns) == len(out.Columns) && r.Next(); {
		if s.view.judge(&r) == passes {
			out.Rows = append(out.Rows, f.row(&r, of))
			left--
		}
	}
}

func (f *found) row(r *rows.Reader, of *rows.Table) Row {
	_ = r.Resolve() // if it fails, the values list the changes of the JSON documents
	row := Row{Kind: string(r.Change), Changed: r.Changed()}
	if r.Change != rows.Insert {
		row.Before = f.image(&r.Before, of)
	}
	if r.Change != rows.Delete {
		row.After = f.image(&r.After, of)
	}
	return row
}

func (f *found) image(m *rows.Image, of *rows.Table) []Value {
	values := make([]Value, len(of.Columns))
	most := max(maxValue, f.limits.value)
	for i, v := range of.Values(m, most) {
		if f.readable {
			if text, ok := of.Columns[i].Readable(v, most); ok {
				v.Text = text
			}
		}
		text, cut := shorten(v.Text, most)
		values[i] = Value{text, v.Null, v.Absent, v.Cut || cut, v.Partial, v.Inexact}
		f.text += valueSize + len(text)
	}
	return values
}

// shorten returns at most the first n bytes of a text, and whether it had more.
func shorten(text string, n int) (string, bool) {
	if len(text) <= n {
		return text, false
	}
	for least := n - utf8.UTFMax; n > least && !utf8.RuneStart(text[n]); {
		n--
	}
	return strings.Clone(text[:n]), true
}
