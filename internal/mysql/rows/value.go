package rows

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
)

// Value is the value of a column, for people.
type Value struct {
	// Text is the value as SELECT returns it, in UTF-8. It can have control characters. Binary strings and
	// spatial values are hexadecimal, after 0x. A TIMESTAMP is in UTC. FLOAT and VECTOR have as many digits
	// as tell them from their neighbors. Numbers are not padded for ZEROFILL or DOUBLE(M,D).
	Text string
	// Inexact says why Text may differ from what SELECT returns. It is "" for exact values.
	Inexact string
	Null    bool
	Absent  bool // the event does not have the column
	Cut     bool // the given part of the event ends in this value, or before it
	// Partial means that Text lists the changes of a JSON document, not the whole document.
	Partial bool
}

// Reasons in Value.Inexact.
const (
	inexactSign    = "the binlog does not say whether the column is unsigned"
	inexactCharset = "the binlog does not have the character set"
	inexactMembers = "the binlog has only the number of the value"
	inexactPartial = "the binlog has only the changes of the document"
	inexactBytes   = "the stored bytes are not valid for the type"
	inexactAssumed = "the row is read as if its times had no fraction of a second: MariaDB's old format does not say"
)

// Value decodes a cell of the column.
func (c *Column) Value(cell Cell) Value { return c.marked(c.value(cell)) }

// shortValue is like Value, but decodes only so much of a long string that the text has more than n bytes.
func (c *Column) shortValue(cell Cell, n int) Value {
	b, cut := c.beginning(cell, utf8.UTFMax*(n+2)) // a character has at most 4 bytes, and its text at least 1
	if !cut {
		return c.Value(cell)
	}
	for i := 0; i < utf8.UTFMax && !c.Charset.Binary(); i++ { // b may end inside a character
		if c.decodes(b[:len(b)-i]) {
			b = b[:len(b)-i]
			break
		}
	}
	return c.marked(c.text(b))
}

// beginning returns the first n bytes of a string. cut is false for shorter strings and for all other cells.
func (c *Column) beginning(cell Cell, n int) (_ []byte, cut bool) {
	b, err := c.stored(cell)
	if err != nil || !cell.plain() || !c.textual() || c.Format != FormatPlain {
		return nil, false
	}
	v := packedValue{data: b, size: len(b)}
	if c.compressed() {
		v, err = parsePacked(b, math.MaxUint32)
	}
	switch {
	case err != nil || v.size <= n:
		return nil, false
	case v.compressed:
		b, err = new(inflater).inflate(v.data, v.wrapped, n)
		return b, err == nil
	}
	return v.data[:n], true
}

// decodes reports whether bytes are whole characters of the column. Without a character set, that is UTF-8.
func (c *Column) decodes(b []byte) bool {
	if c.Charset == nil {
		return utf8.Valid(b)
	}
	_, ok := c.Charset.Decode(b)
	return ok
}

// marked adds what makes all values of the column inexact.
func (c *Column) marked(v Value) Value {
	if c.assumed && !v.Absent && !v.Cut {
		v.Inexact = inexactAssumed
	}
	return v
}

func (c *Column) value(cell Cell) Value {
	if cell.Null || cell.Absent || cell.Cut {
		return Value{Null: cell.Null, Absent: cell.Absent, Cut: cell.Cut}
	}
	b, err := c.content(cell, maxInflatedText)
	switch {
	case err != nil:
		return Value{Text: hexText(cell.Raw), Inexact: err.Error()}
	case cell.Partial:
		return diffsValue(b)
	case c.integer():
		return c.integerValue(b)
	case c.textual():
		return c.stringValue(b)
	}
	r := binlog.Reader{Rest: b}
	switch c.Type {
	case TypeNull:
		return Value{Null: true}
	case TypeFloat, TypeDouble:
		if c.mariaDB && float(b) == 0 { // MariaDB stores -0, but does not print its sign
			return Value{Text: "0"}
		}
		return Value{Text: string(appendFloat(nil, float(b), 8*len(b)))}
	case TypeNewDecimal:
		return Value{Text: r.Decimal(int(c.Meta>>8), int(c.Meta&0xff))}
	case TypeYear:
		if b[0] == 0 {
			return Value{Text: "0000"}
		}
		return Value{Text: strconv.Itoa(1900 + int(b[0]))}
	case TypeBit:
		return Value{Text: "b'" + strconv.FormatUint(r.High(uint64(len(b))), 2) + "'"}
	case TypeEnum:
		return c.enumValue(unsigned(b))
	case TypeSet:
		return c.setValue(unsigned(b))
	case TypeJSON:
		return jsonValue(b)
	case TypeVector:
		return vectorValue(b)
	case TypeGeometry:
		return Value{Text: hexText(b)}
	}
	return Value{Text: c.temporal(b)}
}

