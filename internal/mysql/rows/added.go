package rows

import (
	"encoding/binary"

	"kingbus/internal/mysql/wire"
)

// logged returns how many columns the events of the table have.
func (t *Table) logged() (n uint64) {
	for i := range t.Columns {
		if !t.Columns[i].Added {
			n++
		}
	}
	return n
}

// widen returns the bitmap of an event with a zero for each added column.
func (t *Table) widen(bitmap []byte) []byte {
	if bitmap == nil {
		return nil
	}
	wide, n := make([]byte, (len(t.Columns)+7)/8), 0
	for i := range t.Columns {
		if t.Columns[i].Added {
			continue
		}
		if has(bitmap, n) {
			wide[i/8] |= 1 << (i % 8)
		}
		n++
	}
	return wide
}

// AppendMap appends what follows the flags in a TABLE_MAP event: see ParseTable. Of the optional metadata, it
// has only the dimensions of vectors, because MySQL compares those.
func (t *Table) AppendMap(dst []byte) []byte {
	for _, name := range []string{t.Schema, t.Name} {
		dst = append(append(append(dst, byte(len(name))), name...), 0)
	}
	var types, details, dimensions []byte
	nullable := make([]byte, (len(t.Columns)+7)/8)
	for i := range t.Columns {
		c := &t.Columns[i]
		kind := c.Type
		switch kind { // the inverse of Column.describe
		case TypeFloat, TypeDouble, TypeBlob, TypeTinyBlob, TypeMediumBlob, TypeLongBlob, TypeGeometry, TypeJSON,
			TypeVector, TypeTimestamp2, TypeDateTime2, TypeTime2, TypeMariaBlob:
			details = append(details, byte(c.Meta))
		case TypeVarchar, TypeBit, TypeMariaVarchar:
			details = binary.LittleEndian.AppendUint16(details, c.Meta)
		case TypeNewDecimal, TypeVarString:
			details = binary.BigEndian.AppendUint16(details, c.Meta)
		case TypeString, TypeEnum, TypeSet:
			kind, details = TypeString, append(details, byte(kind)^byte(c.Meta&0x300>>4), byte(c.Meta))
		}
		types = append(types, byte(kind))
		if kind == TypeVector {
			dimensions = wire.AppendLenEnc(dimensions, uint64(c.Dimensions))
		}
		if c.Nullable {
			nullable[i/8] |= 1 << (i % 8)
		}
	}
	for _, field := range [][]byte{types, details} {
		dst = wire.AppendLenEncString(dst, field)
	}
	dst = append(dst, nullable...)
	if len(dimensions) == 0 {
		return dst
	}
	return wire.AppendLenEncString(append(dst, metaDimensions), dimensions)
}
