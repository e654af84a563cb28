package rows

import (
	"errors"
	"slices"

	"kingbus/internal/mysql/binlog"
)

// maxInflatedGuess is how many bytes of compressed rows WithoutFractions looks at.
const maxInflatedGuess = 1 << 20

// WithoutFractions returns a table that reads a rows event with MariaDB's old temporal types, if the table's
// definition is not available. It assumes that these columns have no fraction of a second, like those of MySQL.
//
// The whole event has to agree: its rows end where it ends, and their times are valid. That is no proof, so every
// Value is Inexact, and no cell has a literal. WithoutFractions returns t itself if the event disagrees, or if
// it has no such value.
func (t *Table) WithoutFractions(ev []byte, c binlog.Checksum) *Table {
	if !slices.ContainsFunc(t.Columns, func(c Column) bool { return c.UnknownSize }) {
		return t
	}
	r := Reader{MaxInflated: maxInflatedGuess}
	if _, err := r.Count(ev, c, t); !errors.Is(err, ErrNeedsDefinition) {
		return t
	}
	assumed := *t
	assumed.Columns = slices.Clone(t.Columns)
	for i := range assumed.Columns {
		assumed.Columns[i].UnknownSize, assumed.Columns[i].assumed = false, true
	}
	err := r.Reset(ev, c, &assumed)
	for err == nil && r.Next() {
		if !assumed.plausible(&r.Before) || !assumed.plausible(&r.After) {
			return t
		}
	}
	if err := r.Err(); err != nil && !errors.Is(err, ErrCut) && !errors.Is(err, ErrTooLarge) {
		return t
	}
	return &assumed
}

// plausible reports whether MariaDB can have written an image, if its old temporal types have no fraction.
func (t *Table) plausible(m *Image) bool {
	n := len(m.layouts)
	if n%8 != 0 && len(m.ends) > 0 && m.Raw[n/8]|(1<<(n%8)-1) != 0xff { // the bitmap's unused bits are set
		return false
	}
	for i := range t.Columns {
		if cell := m.Cell(i); cell.plain() && !validOldTime(t.Columns[i].Type, cell.Raw) {
			return false
		}
	}
	return true
}

// validOldTime checks the decimal digits of an old TIME or DATETIME. It accepts all values of other types.
func validOldTime(kind Type, b []byte) bool {
	clock := func(v, hours uint64) bool { return v/10000 < hours && v/100%100 < 60 && v%100 < 60 }
	switch kind {
	case TypeTime:
		_, v := split(signed(b))
		return clock(v, 839)
	case TypeDateTime:
		date := unsigned(b) / 1000000
		return date/10000 <= 9999 && date/100%100 <= 12 && date%100 <= 31 && clock(unsigned(b)%1000000, 24)
	}
	return true
}
