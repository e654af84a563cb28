package compare

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
)

// kind says how the values of a column are read, and written as literals.
type kind int

const (
	opaque   kind = iota // has no literal, so it cannot be part of a key: JSON, geometry, and any new type
	number               // its text is exact
	float                // as text, a FLOAT has only six digits
	numbered             // is ordered by its number, and not by its text
	quoted               // its text is exact, and needs quotes
	bytes                // is read in its own character set
)

func kindOf(c schema.Column) kind {
	switch c.DataType {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year":
		return number
	case "float", "double":
		return float
	case "bit", "enum", "set":
		return numbered
	case "date", "time", "datetime", "timestamp", "uuid", "inet4", "inet6":
		return quoted
	case "char", "varchar", "binary", "varbinary", "tinytext", "text", "mediumtext", "longtext",
		"tinyblob", "blob", "mediumblob", "longblob":
		return bytes
	}
	return opaque
}

// exact returns an expression whose text has the whole value of a column.
func exact(c schema.Column) string {
	name := lexer.QuoteName(c.Name)
	switch kindOf(c) {
	case number, quoted:
		return name
	case float:
		return name + "*1e0"
	case numbered:
		return name + "|0" // +0 would round a SET with 64 members
	}
	return "CAST(" + name + " AS BINARY)"
}

// field returns the arguments of CONCAT_WS for a column. No two values give the same text, also beside other fields.
func field(c schema.Column, t *schema.Table) string {
	name, text := lexer.QuoteName(c.Name), exact(c)
	switch k := kindOf(c); {
	case k == opaque, strings.HasSuffix(c.DataType, "text"), strings.HasSuffix(c.DataType, "blob"):
		text = "SHA2(" + name + ",256)" // CONCAT_WS cannot return more than max_allowed_packet
	case k == bytes:
		text = "LENGTH(" + name + ")," + text
	case t.Versioned && isPeriod(c): // current rows end in 2038, but since MariaDB 11.5 in 2106
		text = "LEAST(" + name + ",TIMESTAMP'2038-01-19 03:14:07.999999')"
		if cascades(t) { // the binlog has only the whole second of a change that a foreign key makes
			text = "LEFT(" + text + ",19)"
		}
	}
	if c.Nullable { // CONCAT_WS leaves a NULL out
		return "ISNULL(" + name + ")," + text
	}
	return text
}

// hash returns 64 bits of a hash in hexadecimal. A sum of CRC32 would miss swapped values, and MySQL 9.7 has no MD5.
func hash(fields ...string) string {
	return "LEFT(SHA2(CONCAT_WS(_binary','," + strings.Join(fields, ",") + "),256),16)"
}

// layout has the parts of the statements about a table.
type layout struct {
	columns, key []schema.Column
	// current names the table. from also has its history, and its index.
	current, from string
	history       bool
	// keys selects the key, and order sorts by it.
	keys, order string
	// row is the hash of a row. cells has that of each column, and may end with row.
	row   string
	cells []string
}

func newLayout(n lexer.TableName, d *definitions) *layout {
	t := d.tables[source]
	l := &layout{columns: stored(t), current: n.Quoted()}
	var fields, keys, order []string
	for i, other := range stored(d.tables[replica]) {
		c := &l.columns[i]
		c.Nullable = c.Nullable || other.Nullable
		fields = append(fields, field(*c, t))
		l.cells = append(l.cells, hash(fields[i]))
	}
	l.row, l.from = hash(fields...), l.current
	l.history = hasHistory(t) && hasHistory(d.tables[replica])
	if l.history {
		l.from += " FOR SYSTEM_TIME ALL"
		l.cells = append(l.cells, l.row) // the sums of single columns miss values that two versions have swapped
	}
	var index string
	if index, l.key = keyOf(t); index != "" {
		l.from += " FORCE INDEX (" + lexer.QuoteName(index) + ")"
	}
	for _, c := range l.key {
		keys, order = append(keys, exact(c)), append(order, lexer.QuoteName(c.Name))
	}
	l.keys, l.order = strings.Join(keys, ","), strings.Join(order, ",")
	return l
}

// sum returns the query for the number of some rows, and the sum of their hashes.
func (l *layout) sum(where string) string {
	return "SELECT COUNT(*),SUM(CAST(CONV(" + l.row + ",16,10) AS UNSIGNED)) FROM " + l.from + " WHERE " + where
}

// key has the values of a key, as exact selects them.
type key []string

func keyIn(row [][]byte, columns int) key {
	k := make(key, columns)
	for i := range k {
		k[i] = string(row[i])
	}
	return k
}

// id returns a text that differs for each key.
func (k key) id() string {
	var id []byte
	for _, value := range k {
		id = append(append(strconv.AppendInt(id, int64(len(value)), 10), ':'), value...)
	}
	return string(id)
}

