package backup

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"unicode"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// randomSchema is a database for TestBehaviour. Its tables have the columns id, p0, p1, s, e, f, at and g.
type randomSchema struct {
	*rand.Rand
	name         string
	tables       []randomTable
	ownStopwords bool // of the table docs
}

type randomTable struct {
	name    string // quoted
	members []string
	refused string // by its CHECK constraint
}

// ids is the number of values of a key. It is small, so that statements meet.
const ids = 12

func newSchema(r *rand.Rand, number int) *randomSchema {
	c := &randomSchema{Rand: r}
	c.name = fmt.Sprint("c", number, c.letter())
	for i := range 2 + r.IntN(4) {
		c.tables = append(c.tables, randomTable{
			name:    lexer.QuoteName(fmt.Sprint(c.letter(), c.letter(), i)),
			members: []string{c.text("a"), c.text("b"), c.text("c")}, refused: c.text(""),
		})
	}
	return c
}

func (c *randomSchema) oneOf(texts ...string) string { return texts[c.IntN(len(texts))] }

func (c *randomSchema) table() randomTable { return c.tables[c.IntN(len(c.tables))] }

// letter returns a part of a name. Servers allow no character beyond U+FFFF there.
func (c *randomSchema) letter() string {
	return c.oneOf("a", "Z", "m", "_", "é", "Ж", "注", "-", "ß", "$")
}

// text returns a literal with characters from all of Unicode.
func (c *randomSchema) text(prefix string) string {
	text := []rune(prefix)
	for range 1 + c.IntN(3) {
		special := []rune(`?'"\%,é😀👍`)
		text = append(text, []rune{
			special[c.IntN(len(special))], 1 + c.Int32N(0x7ff), 0x800 + c.Int32N(0xd000), 0xe000 + c.Int32N(0x2000),
			0x10000 + c.Int32N(unicode.MaxRune-0xffff),
		}[c.IntN(5)])
	}
	return instance.Literal(string(text) + ".")
}

func (c *randomSchema) use() string { return "USE " + lexer.QuoteName(c.name) }

// create returns the statements that create the database. A parent can be any table, also the child itself.
func (c *randomSchema) create() []string {
	all := []string{
		"CREATE DATABASE " + lexer.QuoteName(c.name) + " CHARSET utf8mb4 COLLATE utf8mb4_bin", c.use(),
		"SET foreign_key_checks = 0", "CREATE TABLE audit (what VARCHAR(60))",
	}
	for i, t := range c.tables {
		generated := c.oneOf("DATE(at)", "HOUR(at)", "CONCAT(s, "+c.text("")+")", "f * 2e0", "CONCAT(e, at)")
		parts := []string{
			"id INT PRIMARY KEY, p0 INT, p1 INT",
			"s VARCHAR(20) " + c.oneOf("", "NOT NULL ") + "DEFAULT " +
				c.oneOf(c.text(""), "(CONCAT("+c.text("")+", 1))"),
			"e ENUM(" + strings.Join(t.members, ", ") + ") DEFAULT " + c.oneOf(t.members...),
			fmt.Sprint("f FLOAT ", c.oneOf("", "NOT NULL "), "DEFAULT ", float32(c.NormFloat64()*1e6)),
			"at TIMESTAMP NULL", "g VARCHAR(50) AS (" + generated + ") " + c.oneOf("VIRTUAL", "STORED"),
			c.oneOf("KEY", "KEY", "UNIQUE") + " (g)",
			c.oneOf("", fmt.Sprint("CONSTRAINT ok", i, " ")) + "CHECK (s <> " + t.refused +
				c.oneOf("", " AND HOUR(at) <> 20") + ")",
		}
		for k := range c.IntN(3) {
			actions := []string{"CASCADE", "CASCADE", "SET NULL", "RESTRICT"}
			parts = append(parts, fmt.Sprintf("%sFOREIGN KEY (p%d) REFERENCES %s (id) ON DELETE %s ON UPDATE %s",
				c.oneOf("", fmt.Sprintf("CONSTRAINT k%d%d ", i, k)), k, c.table().name, c.oneOf(actions...),
				c.oneOf(actions...)))
		}
		all = append(all, "CREATE TABLE "+t.name+" ("+strings.Join(parts, ", ")+")")
		for k := range c.IntN(3) {
			logs := " FOR EACH ROW INSERT INTO audit VALUES (CONCAT(OLD.id, " + c.text("") + "))"
			all = append(all, fmt.Sprintf("CREATE TRIGGER t%d%d ", i, k)+c.oneOf(
				"BEFORE INSERT ON "+t.name+" FOR EACH ROW SET NEW.f = NEW.f / 2 + LENGTH("+c.text("")+")",
				"AFTER DELETE ON "+t.name+logs, "AFTER UPDATE ON "+t.name+logs))
		}
	}
	all = append(all, c.createOld()...)
	return append(all, "CREATE VIEW v AS SELECT id, CONCAT(e, "+c.text("")+") AS e FROM "+c.table().name,
		"SET foreign_key_checks = 1")
}

