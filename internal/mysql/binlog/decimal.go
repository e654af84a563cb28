package binlog

import (
	"fmt"
	"strings"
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
	var text strings.Builder
	take := func(n int) {
		if n > 0 {
			fmt.Fprintf(&text, "%0*d", n, digits.High(uint64(sizes[n])))
		}
	}
	take(whole % group)
	for range whole / group {
		take(group)
	}
	out := strings.TrimLeft(text.String(), "0")
	if out == "" {
		out = "0"
	}
	if scale > 0 {
		text.Reset()
		for range scale / group {
			take(group)
		}
		take(scale % group)
		out += "." + text.String()
	}
	if negative {
		return "-" + out
	}
	return out
}