// integer returns a key that is one integer, and has at most one row. The sum of two such numbers cannot overflow.
func (l *layout) integer(k key) (n int64, ok bool) {
	if len(k) != 1 || l.history || !strings.HasSuffix(l.key[0].DataType, "int") {
		return 0, false
	}
	n, err := strconv.ParseInt(k[0], 10, 62)
	return n, err == nil
}

// dense reports whether a chunk has a row for at least every second value of an integer key.
func (l *layout) dense(after, end key, rows uint64) bool {
	from, hasFrom := l.integer(after)
	to, hasTo := l.integer(end)
	return hasFrom && hasTo && uint64(to-from) <= 2*rows
}

var numeral = regexp.MustCompile(`^-?\d+(\.\d+)?(e[-+]?\d+)?$`)

// literal returns a value of a key for SQL. A server compares bytes in the collation of the column.
func literal(c schema.Column, value string) string {
	switch k := kindOf(c); {
	case k == bytes:
		return fmt.Sprintf("x'%x'", value)
	case k == quoted || !numeral.MatchString(value):
		return instance.Literal(value)
	case k == float && !strings.Contains(value, "e"):
		return value + "e0"
	}
	return value
}

// maxListed is the size of the largest ENUM whose ranges are written as lists.
const maxListed = 1000

// condition compares a column with a value. op is =, > or <, or <= for the last column of a key.
func condition(c schema.Column, op, value string) string {
	name := lexer.QuoteName(c.Name)
	members := strings.Count(c.Type, "','") + 1
	n, err := strconv.Atoi(value)
	switch {
	case c.DataType == "set", c.DataType == "enum" && value == "0": // an index does not find all of these values
		name = "(" + exact(c) + ")"
	case c.DataType == "enum" && op == ">" && err == nil && members <= maxListed:
		// A server reads an index from its start for a range of an ENUM, but not for a list.
		var list []string
		for n++; n <= members; n++ {
			list = append(list, strconv.Itoa(n))
		}
		if len(list) == 0 {
			return "FALSE"
		}
		return name + " IN (" + strings.Join(list, ",") + ")"
	}
	return name + op + literal(c, value)
}

// is returns the condition for the row with a key, or for the rows with the beginning of a key.
func (l *layout) is(k key) string {
	parts := make([]string, len(k))
	for i, value := range k {
		parts[i] = condition(l.key[i], "=", value)
	}
	return strings.Join(parts, " AND ")
}

// beyond returns the condition for the rows after a key (>), or up to it (<=). nil is no limit. The condition is
// spelled out, because a server reads an index from its start for (a,b) > (1,2).
func (l *layout) beyond(op string, k key) string {
	if k == nil {
		return "TRUE"
	}
	ways := make([]string, len(k))
	for i, value := range k {
		ways[i] = condition(l.key[i], op[:1], value)
		if i == len(k)-1 {
			ways[i] = condition(l.key[i], op, value)
		}
		if i > 0 {
			ways[i] = l.is(k[:i]) + " AND " + ways[i]
		}
	}
	return "(" + strings.Join(ways, " OR ") + ")"
}

// maxShown is how many characters of a value are shown.
const maxShown = 64

// shown returns an expression for show.
func shown(c schema.Column) string {
	switch {
	case c.DataType == "json":
		return fmt.Sprintf("LEFT(%s,%d)", lexer.QuoteName(c.Name), maxShown+1)
	case kindOf(c) == bytes:
		return fmt.Sprintf("CAST(LEFT(%s,%d) AS BINARY)", lexer.QuoteName(c.Name), maxShown+1)
	case kindOf(c) == opaque:
		return fmt.Sprintf("LEFT(%s,%d)", exact(c), maxShown+1)
	}
	return exact(c)
}

// show returns the beginning of a value for people. It is valid UTF-8, and has no control characters.
func show(c schema.Column, value string) string {
	text, isText := value, utf8.ValidString(value)
	switch k, set := kindOf(c), charset.Of(c.Charset, c.Collation); {
	case k == bytes && set != nil:
		text, isText = set.Decode([]byte(value))
	case k == bytes, k == opaque:
		isText = isText && c.DataType == "json"
	case k != quoted && numeral.MatchString(value) && len(value) < 2*maxShown:
		return value
	}
	if runes := []rune(text); isText && !slices.ContainsFunc(runes, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return instance.Literal(string(runes[:min(len(runes), maxShown)])) + ellipsis(len(runes) > maxShown)
	}
	return fmt.Sprintf("0x%x", value[:min(len(value), maxShown/2)]) + ellipsis(len(value) > maxShown/2)
}

func ellipsis(cut bool) string {
	if cut {
		return "…"
	}
	return ""
}

// showKey returns a key for people.
func (l *layout) showKey(k key) string {
	parts := make([]string, len(k))
	for i, value := range k {
		parts[i] = shortName(l.key[i].Name) + "=" + show(l.key[i], value)
	}
	return strings.Join(parts, ", ")
}