func (c *randomSchema) key() string { return fmt.Sprint(c.IntN(ids)) }

func (c *randomSchema) time() string {
	return fmt.Sprintf("'2026-03-%02d %02d:30:00'", 1+c.IntN(ids), c.IntN(24))
}

func (c *randomSchema) insert() string {
	t := c.table()
	return fmt.Sprintf("INSERT INTO %s (id, p0, p1, s, e, at) VALUES (%s, %s, %s, %s, %s, %s)", t.name, c.key(),
		c.oneOf("NULL", c.key()), c.oneOf("NULL", c.key()),
		c.oneOf("DEFAULT", "DEFAULT", c.text(""), c.text(""), t.refused),
		c.oneOf("DEFAULT", c.oneOf(t.members...)), c.time())
}

// fill returns statements that add rows, and link them. Many of them fail.
func (c *randomSchema) fill() (all []string) {
	for range 10 * len(c.tables) {
		all = append(all, c.insert(), c.link())
	}
	return all
}

func (c *randomSchema) link() string {
	return fmt.Sprintf("UPDATE %s SET p%d = %s WHERE id = %s", c.table().name, c.IntN(2), c.key(), c.key())
}

// work returns statements of an application, and then those of dump.
func (c *randomSchema) work() (all []string) {
	for range 12 * len(c.tables) {
		t, where := c.table().name, " WHERE id = "+c.key()
		all = append(all, c.oneOf(c.insert(), c.insert(), c.link(), "DELETE FROM "+t+where,
			"UPDATE "+t+" SET id = "+c.key()+where, "UPDATE "+t+" SET at = "+c.time()+", s = "+c.text("")+where))
	}
	all = append(all, "INSERT INTO forms (n, day) VALUES (9, NULL)")
	return slices.Concat(c.dump(), all, c.dump())
}

// dump returns queries for all rows, and for the entries of each index of a generated column.
func (c *randomSchema) dump() []string {
	all := []string{"SELECT HEX(what) FROM audit ORDER BY 1", "SELECT id, HEX(e) FROM v ORDER BY id"}
	all = append(all, "SELECT n, at, day, r, HEX(s) FROM forms", "SELECT * FROM docs ORDER BY n")
	for _, t := range c.tables {
		all = append(all, "SELECT id, p0, p1, HEX(s), HEX(e), f * 1e0, at, HEX(g) FROM "+t.name+" ORDER BY id",
			"SELECT id, HEX(g) FROM "+t.name+" FORCE INDEX (g) WHERE g >= '' ORDER BY g, id")
	}
	return all
}

func (c *randomSchema) check() string {
	sql := "CHECK TABLE audit"
	for _, t := range c.tables {
		sql += ", " + t.name
	}
	return sql + " EXTENDED"
}

// lose returns statements that drop the database or some tables, and the values of --table that restore them.
// Single tables come back in any order, so their parents and children may exist or not.
func (c *randomSchema) lose() (statements, requests []string) {
	database := lexer.QuoteName(c.name)
	kind := c.IntN(3)
	if kind == 0 {
		return []string{"DROP DATABASE " + database}, []string{database + ".*"}
	}
	statements = []string{"SET foreign_key_checks = 0"}
	for _, i := range c.Perm(len(c.tables))[:1+c.IntN(len(c.tables))] {
		statements = append(statements, "DROP TABLE "+c.tables[i].name)
		requests = append(requests, database+"."+c.tables[i].name)
	}
	for _, name := range oldTables[c.IntN(2):] {
		statements, requests = append(statements, "DROP TABLE "+name), append(requests, database+"."+name)
	}
	if kind == 1 {
		requests = []string{database + ".*"}
	}
	return append(statements, "SET foreign_key_checks = 1"), requests
}
