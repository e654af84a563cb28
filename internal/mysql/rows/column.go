package rows

import (
	"strconv"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/charset"
)

// Column is a column of a Table. What the event does not say has the zero value. schema.Table.Complete
// adds it from the table's definition.
type Column struct {
	// Name is "" unless the source has binlog_row_metadata=FULL.
	Name string
	// Members are the texts of an ENUM or SET, in the bytes of Charset.
	Members []string
	// Charset is nil if it is unknown, and for columns that are not strings.
	Charset *charset.Charset
	// Collation is the name of the collation, or "" if it is unknown.
	Collation string
	// Meta depends on the type. It is the maximum length of CHAR and VARCHAR in bytes, the size of the length
	// of a BLOB, the size of an ENUM or SET, or the digits of a fraction of a second. DECIMAL has its
	// precision in the high byte and its scale in the low one. BIT has whole bytes and further bits there.
	Meta   uint16
	Type   Type
	Sign   Sign
	Format Format
	// UnknownSize is true for MariaDB's old TIME, DATETIME and TIMESTAMP. Their size depends on the digits
	// of the fraction, which the event lacks.
	UnknownSize         bool
	Nullable, Invisible bool
	// Added means that the table got the column after the event. Its cells are Absent.
	Added bool
	// Dimensions is the size of a VECTOR. ParseTable does not set it.
	Dimensions uint16

	mariaDB bool
	assumed bool // see Table.WithoutFractions
}

// Sign says whether a number can be negative.
type Sign uint8

// Signs.
const (
	SignUnknown Sign = iota
	Signed
	Unsigned
)

// Format is a type of MariaDB that the binlog describes as a binary string.
type Format uint8

// Formats.
const (
	FormatPlain Format = iota
	FormatUUID
	FormatINET4
	FormatINET6
	FormatVector
)

// Type is the type of a column in the binlog. CHAR and BINARY are TypeString, and TEXT is TypeBlob.
type Type uint8

// Types of columns (enum_field_types in MySQL's include/field_types.h).
const (
	TypeTiny         Type = 1
	TypeShort        Type = 2
	TypeLong         Type = 3
	TypeFloat        Type = 4
	TypeDouble       Type = 5
	TypeNull         Type = 6
	TypeTimestamp    Type = 7
	TypeLongLong     Type = 8
	TypeInt24        Type = 9
	TypeDate         Type = 10
	TypeTime         Type = 11
	TypeDateTime     Type = 12
	TypeYear         Type = 13
	TypeNewDate      Type = 14
	TypeVarchar      Type = 15
	TypeBit          Type = 16
	TypeTimestamp2   Type = 17
	TypeDateTime2    Type = 18
	TypeTime2        Type = 19
	TypeMariaBlob    Type = 140 // compressed column of MariaDB
	TypeMariaVarchar Type = 141 // compressed column of MariaDB
	TypeVector       Type = 242
	TypeJSON         Type = 245
	TypeNewDecimal   Type = 246
	TypeEnum         Type = 247
	TypeSet          Type = 248
	TypeTinyBlob     Type = 249
	TypeMediumBlob   Type = 250
	TypeLongBlob     Type = 251
	TypeBlob         Type = 252
	TypeVarString    Type = 253
	TypeString       Type = 254
	TypeGeometry     Type = 255
)

// Label returns the name of the column with the index i, or the name that mysqlbinlog uses if there is
// none: @1 for the first column.
func (c *Column) Label(i int) string {
	if c.Name == "" {
		return "@" + strconv.Itoa(i+1)
	}
	return c.Name
}

// numeric reports whether the metadata has a sign for the column.
func (c *Column) numeric() bool {
	switch c.Type {
	case TypeTiny, TypeShort, TypeInt24, TypeLong, TypeLongLong, TypeFloat, TypeDouble, TypeNewDecimal, TypeYear:
		return true
	}
	return false
}

// integer reports whether the type is one from TINYINT to BIGINT.
func (c *Column) integer() bool {
	return c.Type == TypeTiny || c.Type == TypeShort || c.Type == TypeInt24 || c.Type == TypeLong ||
		c.Type == TypeLongLong
}

