package columntest

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
)

func (g *Generator) numbers() (out []Type) {
	for i, name := range []string{"TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT"} {
		unused := 64 - []int{8, 16, 24, 32, 64}[i]
		out = append(out,
			keyType(name, func() string { return strconv.FormatInt(int64(g.bits())>>unused, 10) }),
			keyType(name+" UNSIGNED", func() string { return strconv.FormatUint(g.bits()>>unused, 10) }))
	}
	for _, precision := range []int{1 + g.IntN(18), 1 + g.IntN(65), 65} {
		scale := g.IntN(min(precision, 30) + 1)
		out = append(out, keyType(fmt.Sprintf("DECIMAL(%d,%d)", precision, scale), func() string {
			return Pick(g, "0", "-0") + g.digits(g.IntN(precision-scale+1)) + "." + g.digits(scale)
		}))
	}
	for _, n := range []int{1 + g.IntN(8), 1 + g.IntN(64), 64} {
		out = append(out, keyType(fmt.Sprintf("BIT(%d)", n), func() string {
			return fmt.Sprintf("b'%b'", g.bits()>>(64-n))
		}))
	}
	return append(out,
		keyType("FLOAT", g.double), keyType("DOUBLE", g.double), keyType("DOUBLE UNSIGNED", g.double),
		keyType("FLOAT(9,3)", g.double), keyType("DOUBLE(20,5)", g.double),
		keyType("INT(7) ZEROFILL", func() string { return "0" + g.digits(g.IntN(9)) }),
		keyType("DECIMAL(8,2) UNSIGNED", func() string { return g.digits(6) + "." + g.digits(2) }))
}

// Times returns the temporal types, with each number of digits of a fraction.
func (g *Generator) Times() []Type {
	out := []Type{
		keyType("YEAR", func() string { return Pick(g, "0", "1901", "2155", strconv.Itoa(1901+g.IntN(255))) }),
		keyType("DATE", func() string { return "'" + g.date() + "'" }),
	}
	for digits := range 7 {
		out = append(out,
			keyType(fmt.Sprintf("TIME(%d)", digits), func() string {
				return "'" + Pick(g, "", "-") + Pick(g, "838:59:59", "00:00:00."+g.digits(6), g.clock(838)) + "'"
			}),
			keyType(fmt.Sprintf("DATETIME(%d)", digits), func() string {
				return "'" + g.date() + " " + g.clock(23) + "'"
			}),
			keyType(fmt.Sprintf("TIMESTAMP(%d) NULL", digits), func() string {
				day := fmt.Sprintf("%d-%02d-%02d ", 1971+g.IntN(66), 1+g.IntN(12), 1+g.IntN(28))
				return "'" + Pick(g, "0000-00-00", "1970-01-01 00:00:01", "2038-01-19 03:14:07", day+g.clock(24),
					day+g.clock(24), day+g.clock(24)) + "'"
			}))
	}
	return out
}

func (g *Generator) binaries() []Type {
	upTo := func(n int) func() string { return func() string { return g.bytes(g.length(n)) } }
	fixed, short, long := 1+g.IntN(255), 1+g.IntN(255), 256+g.IntN(500)
	return []Type{
		keyType(fmt.Sprintf("BINARY(%d)", fixed), upTo(fixed)), keyType("BINARY(16)", upTo(16)),
		keyType(fmt.Sprintf("VARBINARY(%d)", short), upTo(short)),
		keyType(fmt.Sprintf("VARBINARY(%d)", long), upTo(long)), newType("BINARY(0)", upTo(0)),
		newType("TINYBLOB", upTo(255)), newType("BLOB", upTo(600)),
		newType("MEDIUMBLOB", g.repeated(upTo(40))), newType("LONGBLOB", g.repeated(upTo(40))),
		g.members("ENUM", 300, "CHARSET ascii", nil), g.members("SET", 64, "CHARSET ascii", nil),
		g.members("SET", 1+g.IntN(40), "CHARSET ascii", nil),
	}
}

// repeated returns values that are sometimes long, and that compress well.
func (g *Generator) repeated(value func() string) func() string {
	return func() string { return fmt.Sprintf("REPEAT(%s, %d)", value(), Pick(g, 1, 1, 1, 1, 9, 9, 90, 2000)) }
}

