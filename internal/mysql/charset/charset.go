// Package charset converts text in the character sets of MySQL and MariaDB to UTF-8, exactly as the
// servers do. Text that a server cannot convert is reported, not replaced.
//
// The tables are those of golang.org/x/text. They follow the web's standard, and the servers differ from
// it in some characters. differences.txt lists these characters. A test records that file from real servers.
package charset

import (
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding"
)

// form says how a character set divides bytes into characters.
type form uint8

const (
	formSingle form = iota // one byte each
	formBinary
	formUTF8
	formUCS2
	formUTF16
	formUTF16LE
	formUTF32
	formDouble // a byte above 0x7f begins two bytes
	formShiftJIS
	formEUCJP
	formGB18030
)

// Charset is a character set. There is one value for each, so pointers can be compared. The exception is latin2:
// its collation latin2_czech_cs has a value of its own, because it lacks some control characters in MariaDB.
type Charset struct {
	// Name is the name in MySQL 8.0 and later, for example utf8mb3.
	Name string
	// MaxLength is the size of the longest character in bytes.
	MaxLength  int
	form       form
	base       encoding.Encoding // nil for Unicode and binary
	collations []int             // pairs: the first and the last id of a range
}

// ByName returns a character set by its name in lower case, or nil. "utf8" means utf8mb3.
func ByName(name string) *Charset {
	if name == "utf8" {
		name = "utf8mb3"
	}
	for i := range all {
		if all[i].Name == name {
			return &all[i]
		}
	}
	return nil
}

// Of returns the character set of a column by the names in information_schema, or nil.
func Of(name, collation string) *Charset {
	if collation == czechName {
		return &czech
	}
	return ByName(name)
}

// ByCollation returns the character set of a collation of MySQL or MariaDB, or nil if the id is unknown.
func ByCollation(id uint64) *Charset {
	const noPad = 1024 // MariaDB adds this to the id of a collation for its NO PAD variant
	if id == czechID {
		return &czech
	}
	if id >= noPad && id < noPad+256 {
		id -= noPad
	}
	for i := range all {
		for ids := all[i].collations; len(ids) > 0; ids = ids[2:] {
			if uint64(ids[0]) <= id && id <= uint64(ids[1]) {
				return &all[i]
			}
		}
	}
	return nil
}

// Binary reports whether c is the character set of BINARY, VARBINARY and BLOB. c may be nil.
func (c *Charset) Binary() bool { return c != nil && c.form == formBinary }

// UTF8 reports whether valid text needs no conversion. c may be nil.
func (c *Charset) UTF8() bool { return c != nil && c.form == formUTF8 }

// Decode returns text in UTF-8. ok is false if the text has bytes without a Unicode character, and for the
// binary character set.
func (c *Charset) Decode(b []byte) (text string, ok bool) {
	switch c.form {
	case formBinary:
		return "", false
	case formUTF8:
		if !utf8.Valid(b) {
			return "", false
		}
		return string(b), true
	}
	d := decoder{Charset: c, differences: differences()[c.table()]}
	out := make([]byte, 0, len(b)+len(b)/2)
	for len(b) > 0 {
		n := c.size(b)
		if n > len(b) {
			return "", false
		}
		r := d.character(b[:n])
		if !utf8.ValidRune(r) {
			return "", false
		}
		out, b = utf8.AppendRune(out, r), b[n:]
	}
	return string(out), true
}

// table returns the name of c in differences.txt.
func (c *Charset) table() string {
	if c == &czech {
		return czechName
	}
	return c.Name
}

// size returns the size of the first character of b. It can be more than len(b).
func (c *Charset) size(b []byte) int {
	first, second := b[0], byte(0)
	if len(b) > 1 {
		second = b[1]
	}
	switch {
	case c.form == formUTF32,
		c.form == formUTF16 && first&0xfc == 0xd8,
		c.form == formUTF16LE && second&0xfc == 0xd8:
		return 4
	case c.form == formUCS2, c.form == formUTF16, c.form == formUTF16LE:
		return 2
	case c.form == formSingle, first < 0x80,
		c.form == formShiftJIS && first >= 0xa1 && first <= 0xdf:
		return 1
	case c.form == formEUCJP && first == 0x8f:
		return 3
	case c.form == formGB18030 && second >= '0' && second <= '9':
		return 4
	}
	return 2
}

// none stands for bytes without a Unicode character.
const none rune = -1

// decoder converts the characters of one text.
type decoder struct {
	*Charset
	differences []difference
	standard    *encoding.Decoder // nil until it is needed
	buffer      [16]byte
}

// character converts the bytes of one character.
func (d *decoder) character(b []byte) rune {
	if d.form == formUTF16LE {
		return fromUTF16(b, binary.LittleEndian)
	}
	code := codeOf(b)
	switch d.form {
	case formUTF16, formUCS2:
		return fromUTF16(b, binary.BigEndian)
	case formUTF32:
		return rune(code)
	}
	if r, ok := lookUp(d.differences, code); ok {
		return r
	}
	if code < utf8.RuneSelf {
		return rune(code)
	}
	if d.standard == nil {
		d.standard = d.base.NewDecoder()
	}
	n, _, err := d.standard.Transform(d.buffer[:], b, true)
	r, size := utf8.DecodeRune(d.buffer[:n])
	if err != nil || size != n || r == utf8.RuneError {
		return none
	}
	return r
}

// codeOf returns the bytes of a character as a number, with the first byte as the highest.
func codeOf(b []byte) (code uint32) {
	for _, x := range b {
		code = code<<8 | uint32(x)
	}
	return code
}

func fromUTF16(b []byte, order binary.ByteOrder) rune {
	first := rune(order.Uint16(b))
	if len(b) == 2 {
		return first
	}
	if r := utf16.DecodeRune(first, rune(order.Uint16(b[2:]))); r != utf8.RuneError {
		return r
	}
	return none
}