// Content returns the bytes of a value without its length. It decompresses them, and adds the zeros at the end
// of a BINARY value, which the binlog omits. The error wraps ErrTooLarge if a compressed value exceeds 64 MiB.
func (c *Column) Content(cell Cell) ([]byte, error) { return c.content(cell, maxInflatedValue) }

// stored returns the bytes of a value without its length.
func (c *Column) stored(cell Cell) ([]byte, error) {
	b, l := cell.Raw, c.layout()
	switch {
	case l >= 0 && int(l) == len(b):
		return b, nil
	case l >= 0 || l <= layoutUnknown || len(b) < int(-l):
		return nil, fmt.Errorf("%w: the cell is not one of this column", ErrMalformed)
	}
	return b[-l:], nil
}

func (c *Column) content(cell Cell, maxInflated uint64) ([]byte, error) {
	b, err := c.stored(cell)
	switch {
	case err != nil:
		return nil, err
	case c.compressed():
		return inflateValue(b, maxInflated)
	case c.Type == TypeString && c.Charset.Binary() && len(b) < int(c.Meta):
		padded := make([]byte, c.Meta)
		copy(padded, b)
		return padded, nil
	}
	return b, nil
}

func unsigned(b []byte) uint64 {
	r := binlog.Reader{Rest: b}
	return r.Uint(uint64(len(b)))
}

func signed(b []byte) int64 {
	shift := 64 - 8*len(b)
	return int64(unsigned(b)<<shift) >> shift
}

// float returns the FLOAT in 4 bytes, or the DOUBLE in 8.
func float(b []byte) float64 {
	if len(b) == 4 {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(b))
}

// integerValue returns an integer. If the value depends on the unknown sign of the column, the text has
// both values as in mysqlbinlog: "-1 (255)".
func (c *Column) integerValue(b []byte) Value {
	switch {
	case c.Sign == Unsigned:
		return Value{Text: strconv.FormatUint(unsigned(b), 10)}
	case c.Sign == SignUnknown && signed(b) < 0:
		return Value{Text: fmt.Sprintf("%d (%d)", signed(b), unsigned(b)), Inexact: inexactSign}
	}
	return Value{Text: strconv.FormatInt(signed(b), 10)}
}

// appendFloat appends the shortest digits that identify a number, in the notation that the servers choose
// (my_gcvt in strings/dtoa.cc).
func appendFloat(dst []byte, f float64, bits int) []byte {
	const maxZeros = 15
	if size := math.Abs(f); size >= 1e-14 && size < 1e14 { // far from the limits, the exponent does not matter
		return strconv.AppendFloat(dst, f, 'f', -1, bits)
	}
	text := strconv.FormatFloat(f, 'e', -1, bits)
	mantissa, power, finite := strings.Cut(text, "e")
	if !finite {
		return append(dst, text...)
	}
	exponent, _ := strconv.Atoi(power) // FormatFloat has written it
	_, decimals, _ := strings.Cut(mantissa, ".")
	if exponent >= -maxZeros && (exponent < maxZeros || len(decimals) > exponent) {
		return strconv.AppendFloat(dst, f, 'f', -1, bits)
	}
	return fmt.Appendf(dst, "%se%d", mantissa, exponent)
}

