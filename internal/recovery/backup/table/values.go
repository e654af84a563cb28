package table

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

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
			out.write = appendJSON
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

// appendJSON appends a document of MySQL. Its parser would round a DECIMAL, and the last digit of a DOUBLE. So a
// document with such numbers is built from SQL values.
func appendJSON(sql, document []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	built, rounds := []byte("CAST("), false
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		if token == json.Delim('}') || token == json.Delim(']') {
			built = append(built, ')')
			continue
		}
		if built[len(built)-1] != '(' {
			built = append(built, ',')
		}
		switch v := token.(type) {
		case json.Delim:
			function := "JSON_ARRAY("
			if v == '{' {
				function = "JSON_OBJECT("
			}
			built = append(built, function...)
		case string:
			built = appendText(built, []byte(v))
		case bool:
			built = strconv.AppendBool(built, v)
		case json.Number:
			_, notInteger := v.Int64()
			built, rounds = append(built, numberSQL(string(v))...), rounds || notInteger != nil
		default:
			built = append(built, "NULL"...)
		}
	}
	if !rounds {
		return appendText(sql, document)
	}
	return append(append(sql, built...), " AS JSON)"...)
}

// numberSQL returns a number of a document as a DOUBLE if MySQL prints a DOUBLE like that. Otherwise, SQL already
// gives the text its type.
func numberSQL(text string) string {
	f, _ := strconv.ParseFloat(text, 64) // a number that is out of range does not print as text
	printed := strconv.FormatFloat(f, 'f', -1, 64)
	if f == math.Trunc(f) && math.Abs(f) < 1e15 {
		printed += ".0"
	}
	if printed == text && strings.Contains(text, ".") && (f == 0 || math.Abs(f) >= 1e-15) {
		return text + "e0"
	}
	return text
}
