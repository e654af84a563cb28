package rows

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"strconv"
	"strings"
)

// Equal reports whether two cells of the column have the same value. Strings are compared by their bytes,
// not by the collation. A cell that is Absent, Cut or Partial equals no other cell.
func (c *Column) Equal(a, b Cell) bool {
	switch {
	case !a.plain() || !b.plain():
		return a.Null && b.Null
	case bytes.Equal(a.Raw, b.Raw):
		return true
	case c.Type != TypeJSON && !c.compressed():
		return false
	}
	x, errX := c.stored(a)
	y, errY := c.stored(b)
	switch {
	case errX != nil || errY != nil:
		return false
	case c.Type == TypeJSON:
		return equalJSON(document(x), document(y), 0)
	}
	return equalPacked(x, y)
}

// Changed returns the indexes of the columns that the current row of an update has changed. A column counts if
// Before lacks it. It does not count if After lacks it, or if it is Cut there.
func (r *Reader) Changed() (columns []int) {
	if r.Change != Update {
		return nil
	}
	for i := range r.table.Columns {
		if after := r.After.Cell(i); !after.Absent && !after.Cut && !r.table.Columns[i].Equal(r.Before.Cell(i), after) {
			columns = append(columns, i)
		}
	}
	return columns
}

// Matcher returns a function that reports whether a cell of the column has the value that a person typed.
// NULL matches no text. The function is for one goroutine.
//
//   - Every value matches its Value.Text. The case of letters matters.
//   - Numbers match by value, so 1.5 matches 1.50. An integer of unknown sign matches both of its values.
//   - Times match without the zeros at the end of their fraction.
//   - Strings also match their bytes after 0x. Binary strings also match the bytes of the text.
//   - UUIDs and IP addresses match in any notation, also in a BINARY column of their size.
func (c *Column) Matcher(text string) func(Cell) bool {
	match := c.matcher(text)
	return func(cell Cell) bool { return cell.plain() && match(cell) }
}

func (c *Column) matcher(text string) func(Cell) bool {
	switch {
	case c.integer():
		want := c.encodeInteger(text)
		return func(cell Cell) bool { return want != nil && bytes.Equal(cell.Raw, want) }
	case c.textual():
		return c.stringMatcher(text)
	}
	normal := func(s string) string { return s }
	switch c.Type {
	case TypeFloat, TypeDouble:
		size := int(c.layout())
		want, err := strconv.ParseFloat(text, 8*size)
		return func(cell Cell) bool { return err == nil && len(cell.Raw) == size && float(cell.Raw) == want }
	case TypeBit:
		if n, err := strconv.ParseUint(text, 10, 64); err == nil {
			text = "b'" + strconv.FormatUint(n, 2) + "'"
		}
	case TypeNewDecimal, TypeTime, TypeTime2, TypeDateTime, TypeDateTime2, TypeTimestamp, TypeTimestamp2:
		normal = trimFraction
	}
	text = normal(text)
	return func(cell Cell) bool { return normal(c.Value(cell).Text) == text }
}

// encodeInteger returns the bytes of a number in the column, or nil if the column cannot have it.
func (c *Column) encodeInteger(text string) []byte {
	size := int(c.layout())
	text = trimFraction(text)
	if n, err := strconv.ParseUint(text, 10, 8*size); err == nil && c.Sign != Signed {
		return binary.LittleEndian.AppendUint64(nil, n)[:size]
	}
	if n, err := strconv.ParseInt(text, 10, 8*size); err == nil && c.Sign != Unsigned {
		return binary.LittleEndian.AppendUint64(nil, uint64(n))[:size]
	}
	return nil
}

func (c *Column) stringMatcher(text string) func(Cell) bool {
	raw, isRaw := c.encodeString(text)
	direct := c.Format == FormatPlain && (c.Charset == nil || c.Charset.Binary() || c.Charset.UTF8())
	trim := func(b []byte) []byte { return b }
	if c.Type == TypeString && (c.Charset == nil || c.Charset.Binary()) {
		trim = func(b []byte) []byte { return bytes.TrimRight(b, "\x00") }
	}
	raw = trim(raw)
	// A character has at most 4 bytes, and its text at least 1. So longer values need not be decompressed
	// or converted.
	longest := 4 * len(text)
	return func(cell Cell) bool {
		b, err := c.content(cell, uint64(longest))
		switch {
		case err != nil:
			return false
		case isRaw && bytes.Equal(trim(b), raw):
			return true
		case direct:
			return string(trim(b)) == text
		}
		return len(b) <= longest && c.stringValue(b).Text == text
	}
}

// Bytes returns the Content of a binary string that a person has typed in one of the notations of Matcher.
func (c *Column) Bytes(text string) []byte {
	b, ok := c.encodeString(text)
	if !ok {
		b = []byte(text)
	}
	if c.Type == TypeString {
		b = append(b, make([]byte, max(0, int(c.Meta)-len(b)))...)
	}
	return b
}

// encodeString returns the bytes of a hexadecimal string, a UUID or an IP address.
func (c *Column) encodeString(text string) (b []byte, ok bool) {
	if digits, isHex := strings.CutPrefix(text, "0x"); isHex {
		b, err := hex.DecodeString(digits)
		return b, err == nil
	}
	if !c.mayBeAddress() {
		return nil, false
	}
	if address, err := netip.ParseAddr(text); err == nil {
		return address.AsSlice(), address.BitLen() == 8*int(c.Meta)
	}
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return b, err == nil && len(b) == 16 && c.Meta == 16
}

// trimFraction removes the zeros at the end of a fraction, and a point without digits.
func trimFraction(s string) string {
	if !strings.Contains(s, ".") {
		return s
	}
	return strings.TrimSuffix(strings.TrimRight(s, "0"), ".")
}
