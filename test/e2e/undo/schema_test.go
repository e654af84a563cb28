package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/test/kit/columntest"
)

// hostile has text that ends a name, a string, a comment or a statement, and commands of the mysql client.
var hostile = []string{
	"a`b", "a'b", `a"b`, `a\`, `a\qb`, `a\gb`, "a;COMMIT;b", "a\nCOMMIT;\nb", "a*/b/*!", "-- a", "#a", "a\r\nb", "a.b",
	"ä€男", "%s?_", "\ndelimiter x\nb", "a\tb\x1b[2J", "select", "男\\b",
}

func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// keyType is the type of a key. value returns a different value for each number from 0 to 999.
type keyType struct {
	sql    string
	format string // of the value
	prefix string // of the index
	number bool   // the key can be incremented
	text   bool   // the key ignores case
}

func (k keyType) value(n int) string { return fmt.Sprintf(k.format, n) }

const autoIncrement = "INT AUTO_INCREMENT"

var keyTypes = []keyType{
	{sql: "INT", format: "%d", number: true},
	{sql: autoIncrement, format: "%d", number: true},
	{sql: "SMALLINT", format: "%d - 32768", number: true},
	{sql: "BIGINT UNSIGNED", format: "18446744073709550%03d", number: true},
	{sql: "DECIMAL(30,2)", format: "1234567890123456789012%03d.25", number: true},
	{sql: "DOUBLE", format: "%d / 7e0"},
	{sql: "FLOAT", format: "%d / 7e0"},
	{sql: "BIT(12)", format: "%d"},
	{sql: "BINARY(6)", format: "X'00%04x'"},
	{sql: "DATETIME(6)", format: "'2026-03-29 02:30:00.000%03d'"},
	{sql: "TIMESTAMP(3)", format: "'2026-10-25 00:30:00.%03d'"},
	{sql: "CHAR(12) CHARSET latin1", format: "'kä%d'", text: true},
	{sql: "VARCHAR(20) CHARSET utf8mb4", format: "'k''😀é%d'", text: true},
	{sql: "VARCHAR(20) CHARSET utf16", format: "'kж%d'", text: true},
	{sql: "VARCHAR(20) CHARSET utf8mb4", format: "'k%03d and more'", prefix: "(4)", text: true},
	{sql: "TEXT CHARSET latin1", format: "'k%03d and more'", prefix: "(4)", text: true},
	{sql: "BLOB", format: "'k%03d and more'", prefix: "(4)"},
}

// column is a column of a random table.
type column struct {
	name  string // quoted
	sql   string
	value func() string // nil if a row gets its value in another way
}

// table is a random table. Beside its random columns, each table has these:
//
//	n  the number of the row, which only duplicates in a table without a key share
//	z  the zone of the row
//	v  a counter
//	s  text that ignores case
//
// Some have u, a unique value; p, the key of a parent; and j, a JSON document.
type table struct {
	name    string // quoted, with the schema
	columns []column
	clauses []string // keys and constraints
	options string

	key          string // quoted. The column exists even if it has no unique index.
	keyType      keyType
	keyless      bool
	unique, json bool
	parent       *table
	lastInserted int // the last row that the mistake has inserted, or 0
}

// random returns the columns that have random values.
func (t *table) random() []column {
	return slices.DeleteFunc(slices.Clone(t.columns), func(c column) bool { return c.value == nil })
}

func (t *table) add(name, sql string, value func() string) {
	t.columns = append(t.columns, column{name, sql, value})
}

func (t *table) create() string {
	var parts []string
	for _, c := range t.columns {
		parts = append(parts, c.name+" "+c.sql)
	}
	return fmt.Sprintf("CREATE TABLE %s (%s)%s", t.name, strings.Join(append(parts, t.clauses...), ", "), t.options)
}

// name returns a quoted name. In a case with hostile names, half of them are hostile.
func (p *plan) name(prefix string) string {
	if p.hostile && p.oneIn(2) {
		prefix += pick(p, hostile...)
	}
	return quoteName(prefix)
}

// newTable returns a table with a random key and random columns. A table in a foreign key has a unique
// key on one whole column, and no partitions.
func (p *plan) newTable(related bool) *table {
	t := &table{name: p.schema + "." + p.name(fmt.Sprintf("t%d", len(p.tables))), key: p.name("k")}
	t.keyless = !related && p.conflict != skipChanged && p.oneIn(3)
	for t.keyType.sql == "" || related && t.keyType.prefix != "" || t.keyless && t.keyType.sql == autoIncrement {
		t.keyType = pick(p, keyTypes...)
	}
	t.add(t.key, t.keyType.sql+" NOT NULL", nil)
	t.add("n", "INT NOT NULL", nil)
	t.add("z", "TINYINT NOT NULL", nil)
	t.add("v", "INT NOT NULL DEFAULT 0", nil)
	t.add("s", "VARCHAR(40) CHARSET utf8mb4 NOT NULL DEFAULT 'text'", nil)
	p.addRandomColumns(t)
	p.addSpecialColumns(t)
	p.addKeys(t, related)
	p.g.Shuffle(len(t.columns), func(i, j int) { t.columns[i], t.columns[j] = t.columns[j], t.columns[i] })
	return t
}

func (p *plan) addRandomColumns(t *table) {
	for i := range 1 + p.g.IntN(7) {
		kind := p.g.Type()
		if p.oneIn(8) && p.has("invisible column") {
			kind.SQL += " INVISIBLE"
		}
		t.add(p.name(fmt.Sprintf("c%d", i)), kind.SQL, func() string { return p.valueOrNull(kind) })
	}
}

func (p *plan) valueOrNull(kind columntest.Type) string {
	if p.oneIn(6) {
		return "NULL"
	}
	return kind.Value()
}

func (p *plan) addSpecialColumns(t *table) {
	if p.oneIn(3) && p.has("virtual column") {
		t.add(p.name("virtual"), pick(p, "BIGINT AS (v * 2 + n)", "VARCHAR(200) AS (HEX(s))")+" VIRTUAL", nil)
		if p.oneIn(2) {
			t.clauses = append(t.clauses, "KEY ("+t.columns[len(t.columns)-1].name+")")
		}
	}
	if p.oneIn(4) && p.has("stored column") {
		t.add(p.name("stored"), "VARCHAR(60) CHARSET utf8mb4 AS (CONCAT(s, v)) STORED", nil)
	}
	if p.oneIn(3) && p.has("ON UPDATE timestamp") {
		t.add(p.name("changed"), pick(p, "TIMESTAMP(6)", "DATETIME(6)")+
			" NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)", nil)
	}
	if t.json = p.oneIn(3); t.json {
		t.add("j", "JSON", func() string {
			return fmt.Sprintf("JSON_OBJECT('a', %s, 'b', JSON_ARRAY(1, 'two', %s), 'c', REPEAT('x', 200))",
				p.jsonValue(), p.jsonValue())
		})
	}
	if !p.maria && p.oneIn(8) && p.has("index on an expression") {
		t.clauses = append(t.clauses, "KEY ((v + 1))")
	}
}

func (p *plan) jsonValue() string {
	if p.maria {
		return pick(p, "1.50", "NULL", "'ä'", "1e100", "JSON_ARRAY()")
	}
	return p.g.JSON(1)
}

func (p *plan) addKeys(t *table, related bool) {
	index := t.key + t.keyType.prefix
	switch {
	case t.keyless:
		p.has("table without a key")
		if p.oneIn(3) {
			t.clauses = append(t.clauses, "KEY ("+index+")")
		}
	case p.oneIn(5) && p.has("unique key instead of a primary key"):
		t.clauses = append(t.clauses, "UNIQUE KEY ("+index+")")
	case !related && p.oneIn(4) && p.has("key of two columns"):
		t.clauses = append(t.clauses, "PRIMARY KEY ("+index+", z"+pick(p, "", " DESC")+")")
	default:
		t.clauses = append(t.clauses, "PRIMARY KEY ("+index+")")
	}
	if !t.keyless && t.keyType.prefix != "" {
		p.has("prefix key")
	}
	if !t.keyless && t.keyType.text {
		p.has("key that ignores case")
	}
	spatial := slices.ContainsFunc(t.columns, func(c column) bool {
		return strings.HasPrefix(c.sql, "PO") || strings.HasPrefix(c.sql, "GEOMETRY")
	})
	switch {
	case !related && !spatial && t.keyType.prefix == "" && p.oneIn(4) && p.has("partitions"):
		t.options = " PARTITION BY KEY (" + t.key + ") PARTITIONS 2"
	case !t.keyless && p.oneIn(2) && p.has("second unique key"):
		t.unique = true
		if p.maria && !related && p.oneIn(4) && p.has("unique key on long values") {
			t.add("u", "TEXT UNIQUE", nil)
		} else {
			t.add("u", pick(p, "INT", "VARCHAR(9)")+" UNIQUE", nil)
		}
	}
}

// addForeignKey makes a table the child of another.
func (p *plan) addForeignKey(child, parent *table) {
	child.parent = parent
	child.add("p", strings.TrimSuffix(parent.keyType.sql, " AUTO_INCREMENT")+" NULL", nil)
	child.clauses = append(child.clauses, fmt.Sprintf(
		"CONSTRAINT %s FOREIGN KEY (p) REFERENCES %s (%s) ON DELETE %s ON UPDATE %[4]s",
		p.name("fk"), parent.name, parent.key, p.rule))
}

// auditTriggers adds an audit table. It returns the triggers that write to it, and one that changes the row.
func (p *plan) auditTriggers(t *table) []string {
	p.audit = &table{name: p.schema + ".audit", key: "n", keyless: true}
	p.audit.add("n", "INT", nil)
	p.audit.add("what", "VARCHAR(20)", nil)
	out := []string{p.audit.create(), fmt.Sprintf(
		"CREATE TRIGGER %s.counts BEFORE UPDATE ON %s FOR EACH ROW SET NEW.v = NEW.v + 1", p.schema, t.name)}
	for _, on := range [][2]string{{"INSERT", "NEW"}, {"UPDATE", "NEW"}, {"DELETE", "OLD"}} {
		out = append(out, fmt.Sprintf(
			"CREATE TRIGGER %s.on_%s AFTER %[2]s ON %s FOR EACH ROW INSERT INTO audit VALUES (%s.n, '%[2]s')",
			p.schema, on[0], t.name, on[1]))
	}
	return out
}