func (g *Generator) texts(c characterSet) []Type {
	suffix := fmt.Sprintf("CHARSET %s COLLATE %s", c.name, Pick(g, c.collations...))
	upTo := func(n int) func() string {
		return func() string { return fmt.Sprintf("CONVERT(%s USING %s)", g.text(g.length(n)), c.name) }
	}
	fixed, varying := Pick(g, 1+g.IntN(20), 1+g.IntN(150)), 1+g.IntN(275)
	out := []Type{
		keyType(fmt.Sprintf("CHAR(%d) %s", fixed, suffix), upTo(fixed)),
		keyType(fmt.Sprintf("VARCHAR(%d) %s", varying, suffix), upTo(varying)),
		newType(Pick(g, "TINYTEXT ", "TEXT ", "MEDIUMTEXT ", "LONGTEXT ")+suffix, upTo(60)),
		g.members("ENUM", 1+g.IntN(5), suffix, c.native), g.members("SET", 1+g.IntN(9), suffix, c.native),
	}
	for i := range out {
		out[i].Charset = c.name
	}
	return out
}

// members returns an ENUM or a SET. Its SQL is in UTF-8, and has backslashes. Each member has two native letters.
func (g *Generator) members(name string, n int, suffix string, native []rune) Type {
	escape := strings.NewReplacer("'", "''", `\`, `\\`)
	var list []string
	for i := range n {
		text := ""
		if native != nil {
			text = string([]rune{Pick(g, native...), Pick(g, native...)})
		}
		list = append(list, fmt.Sprintf("'m%03d%s'", i, escape.Replace(text)))
	}
	t := keyType(fmt.Sprintf("%s(%s) %s", name, strings.Join(list, ","), suffix), func() string {
		if name == "ENUM" {
			return strconv.Itoa(g.IntN(n + 1)) // 0 is the value for what is not a member
		}
		return strconv.FormatUint(g.bits()>>(64-n), 10)
	})
	t.Charset = "ascii"
	return t
}

func (g *Generator) geometries() []Type {
	point := func() string { return fmt.Sprintf("%d.%s %d", g.IntN(80), g.digits(5), g.IntN(160)-80) }
	of := func(shapes ...string) func() string {
		return func() string {
			shape := Pick(g, shapes...)
			for strings.Contains(shape, "#") {
				shape = strings.Replace(shape, "#", point(), 1)
			}
			return fmt.Sprintf("ST_GeomFromText('%s', %d)", shape, Pick(g, 0, 4326))
		}
	}
	const polygon, collection = "POLYGON((0 0, #, #, 0 0))", "GEOMETRYCOLLECTION(POINT(#), LINESTRING(#, #))"
	return []Type{
		newType("POINT", of("POINT(#)")), newType("POLYGON", of(polygon)),
		newType("GEOMETRYCOLLECTION", of(collection)),
		newType("GEOMETRY", of("POINT(#)", "LINESTRING(#, #, #)", "MULTIPOINT(#, #)", polygon, collection)),
	}
}

func (g *Generator) vector() Type {
	n := 1 + g.IntN(80)
	return newType(fmt.Sprintf("VECTOR(%d)", n), func() string {
		var b []byte
		for range n {
			f := Pick(g, 0, 1, g.NormFloat64(), g.NormFloat64()*math.Pow10(g.IntN(30)-20))
			b = binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(f)))
		}
		return fmt.Sprintf("X'%x'", b)
	})
}

// mariaTypes returns the types that only MariaDB has. Its JSON is text.
func (g *Generator) mariaTypes() []Type {
	text := func() string { return g.text(g.length(10)) }
	out := []Type{
		newType("VARCHAR(255) COMPRESSED CHARSET latin1", func() string { return "REPEAT(" + text() + ", 25)" }),
		newType("VARCHAR(400) COMPRESSED CHARSET utf16", func() string { return "REPEAT(" + text() + ", 40)" }),
		newType("MEDIUMTEXT COMPRESSED CHARSET utf8mb4", g.repeated(text)),
		newType("JSON", func() string { return "JSON_ARRAY(" + g.double() + ", " + text() + ")" }),
	}
	for i, name := range []string{"latin1", "utf16", "utf8mb4", "utf8mb4"} {
		out[i].Charset = name
	}
	return append(out,
		newType("LONGBLOB COMPRESSED", g.repeated(func() string { return g.bytes(g.length(40)) })),
		newType("VARBINARY(300) COMPRESSED", func() string { return g.bytes(g.length(300)) }),
		keyType("INET4", func() string { return g.bytes(4) }),
		keyType("INET6", func() string {
			address := Pick(g, "", "", "", "00000000000000000000ffff", "000000000000000000000000")
			for len(address) < 32 {
				address += Pick(g, "0000", "0000", "0001", fmt.Sprintf("%04x", g.IntN(1<<16)))
			}
			return "X'" + address + "'"
		}),
		// MariaDB stores the groups of some versions of UUIDs in another order.
		keyType("UUID", func() string {
			return fmt.Sprintf("'%08x-%04x-%d%03x-%04x-%012x'", g.Uint32(), g.IntN(1<<16), g.IntN(8), g.IntN(1<<12),
				g.IntN(1<<16), g.bits()>>16)
		}))
}
