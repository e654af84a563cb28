package undo

import (
	"slices"
	"strings"
	"unicode"

	"kingbus/internal/mysql/rows"
)

// rowText describes a change that the script may skip. The lists are like those after SET in an UPDATE.
type rowText struct{ key, before, after string }

// shown returns the columns that a change has written.
func (c *change) shown() []int {
	if c.columns != nil {
		return c.columns.written
	}
	return c.shape.stored
}

// named returns the image and the columns that name the present row: its key, or else its first columns.
func (s *shape) named(r *rows.Reader) (*rows.Image, []int) {
	const maxColumns = 4
	m := &r.After
	if r.Change == rows.Delete {
		m = &r.Before
	}
	if s.key == nil {
		return m, s.stored[:min(len(s.stored), maxColumns)]
	}
	return m, s.key
}

// appendText appends the text of a value.
type appendText func([]byte, *rows.Column, rows.Cell) []byte

// appendList appends a=1, b=2 and so on. It appends nothing for an image that the event lacks.
func (s *shape) appendList(dst []byte, m *rows.Image, columns []int, text appendText) []byte {
	if m.Raw == nil {
		return dst
	}
	for n, i := range columns {
		if n > 0 {
			dst = append(dst, ", "...)
		}
		dst = append(append(dst, visibleText(s.def.Columns[i].Name)...), '=')
		dst = text(dst, &s.layout.Columns[i], m.Cell(i))
	}
	return dst
}

func visibleText(s string) string {
	if printableASCII(s) {
		return s
	}
	return strings.Map(visible, s)
}

// visible replaces the characters that a terminal would act on. The mysql client escapes tabs and newlines.
func visible(r rune) rune {
	if unicode.IsGraphic(r) || r == '\n' || r == '\t' {
		return r
	}
	return '?'
}

// label names the present row in a plan.
func (s *shape) label(r *rows.Reader) string {
	m, columns := s.named(r)
	return string(s.appendList(nil, m, columns, appendShort))
}

// describe returns the whole values of the present row, which is that of the change.
func (d *decoder) describe(c *change) *rowText {
	list := func(m *rows.Image, columns []int) string {
		d.forms = c.shape.appendList(d.forms[:0], m, columns, appendWhole)
		return string(d.forms)
	}
	r := &d.reader
	return &rowText{list(c.shape.named(r)), list(&r.Before, c.shown()), list(&r.After, c.shown())}
}

// sample returns the present row, which is that of the change, for a plan.
func (c *change) sample(r *rows.Reader) Sample {
	s := c.shape
	out := Sample{Row: s.label(r), Action: "update", Values: []SampleValue{}}
	switch c.kind {
	case rows.Insert:
		out.Action = "delete"
	case rows.Delete:
		out.Action = "insert"
	case rows.Update:
	}
	for _, i := range c.shown() {
		if c.kind == rows.Update || !slices.Contains(s.key, i) {
			column := &s.layout.Columns[i]
			out.Values = append(out.Values, SampleValue{
				s.def.Columns[i].Name, sampleText(column, r.After.Cell(i)), sampleText(column, r.Before.Cell(i)),
			})
		}
	}
	return out
}

func shorten(text string) string {
	const maxValue = 64
	if len(text) <= maxValue {
		return text
	}
	return strings.ToValidUTF8(text[:maxValue], "") + "…"
}

func appendShort(dst []byte, c *rows.Column, cell rows.Cell) []byte {
	if cell.Null {
		return append(dst, "NULL"...)
	}
	return append(dst, shorten(c.Value(cell).Text)...)
}

func sampleText(c *rows.Column, cell rows.Cell) string { return shorten(wholeText(c, cell)) }

// wholeText returns a value as an SQL literal, which is readable if the value is.
func wholeText(c *rows.Column, cell rows.Cell) string { return string(appendWhole(nil, c, cell)) }

func appendWhole(dst []byte, c *rows.Column, cell rows.Cell) []byte {
	v, f := c.Value(cell), formOf(c.Type)
	text := visibleText(v.Text)
	binary := (f == formHex || f == formHash) && c.Format == rows.FormatPlain &&
		(c.Charset == nil || c.Charset.Binary())
	switch {
	case v.Null:
		return append(dst, "NULL"...)
	case v.Absent, f == formNumber, f == formFloat, c.Type == rows.TypeBit:
		return append(dst, text...)
	case binary, v.Inexact != "", text != v.Text:
		if withLiteral, err := c.AppendLiteral(dst, cell); err == nil {
			return withLiteral
		}
	}
	return appendQuoted(dst, text)
}
