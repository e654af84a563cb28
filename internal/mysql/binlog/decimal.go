package binlog

import (
	"bytes"
	"strconv"
)

// Decimal reads a DECIMAL (decimal2bin in strings/decimal.cc): groups of nine digits, each in four bytes
// with the high byte first. The first bit is the sign.
func (r *Reader) Decimal(precision, scale int) string {
	const group = 9
	sizes := [...]int{0, 1, 1, 2, 2, 3, 3, 4, 4, 4} // size in bytes, by number of digits
	whole := precision - scale
	if whole < 0 {
		r.Bad = true
		return ""
	}
	b := append([]byte(nil),
		r.Bytes(uint64(sizes[whole%group]+4*(whole/group)+4*(scale/group)+sizes[scale%group]))...)
	if len(b) == 0 {
		r.Bad = true
		return ""
	}
	negative := b[0]&0x80 == 0
	b[0] ^= 0x80
	if negative {
		for i := range b {
			b[i] ^= 0xff
		}
	}
	digits := Reader{Rest: b}
	var space [80]byte
	text := space[:0]
	take := func(n int) {
		if n > 0 {
			text = AppendDigits(text, digits.High(uint64(sizes[n])), n)
		}
	}
	take(whole % group)
	for range whole / group {
		take(group)
	}
	if text = bytes.TrimLeft(text, "0"); len(text) == 0 {
		text = append(space[:0], '0')
	}
	if scale > 0 {
		text = append(text, '.')
		for range scale / group {
			take(group)
		}
		take(scale % group)
	}
	if negative {
		return "-" + string(text)
	}
	return string(text)
}

// AppendDigits appends a number with at least width digits. It is several times as fast as fmt.
func AppendDigits(dst []byte, v uint64, width int) []byte {
	var space [20]byte
	digits := strconv.AppendUint(space[:0], v, 10)
	for range width - len(digits) {
		dst = append(dst, '0')
	}
	return append(dst, digits...)
}
