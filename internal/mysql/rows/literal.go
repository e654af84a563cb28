package rows

import (
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
)

// AppendLiteral appends an SQL expression that stores the cell's value in the column, with every bit. The
// expression is one line of ASCII without backslashes and double quotes. So it means the same in every
// character set of the client, and in every sql_mode.
//
// A TIMESTAMP is in UTC, and needs time_zone='+00:00'. A server accepts zero dates, invalid dates and the
// empty value of an ENUM only with an sql_mode that allows them. ENUM and SET are numbers.
//
// In a JSON document, a TIMESTAMP becomes a DATETIME with the same text, and the server chooses the precision
// of a DECIMAL.
//
// The error wraps ErrInexact if no such expression is known. dst is unchanged then.
func (c *Column) AppendLiteral(dst []byte, cell Cell) ([]byte, error) {
	switch {
	case c.assumed:
		return dst, fmt.Errorf("%w: %s", ErrInexact, inexactAssumed)
	case cell.Null:
		return append(dst, "NULL"...), nil
	case cell.Absent:
		return dst, fmt.Errorf("%w: the row image does not have the column", ErrInexact)
	case cell.Cut:
		return dst, fmt.Errorf("%w: %w", ErrInexact, ErrCut)
	case cell.Partial:
		return dst, fmt.Errorf("%w: %s", ErrInexact, inexactPartial)
	}
	b, err := c.Content(cell)
	switch {
	case err != nil:
		return dst, fmt.Errorf("%w: %w", ErrInexact, err)
	case c.integer() && c.Sign == Signed: // most keys; Value would allocate
		return strconv.AppendInt(dst, signed(b), 10), nil
	case c.integer() && c.Sign == Unsigned:
		return strconv.AppendUint(dst, unsigned(b), 10), nil
	case c.textual() && c.Charset != nil:
		return appendString(dst, c.Charset.Name, b), nil
	case c.mariaDB && c.mayBeAddress() && len(b) < int(c.Meta): // an address needs its zeros, and a CHAR has none
		return dst, fmt.Errorf("%w: %s", ErrInexact, inexactCharset)
	case c.textual(), c.Type == TypeGeometry, c.Type == TypeVector:
		return appendString(dst, "binary", b), nil // a column of any character set stores these bytes unchanged
	}
	switch c.Type {
	case TypeNull:
		return append(dst, "NULL"...), nil
	case TypeFloat, TypeDouble:
		if c.mariaDB && c.Type == TypeFloat && unsigned(b) == 1<<31 {
			return append(dst, "-1e-300"...), nil // MariaDB stores -0 only when it rounds a number to a FLOAT
		}
		return appendDouble(dst, float(b))
	case TypeEnum, TypeSet:
		return strconv.AppendUint(dst, unsigned(b), 10), nil
	case TypeJSON:
		return appendJSONLiteral(dst, b)
	case TypeDate, TypeNewDate, TypeTime, TypeTime2, TypeDateTime, TypeDateTime2, TypeTimestamp, TypeTimestamp2:
		return fmt.Appendf(dst, "'%s'", c.temporal(b)), nil
	}
	v := c.Value(cell)
	if v.Inexact != "" {
		return dst, fmt.Errorf("%w: %s", ErrInexact, v.Inexact)
	}
	return append(dst, v.Text...), nil
}

func appendString(dst []byte, charset string, b []byte) []byte {
	dst = append(append(append(dst, '_'), charset...), " X'"...)
	return append(hex.AppendEncode(dst, b), '\'')
}

// appendDouble appends a number with an exponent, which makes it a DOUBLE. A FLOAT needs all digits of its
// value as a DOUBLE, because a server compares it as one.
func appendDouble(dst []byte, f float64) ([]byte, error) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return dst, fmt.Errorf("%w: SQL has no literal for %v", ErrInexact, f)
	}
	return strconv.AppendFloat(dst, f, 'e', -1, 64), nil
}