func (c *Column) enumValue(n uint64) Value {
	switch {
	case n == 0: // a server stores 0 for a value that is not a member
		return Value{}
	case n > uint64(len(c.Members)):
		return Value{Text: strconv.FormatUint(n, 10), Inexact: inexactMembers}
	}
	return c.text([]byte(c.Members[n-1]))
}

func (c *Column) setValue(bits uint64) (out Value) {
	if bits>>len(c.Members) != 0 {
		return Value{Text: strconv.FormatUint(bits, 10), Inexact: inexactMembers}
	}
	var text []byte
	for i, member := range c.Members[:min(len(c.Members), 64)] {
		if bits&(1<<i) == 0 {
			continue
		}
		v := c.text([]byte(member))
		if len(text) > 0 { // as in the servers, no comma follows an empty first member
			text = append(text, ',')
		}
		text = append(text, v.Text...)
		if v.Inexact != "" {
			out.Inexact = v.Inexact
		}
	}
	out.Text = string(text)
	return out
}

func (c *Column) stringValue(b []byte) Value {
	switch {
	case c.Format == FormatVector:
		return vectorValue(b)
	case c.Format == FormatUUID && len(b) == 16:
		return Value{Text: fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])}
	case c.Format == FormatINET4 && len(b) == 4:
		return Value{Text: netip.AddrFrom4([4]byte(b)).String()}
	case c.Format == FormatINET6 && len(b) == 16:
		return Value{Text: inet6Text(b)}
	}
	return c.text(b)
}

// text converts a string from the column's character set.
func (c *Column) text(b []byte) Value {
	switch {
	case c.Charset.Binary():
		return Value{Text: hexText(b)}
	case c.Charset == nil && printable(b):
		return Value{Text: string(b), Inexact: inexactCharset + "; the bytes are shown as UTF-8"}
	case c.Charset == nil:
		return Value{Text: hexText(b), Inexact: inexactCharset}
	}
	if text, ok := c.Charset.Decode(b); ok {
		return Value{Text: text}
	}
	return Value{Text: hexText(b), Inexact: "some of these bytes have no Unicode character in " + c.Charset.Name}
}

func printable(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r'
	})
}

func hexText(b []byte) string {
	const digits = "0123456789ABCDEF"
	var text strings.Builder
	text.Grow(2 + 2*len(b)) // a value can have many megabytes, so it is not copied
	text.WriteString("0x")
	for _, x := range b {
		text.WriteByte(digits[x>>4])
		text.WriteByte(digits[x&15])
	}
	return text.String()
}

func vectorValue(b []byte) Value {
	if len(b)%4 != 0 {
		return Value{Text: hexText(b), Inexact: inexactBytes}
	}
	text := []byte{'['}
	for i := 0; i < len(b); i += 4 {
		if i > 0 {
			text = append(text, ',')
		}
		text = appendFloat(text, float(b[i:i+4]), 32)
	}
	return Value{Text: string(text) + "]"}
}

// inet6Text returns an address as MariaDB prints it. Unlike netip, MariaDB also shortens a single group of
// zeros, and prints the IPv4 address after 96 zero bits.
func inet6Text(b []byte) string {
	groups := make([]string, 8)
	start, length, run := 0, 0, 0 // the first of the longest runs of zeros
	for i := range groups {
		groups[i] = strconv.FormatUint(uint64(binary.BigEndian.Uint16(b[2*i:])), 16)
		run++
		if groups[i] != "0" {
			run = 0
		}
		if run > length {
			start, length = i+1-run, run
		}
	}
	switch v4 := netip.AddrFrom4([4]byte(b[12:])); {
	case length == 0:
		return strings.Join(groups, ":")
	case start == 0 && length == 6:
		return "::" + v4.String()
	case start == 0 && length == 5 && groups[5] == "ffff":
		return "::ffff:" + v4.String()
	}
	return strings.Join(groups[:start], ":") + "::" + strings.Join(groups[start+length:], ":")
}