// textual reports whether the values are strings of characters or bytes. ENUM and SET are not.
func (c *Column) textual() bool {
	switch c.Type {
	case TypeVarchar, TypeVarString, TypeString, TypeBlob, TypeTinyBlob, TypeMediumBlob, TypeLongBlob,
		TypeMariaBlob, TypeMariaVarchar:
		return true
	}
	return false
}

// mayBeAddress reports whether the event describes the column as it describes a UUID, an INET6 or an INET4.
func (c *Column) mayBeAddress() bool {
	return c.Type == TypeString && (c.Meta == 16 || c.Meta == 4) && (c.Charset == nil || c.Charset.Binary())
}

func (c *Column) compressed() bool { return c.Type == TypeMariaBlob || c.Type == TypeMariaVarchar }

// describe reads the details of a type. Their size depends on the type.
func (c *Column) describe(kind Type, r *binlog.Reader, mariaDB bool) {
	c.Type, c.mariaDB = kind, mariaDB
	switch kind {
	case TypeFloat, TypeDouble, TypeBlob, TypeTinyBlob, TypeMediumBlob, TypeLongBlob, TypeGeometry, TypeJSON,
		TypeVector, TypeTimestamp2, TypeDateTime2, TypeTime2, TypeMariaBlob:
		c.Meta = uint16(r.Uint(1))
	case TypeVarchar, TypeBit, TypeMariaVarchar:
		c.Meta = uint16(r.Uint(2))
	case TypeNewDecimal, TypeEnum, TypeSet, TypeVarString, TypeString:
		c.Meta = uint16(r.High(2))
	case TypeTime, TypeDateTime, TypeTimestamp:
		c.UnknownSize = mariaDB
	}
	if kind != TypeString && kind != TypeEnum && kind != TypeSet {
		return
	}
	// The real type of ENUM and SET is in the first byte. Two bits of the length of long CHAR columns are
	// there, too, inverted.
	real := Type(c.Meta >> 8)
	c.Meta &= 0xff
	if real == TypeEnum || real == TypeSet {
		c.Type = real
	} else {
		c.Meta |= uint16(real&0x30^0x30) << 4
	}
}

// layout says how long the values of a column are. A number from 0 on is a fixed size in bytes. From -1 to
// -4, a value begins with its length, which has that many bytes.
type layout int16

const (
	layoutUnknown layout = -5 // see Column.UnknownSize
	layoutInvalid layout = -6
)

func (c *Column) layout() layout {
	switch c.Type {
	case TypeNull:
		return 0
	case TypeTiny, TypeYear:
		return 1
	case TypeShort:
		return 2
	case TypeInt24, TypeDate, TypeNewDate:
		return 3
	case TypeLong, TypeFloat:
		return 4
	case TypeLongLong, TypeDouble:
		return 8
	case TypeVarchar, TypeVarString, TypeString, TypeMariaVarchar:
		if c.Meta > 255 {
			return -2
		}
		return -1
	case TypeBlob, TypeTinyBlob, TypeMediumBlob, TypeLongBlob, TypeMariaBlob, TypeJSON, TypeGeometry, TypeVector:
		if c.Meta >= 1 && c.Meta <= 4 {
			return -layout(c.Meta)
		}
	case TypeEnum, TypeSet:
		if c.Meta >= 1 && c.Meta <= 8 {
			return layout(c.Meta)
		}
	case TypeBit:
		if size := c.Meta>>8 + min(c.Meta&0xff, 1); size <= 8 {
			return layout(size)
		}
	case TypeNewDecimal:
		if precision, scale := int(c.Meta>>8), int(c.Meta&0xff); precision > 0 && scale <= precision {
			return layout(decimalSize(precision-scale) + decimalSize(scale))
		}
	case TypeTime, TypeDateTime, TypeTimestamp, TypeTime2, TypeDateTime2, TypeTimestamp2:
		return c.temporalLayout()
	}
	return layoutInvalid
}

// decimalSize returns the bytes for the digits on one side of the point. Nine digits have four bytes.
func decimalSize(digits int) int { return digits/9*4 + (digits%9+1)/2 }
