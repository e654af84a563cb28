package table

import (
	"slices"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
)

// writer appends a value as SQL.
type writer func(sql, value []byte) []byte

// column says how the exact values of a column are read and written.
type column struct {
	name, read string
	// write is nil if the value is only compared.
	write writer
	// generated means that the source computes the value.
	generated bool
	// document means MySQL's JSON, which appendJSON writes. The column before it has the types of its values.
	document bool
	// mayDiffer means that the value is not compared, because a doubt says that it changes.
	mayDiffer bool
}

func columnsOf(old *session, t *schema.Table, timestamp writer) (all []column) {
	var period []string // the columns of system versioning are copied, although they are generated
	if t.Versioned {
		for _, row := range old.about("COLUMNS", "TABLE_SCHEMA", t.Schema, "AND TABLE_NAME = "+instance.Literal(t.Name)+
			" AND GENERATION_EXPRESSION IN ('ROW START', 'ROW END')") {
			period = append(period, row["COLUMN_NAME"])
		}
	}
	for _, c := range t.Columns {
		name := lexer.QuoteName(c.Name)
		out := column{name: name, read: name, write: appendBytes}
		switch {
		case c.Virtual:
			continue
		case c.Generated && !c.Hidden && !slices.Contains(period, c.Name):
			out.write, out.generated = nil, true
		case c.Type == "float": // MariaDB has no text for a negative zero, but rounds a tiny number to it
			out.read = "IF(" + name + " = 0 AND ATAN2(" + name + ", -1) < 0, -1e-300, " + name + " * 1e0)"
		case c.DataType == "float", c.DataType == "double": // a server prints only six digits of a FLOAT
			out.read += " * 1e0"
		case c.DataType == "enum", c.DataType == "set": // two values can have the same text
			all = append(all, column{read: name})
			out.read = "CAST(" + name + " AS UNSIGNED)"
			out.write = appendNumber
		case c.DataType == "timestamp":
			out.write = timestamp
		case c.DataType == "json":
			all = append(all, column{read: readTypes(name)})
			out.document = true
		case c.DataType == "uuid", c.DataType == "inet4", c.DataType == "inet6":
			out.write = appendText
		}
		all = append(all, out)
	}
	return all
}

func appendNumber(sql, value []byte) []byte { return append(sql, value...) }

func appendBytes(sql, value []byte) []byte { return appendText(append(sql, "_binary"...), value) }

func appendText(sql, value []byte) []byte {
	sql = append(sql, '\'')
	for _, b := range value {
		if b == '\'' || b == '\\' {
			sql = append(sql, b)
		}
		sql = append(sql, b)
	}
	return append(sql, '\'')
}
