package undo

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

// token is a hash that stands for a row, a value of a row, or the value of a key. Its low byte has its kind.
// Two equal hashes of different things cannot harm the data: the script checks the rows.
type token uint64

// Kinds of tokens. Those before tokenRow are marks: see later.
const (
	tokenWritten = iota // the key of a row, for any change; without a key, its values, for an update
	tokenExists         // the key of a row, for changes that add or remove that key
	tokenColumn         // the key of a row, and one of its columns
	tokenCascade        // a deleted parent, whose children were changed outside of the binlog
	tokenLost           // a parent that is left out, so that its children must not come back
	tokenRow            // all values of a row without a key
	tokenParent         // a value of a foreign key, in the parent table
	tokenChild          // the same in the child table
	tokenUnique         // and the following numbers: the value of a unique key
)

// golden spreads small numbers over all bits.
const golden = 0x9e3779b97f4a7c15

// as returns the token of the same value for another kind. It is not 0.
func (t token) as(kind int) token { return t&^0xff | token(kind&0x7f) | 0x80 }

// column returns the token of a column in the row with this key.
func (t token) column(i int) token { return (t ^ token(i+1)*golden).as(tokenColumn) }

func (t token) isMark() bool { return t&0x7f < tokenRow }

// tokenOf returns the token for the forms in d.
func (d *decoder) tokenOf(kind int, owner ...string) token {
	for _, part := range owner {
		d.forms = append(append(d.forms, 0), part...)
	}
	return token(maphash.Bytes(d.seed, d.forms)).as(kind)
}

// uniqueToken returns the value of the nth unique key, or 0 for NULL. Only equal bytes have the same token.
func (d *decoder) uniqueToken(s *shape, m *rows.Image, n int) token {
	d.forms = d.forms[:0]
	for _, i := range s.unique[n] {
		cell := m.Cell(i)
		if cell.Null || cell.Absent {
			return 0
		}
		d.forms = append(d.forms, cell.Raw...)
	}
	return d.tokenOf(tokenUnique+n, s.Schema, s.Table)
}

// uniqueValue returns the value of the nth unique key with both of its tokens.
func (d *decoder) uniqueValue(s *shape, m *rows.Image, n int) reference {
	exact := d.uniqueToken(s, m, n)
	if exact == 0 || !slices.ContainsFunc(s.unique[n], s.isText) {
		return reference{token: exact, similar: exact}
	}
	d.forms = d.forms[:0]
	for _, i := range s.unique[n] {
		if !s.isText(i) {
			d.forms = append(d.forms, m.Cell(i).Raw...)
			continue
		}
		d.addWeights(s, m, i)
	}
	return reference{token: exact, similar: d.tokenOf(tokenUnique+n, s.Schema, s.Table, "similar")}
}

// addWeights appends guessWeights for a column to d.forms.
func (d *decoder) addWeights(s *shape, m *rows.Image, column int) {
	text := d.guessWeights(s.def.Columns[column].Collation, s.layout.Columns[column].Value(m.Cell(column)).Text)
	d.forms = append(binary.AppendUvarint(d.forms, uint64(len(text))), text...)
}

func (t *table) isText(column int) bool { return t.def.Columns[column].Collation != "" }

// guessWeights returns a form that texts probably share if a collation takes them for equal.
func (d *decoder) guessWeights(name, text string) string {
	c := d.collations[name]
	if c == nil {
		c = charset.NewCollation(name)
		d.collations[name] = c
	}
	key := c.Key(text)
	if key.Equates || !strings.HasSuffix(name, "_ci") {
		return key.Weights
	}
	guess := []byte(c.Outlines(text)[0])
	for _, r := range text {
		if r > 0xffff && knowsEmoji.MatchString(name) { // an outline takes all these for one character
			guess = utf8.AppendRune(guess, r)
		}
	}
	return string(guess)
}

// knowsEmoji matches the collations that tell the characters above U+FFFF apart.
var knowsEmoji = regexp.MustCompile(`_(520|0900|uca1400)_`)

// linkToken returns the value of a foreign key, or 0 for NULL.
func (d *decoder) linkToken(s *shape, m *rows.Image, l *link, kind int) token {
	if d.setForms(s, m, l.columns) {
		return 0
	}
	return d.tokenOf(kind, l.id)
}

// linkValue returns the value of a foreign key with both of its tokens. Only a script that skips rows needs the guess.
func (d *decoder) linkValue(s *shape, m *rows.Image, l *link, kind int) reference {
	exact := d.linkToken(s, m, l, kind)
	if exact == 0 || !d.req.SkipChanged || !slices.ContainsFunc(l.columns, s.isText) {
		return reference{token: exact, similar: exact}
	}
	d.forms = d.forms[:0]
	for n, i := range l.columns {
		if s.isText(i) {
			d.addWeights(s, m, i)
		} else {
			d.forms, _, _ = s.appendForms(d.forms, m, l.columns[n:n+1]) // linkToken has read this column
		}
	}
	return reference{token: exact, similar: d.tokenOf(kind, l.id, "similar")}
}

// filter is a Bloom filter of tokens.
type filter []uint64

// wordSize is the memory of an element of a filter, in bytes.
const wordSize = 8

// place returns a word of the filter, and the bits in it that stand for a token.
func (f filter) place(t token) (word *uint64, mask uint64) {
	mixed := uint64(t) * golden
	i, _ := bits.Mul64(mixed, uint64(len(f)))
	for shift := 8; shift < 32; shift += 6 {
		mask |= 1 << (mixed >> shift & 63)
	}
	return &f[i], mask
}

func (f filter) add(t token) {
	word, mask := f.place(t)
	*word |= mask
}

func (f filter) has(t token) bool {
	word, mask := f.place(t)
	return t != 0 && *word&mask == mask
}
