package rows

import (
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
)

// value reads a value, and returns its text.
func (c *Column) value(r *binlog.Reader) string {
	switch c.kind {
	case typeTiny:
		return c.whole(r, 1)
	case typeShort:
		return c.whole(r, 2)
	case typeInt24:
		return c.whole(r, 3)
	case typeLong:
		return c.whole(r, 4)
	case typeLongLong:
		return c.whole(r, 8)
	case typeFloat:
		return strconv.FormatFloat(float64(math.Float32frombits(uint32(r.Uint(4)))), 'g', -1, 32)
	case typeDouble:
		return strconv.FormatFloat(math.Float64frombits(r.Uint(8)), 'g', -1, 64)
	case typeNewDecimal:
		return r.Decimal(int(c.meta>>8), int(c.meta&0xff))
	case typeYear:
		if y := r.Uint(1); y > 0 {
			return strconv.FormatUint(1900+y, 10)
		}
		return "0000"
	case typeBit:
		size := uint64(c.meta >> 8)
		if c.meta&0xff > 0 {
			size++
		}
		return "b'" + strconv.FormatUint(r.High(size), 2) + "'"
	case typeEnum:
		return c.member(r.Uint(max(1, uint64(c.meta&0xff))))
	case typeSet:
		return c.memberSet(r.Uint(max(1, uint64(c.meta&0xff))))
	case typeJSON:
		return jsonText(r.Bytes(r.Uint(uint64(c.meta))))
	case typeVector:
		return vector(r.Bytes(r.Uint(uint64(c.meta))))
	case typeGeometry, typeMariaBlob:
		return hexText(r.Bytes(r.Uint(uint64(c.meta))))
	case typeBlob, typeTinyBlob, typeMediumBlob, typeLongBlob:
		return c.text(r.Bytes(r.Uint(uint64(c.meta))))
	case typeVarchar, typeVarString, typeString:
		size := uint64(1)
		if c.meta > 255 {
			size = 2
		}
		return c.text(r.Bytes(r.Uint(size)))
	case typeMariaVarchar:
		size := uint64(1)
		if c.meta > 255 {
			size = 2
		}
		return hexText(r.Bytes(r.Uint(size)))
	}
	return c.moment(r)
}

// whole reads an integer of n bytes. If the value depends on whether the column is unsigned, and
// that is not known, it returns both values as mysqlbinlog does: "-1 (255)".
func (c *Column) whole(r *binlog.Reader, n uint64) string {
	v := r.Uint(n)
	if c.Unsigned {
		return strconv.FormatUint(v, 10)
	}
	shift := 64 - 8*n
	signed := int64(v<<shift) >> shift
	if signed < 0 && !c.signed {
		return fmt.Sprintf("%d (%d)", signed, v)
	}
	return strconv.FormatInt(signed, 10)
}

func (c *Column) member(n uint64) string {
	if n > 0 && n <= uint64(len(c.Members)) {
		return c.Members[n-1]
	}
	return strconv.FormatUint(n, 10) // 0 is the empty text of a value that was not valid
}

func (c *Column) memberSet(bits uint64) string {
	if len(c.Members) == 0 {
		return strconv.FormatUint(bits, 10)
	}
	var names []string
	for i, name := range c.Members {
		if i < 64 && bits&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// text returns a string as it is if it is text, and in hexadecimal form if not.
func (c *Column) text(b []byte) string {
	if c.binary || !utf8.Valid(b) {
		return hexText(b)
	}
	for _, r := range string(b) {
		if unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r' {
			return hexText(b)
		}
	}
	return string(b)
}

func hexText(b []byte) string { return "0x" + strings.ToUpper(hex.EncodeToString(b)) }

func vector(b []byte) string {
	r := binlog.Reader{Rest: b}
	var parts []string
	for len(r.Rest) >= 4 {
		parts = append(parts, strconv.FormatFloat(float64(math.Float32frombits(uint32(r.Uint(4)))), 'e', 5, 32))
	}
	return "[" + strings.Join(parts, ",") + "]"
}

// moment reads a date or a time.
func (c *Column) moment(r *binlog.Reader) string {
	switch c.kind {
	case typeDate, typeNewDate:
		v := r.Uint(3)
		return fmt.Sprintf("%04d-%02d-%02d", v>>9, v>>5&15, v&31)
	case typeTime:
		v := int64(r.Uint(3)<<40) >> 40
		sign := ""
		if v < 0 {
			sign, v = "-", -v
		}
		return fmt.Sprintf("%s%02d:%02d:%02d", sign, v/10000, v/100%100, v%100)
	case typeDateTime:
		v := r.Uint(8)
		d, t := v/1000000, v%1000000
		return fmt.Sprintf("%04d-%02d-%02d %02d:%02d:%02d", d/10000, d/100%100, d%100, t/10000, t/100%100, t%100)
	case typeTimestamp:
		return timestamp(int64(r.Uint(4)), "")
	case typeTimestamp2:
		seconds := int64(r.High(4))
		return timestamp(seconds, fraction(r, c.meta))
	case typeDateTime2:
		const signBit = 1 << 39
		v := r.High(5) - signBit
		d, t := v>>17, v&(1<<17-1)
		return fmt.Sprintf("%04d-%02d-%02d %02d:%02d:%02d%s",
			d>>5/13, d>>5%13, d&31, t>>12, t>>6&63, t&63, fraction(r, c.meta))
	case typeTime2:
		return time2(r, c.meta)
	case typeNull:
		return "NULL"
	}
	r.Bad = true
	return ""
}

// timestamp returns a time in UTC. A server prints it in the time zone of the session.
func timestamp(seconds int64, fraction string) string {
	if seconds == 0 {
		return "0000-00-00 00:00:00" + fraction
	}
	return time.Unix(seconds, 0).UTC().Format("2006-01-02 15:04:05") + fraction
}

// fraction reads the part of a second with that many digits.
func fraction(r *binlog.Reader, digits uint16) string {
	if digits == 0 || digits > 6 {
		r.Bad = r.Bad || digits > 6
		return ""
	}
	v := r.High(uint64(digits+1) / 2)
	if digits%2 != 0 {
		v /= 10
	}
	return fmt.Sprintf(".%0*d", digits, v)
}

// time2 reads a TIME with digits for parts of a second. Negative values are the two's complement of the
// whole number, with the fraction.
func time2(r *binlog.Reader, digits uint16) string {
	if digits > 6 {
		r.Bad = true
		return ""
	}
	size := uint64(digits+1) / 2 // of the fraction
	v := int64(r.High(3+size)) - 1<<(8*(3+size)-1)
	sign := ""
	if v < 0 {
		sign, v = "-", -v
	}
	t, part := v>>(8*size), v&(1<<(8*size)-1)
	out := fmt.Sprintf("%s%02d:%02d:%02d", sign, t>>12&1023, t>>6&63, t&63)
	if digits == 0 {
		return out
	}
	if digits%2 != 0 {
		part /= 10
	}
	return out + fmt.Sprintf(".%0*d", digits, part)
}
