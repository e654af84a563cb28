package rows

import (
	"time"

	"kingbus/internal/mysql/binlog"
)

// There are three generations of TIME, DATETIME and TIMESTAMP. Those before MySQL 5.6 have no fraction.
// MariaDB 5.3 added fractions under the same type numbers. MySQL 5.6 added new type numbers, which end in 2.

const maxDigits = 6 // of a fraction of a second

func (c *Column) temporalLayout() layout {
	switch {
	case c.UnknownSize:
		return layoutUnknown
	case c.Meta > maxDigits:
		return layoutInvalid
	}
	fraction := layout(c.Meta+1) / 2
	switch c.Type {
	case TypeTime:
		return [...]layout{3, 4, 4, 5, 5, 5, 6}[c.Meta]
	case TypeDateTime:
		return [...]layout{8, 6, 6, 7, 7, 7, 8}[c.Meta]
	case TypeTime2:
		return 3 + fraction
	case TypeDateTime2:
		return 5 + fraction
	}
	return 4 + fraction
}

// temporal returns the text of a date or a time.
func (c *Column) temporal(b []byte) string {
	r := binlog.Reader{Rest: b}
	switch c.Type {
	case TypeDate, TypeNewDate:
		v := r.Uint(3)
		return dateText(v>>9, v>>5&15, v&31)
	case TypeTimestamp2:
		seconds := r.High(4)
		return timestampText(seconds, c.fraction2(r.High(uint64(len(r.Rest)))))
	case TypeDateTime2:
		const signBit = 1 << 39
		v := r.High(5) - signBit
		return packedDate(v>>17) + " " + packedTime(v&(1<<17-1)) + c.fraction2(r.High(uint64(len(r.Rest))))
	case TypeTime2: // a negative value is the two's complement of the whole number, with the fraction
		sign, v := split(int64(r.High(uint64(len(b)))) - 1<<(8*len(b)-1))
		bits := 8 * (len(b) - 3)
		return sign + packedTime(v>>bits) + c.fraction2(v&(1<<bits-1))
	}
	if c.Meta > 0 {
		return c.mariaTemporal(b)
	}
	switch c.Type {
	case TypeTime:
		sign, v := split(signed(b))
		return sign + timeText(v/10000, v/100%100, v%100)
	case TypeDateTime:
		d, t := unsigned(b)/1000000, unsigned(b)%1000000
		return dateText(d/10000, d/100%100, d%100) + " " + timeText(t/10000, t/100%100, t%100)
	}
	return timestampText(unsigned(b), "")
}

// mariaTemporal returns a value with a fraction in the format of MariaDB 5.3. It counts units of the last
// digit, with the high byte first.
func (c *Column) mariaTemporal(b []byte) string {
	r := binlog.Reader{Rest: b}
	second := [...]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6}[c.Meta]
	switch c.Type {
	case TypeTime:
		const zero = 839 * 3600 // one second more than the largest TIME
		sign, v := split(int64(r.High(uint64(len(b))) - zero*second))
		s := v / second
		return sign + timeText(s/3600, s/60%60, s%60) + c.fraction(v%second)
	case TypeDateTime:
		v := r.High(uint64(len(b)))
		day, s := v/second/86400, v/second%86400
		return packedDate(day) + " " + timeText(s/3600, s/60%60, s%60) + c.fraction(v%second)
	}
	seconds := r.High(4)
	return timestampText(seconds, c.fraction(r.High(uint64(len(r.Rest)))))
}

// fraction returns the point and the digits of a fraction of a second, or "" if the column has none.
func (c *Column) fraction(v uint64) string {
	if c.Meta == 0 {
		return ""
	}
	return string(binlog.AppendDigits(append(make([]byte, 0, 1+maxDigits), '.'), v, int(c.Meta)))
}

// fraction2 is fraction for the types of MySQL 5.6, which store an even number of digits.
func (c *Column) fraction2(v uint64) string {
	if c.Meta%2 != 0 {
		v /= 10
	}
	return c.fraction(v)
}

func split(v int64) (sign string, size uint64) {
	if v < 0 {
		return "-", uint64(-v)
	}
	return "", uint64(v)
}

func dateText(year, month, day uint64) string { return threeNumbers(year, 4, '-', month, day) }

func timeText(hour, minute, second uint64) string { return threeNumbers(hour, 2, ':', minute, second) }

// threeNumbers joins a number with a width and two numbers with two digits.
func threeNumbers(first uint64, width int, separator byte, second, third uint64) string {
	b := binlog.AppendDigits(make([]byte, 0, len(time.DateOnly)), first, width)
	b = binlog.AppendDigits(append(b, separator), second, 2)
	return string(binlog.AppendDigits(append(b, separator), third, 2))
}

// packedDate returns the date (year*13 + month)*32 + day.
func packedDate(v uint64) string { return dateText(v>>5/13, v>>5%13, v&31) }

// packedTime returns the time that has 6 bits each for minutes and seconds.
func packedTime(v uint64) string { return timeText(v>>12&1023, v>>6&63, v&63) }

// timestampText returns a time in UTC. A server prints it in the time zone of the session.
func timestampText(seconds uint64, fraction string) string {
	if seconds == 0 && fraction == ".000000"[:min(len(fraction), 1+maxDigits)] {
		return "0000-00-00 00:00:00" + fraction
	}
	return time.Unix(int64(seconds), 0).UTC().Format(time.DateTime) + fraction
}
