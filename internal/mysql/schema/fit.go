package schema

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

// Fits checks that the definition agrees with everything that a TABLE_MAP event says about the columns. The
// error wraps ErrMismatch. Without names in the event, Fits cannot see that a column was renamed, that two
// columns of one type changed places, or that the members of an ENUM changed.
func (t *Table) Fits(m *rows.Table) error {
	_, err := t.places(m, Since{})
	return err
}

// differs returns a property in which the column of an event differs, or "".
func (c *Column) differs(logged *rows.Column) string {
	switch members := c.members(); {
	case !c.hasType(logged):
		return "type"
	case c.Hidden:
		return ""
	case logged.Name != "" && !strings.EqualFold(logged.Name, c.Name):
		return "name"
	case logged.Nullable != c.Nullable:
		return "nullability"
	case logged.Sign != rows.SignUnknown && logged.Type != rows.TypeYear && logged.Sign != c.sign():
		return "sign"
	case members != nil && logged.Members != nil && !sameMembers(members, logged):
		return "list of members"
	case members == nil && logged.Charset != nil && logged.Charset != c.charset():
		return "character set"
	}
	return ""
}

// plainTypes has the types that have no parameter in the binlog.
var plainTypes = map[string]rows.Type{
	"tinyint": rows.TypeTiny, "smallint": rows.TypeShort, "mediumint": rows.TypeInt24, "int": rows.TypeLong,
	"bigint": rows.TypeLongLong, "float": rows.TypeFloat, "double": rows.TypeDouble, "year": rows.TypeYear,
	"date": rows.TypeDate, "json": rows.TypeJSON, "enum": rows.TypeEnum, "set": rows.TypeSet,
	"geometry": rows.TypeGeometry, "point": rows.TypeGeometry, "linestring": rows.TypeGeometry,
	"polygon": rows.TypeGeometry, "multipoint": rows.TypeGeometry, "multilinestring": rows.TypeGeometry,
	"multipolygon": rows.TypeGeometry, "geometrycollection": rows.TypeGeometry, "geomcollection": rows.TypeGeometry,
}

func (c *Column) hasType(logged *rows.Column) bool {
	is := func(kind rows.Type, meta uint64) bool { return logged.Type == kind && uint64(logged.Meta) == meta }
	blob := func(lengthSize uint64) bool {
		return is(rows.TypeBlob, lengthSize) || is(rows.TypeMariaBlob, lengthSize)
	}
	temporal := func(old, present rows.Type) bool {
		return is(present, c.Precision) || is(old, c.Precision) || logged.Type == old && logged.UnknownSize
	}
	switch c.DataType {
	case "decimal":
		return is(rows.TypeNewDecimal, c.Precision<<8|c.Scale)
	case "bit":
		return is(rows.TypeBit, c.Precision/8<<8|c.Precision%8)
	case "char", "binary":
		return is(rows.TypeString, c.Length)
	case "varchar", "varbinary": // a compressed value has one more byte
		return is(rows.TypeVarchar, c.Length) || is(rows.TypeMariaVarchar, c.Length+1)
	case "tinytext", "tinyblob":
		return blob(1)
	case "text", "blob":
		return blob(2)
	case "mediumtext", "mediumblob":
		return blob(3)
	case "longtext", "longblob":
		return blob(4)
	case "time":
		return temporal(rows.TypeTime, rows.TypeTime2)
	case "datetime":
		return temporal(rows.TypeDateTime, rows.TypeDateTime2)
	case "timestamp":
		return temporal(rows.TypeTimestamp, rows.TypeTimestamp2)
	case "uuid", "inet6":
		return is(rows.TypeString, 16)
	case "inet4":
		return is(rows.TypeString, 4)
	case "vector":
		return logged.Type == rows.TypeVector || is(rows.TypeVarchar, c.Length)
	}
	kind, known := plainTypes[c.DataType]
	return known && logged.Type == kind
}

func (c *Column) sign() rows.Sign {
	if c.Unsigned() {
		return rows.Unsigned
	}
	return rows.Signed
}

// charset returns the character set of a string, or nil if kingbus does not know it.
func (c *Column) charset() *charset.Charset {
	if c.Charset == "" {
		return charset.ByName("binary")
	}
	return charset.Of(c.Charset, c.Collation)
}

// formats has the types of MariaDB that the binlog describes as binary strings.
var formats = map[string]rows.Format{
	"uuid": rows.FormatUUID, "inet4": rows.FormatINET4, "inet6": rows.FormatINET6, "vector": rows.FormatVector,
}

// Complete adds to the table of a TABLE_MAP event what the event lacks. If the definition does not fit, it
// changes nothing and returns the error of Fits.
func (t *Table) Complete(m *rows.Table) error { return t.CompleteSince(m, Since{}) }

func (c *Column) complete(logged *rows.Column) {
	if logged.Name == "" {
		logged.Name = c.Name
	}
	logged.Invisible, logged.Collation = c.Invisible, c.Collation
	switch logged.Type {
	case rows.TypeTiny, rows.TypeShort, rows.TypeInt24, rows.TypeLong, rows.TypeLongLong:
		logged.Sign = c.sign()
	case rows.TypeString, rows.TypeVarchar, rows.TypeBlob, rows.TypeMariaVarchar, rows.TypeMariaBlob:
		logged.Charset, logged.Format = c.charset(), formats[c.DataType]
	case rows.TypeTime, rows.TypeDateTime, rows.TypeTimestamp:
		logged.Meta, logged.UnknownSize = uint16(c.Precision), false
	case rows.TypeEnum, rows.TypeSet:
		if members := c.members(); logged.Members == nil && c.exact(members) {
			logged.Members, logged.Charset = members, charset.ByName("utf8mb4")
		}
	}
}

// members returns the members of an ENUM or SET in UTF-8, and nil for other types. Type has them in quotes,
// with two quotes for one, and with the escapes \0, \n, \r and \\.
func (c *Column) members() (out []string) {
	if c.DataType != "enum" && c.DataType != "set" {
		return nil
	}
	var member []byte
	quoted := false
	for i := 0; i < len(c.Type); i++ {
		b, last := c.Type[i], i+1 == len(c.Type)
		switch {
		case !quoted:
			quoted = b == '\''
		case b == '\'' && (last || c.Type[i+1] != '\''):
			out, member, quoted = append(out, string(member)), nil, false
		case !last && (b == '\'' || b == '\\'):
			i++
			member = append(member, unescape(c.Type[i]))
		default:
			member = append(member, b)
		}
	}
	return out
}

func unescape(b byte) byte {
	switch b {
	case '0':
		return 0
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	}
	return b
}

// exact reports whether information_schema has the true members. It shows a question mark for each character
// that utf8mb3 lacks, and does not show all bytes of binary members.
func (c *Column) exact(members []string) bool {
	switch set := c.charset(); {
	case set == nil || set.Binary():
		return false
	case set.Name == "utf8mb3" || set.Name == "latin1":
		return true
	}
	return !slices.ContainsFunc(members, func(m string) bool { return strings.Contains(m, "?") })
}

// sameMembers compares the members that information_schema shows exactly.
func sameMembers(members []string, logged *rows.Column) bool {
	return slices.EqualFunc(members, logged.Members, func(now, then string) bool {
		if logged.Charset == nil || strings.Contains(now, "?") {
			return true
		}
		text, ok := logged.Charset.Decode([]byte(then))
		return !ok || text == now
	})
}
