package table

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
)

// SHOW CREATE TABLE prints a question mark for a character beyond U+FFFF, and six digits of a FLOAT. This file gets
// the true values from the restored server, which belongs to this process.

// showCreate returns the definition of a table. Expressions keep their characters only without a conversion.
func (s *session) showCreate(n lexer.TableName) string {
	s.exec("SET SESSION character_set_results = NULL")
	create := s.row("SHOW CREATE TABLE " + n.Quoted())["Create Table"]
	s.exec("SET SESSION character_set_results = utf8mb4")
	return create
}

// literal is a value in the definition of a column.
type literal struct {
	start, end int
	text       string
}

// lossy reports whether a server may have replaced characters of the value.
func (l literal) lossy() bool { return strings.Contains(l.text, "?") || !utf8.ValidString(l.text) }

// literalsOf returns the members of an ENUM or a SET, and the default if that is a string or a number.
func literalsOf(column string) (members []literal, preset *literal) {
	c := lexer.Cursor{Tokens: lexer.Dialect{}.Tokens(column, len(column))}
	c.Next()
	more := func() bool { return c.Tok().Kind != lexer.EOF && c.Tok().Kind != lexer.Bad }
	if c.Accept("ENUM", "SET") {
		for more() && c.AcceptOp("(", ",") {
			t := c.Next()
			members = append(members, literal{t.Start, t.End, t.Text})
		}
	}
	for more() && !c.Accept("DEFAULT") {
		c.Next()
	}
	start := c.Tok().Start
	c.AcceptOp("-")
	if t := c.Tok(); t.Kind == lexer.String || t.Kind == lexer.Int || t.Kind == lexer.Float {
		preset = &literal{start, t.End, t.Text}
	}
	return members, preset
}

// exactColumn returns the definition of a column with its true members and its true default.
func (p *Plan) exactColumn(old, now *session, t *Table, c schema.Column, text string) string {
	members, preset := literalsOf(text)
	s, exact := *old, text
	replace := func(l literal, value string) { exact = exact[:l.start] + value + exact[l.end:] }
	isString := slices.Contains([]string{"char", "varchar", "binary", "varbinary", "enum", "set"}, c.DataType)
	switch {
	case preset == nil || c.Default != schema.DefaultPlain && c.Default != schema.DefaultZero:
	case c.DataType == "float" && !strings.Contains(c.Type, "("):
		value := s.floatDefault(t.from, c)
		if s.err == nil {
			replace(*preset, value)
			t.keepDefaults = append(t.keepDefaults, "ALTER COLUMN "+lexer.QuoteName(c.Name)+" SET DEFAULT "+value)
		}
	case c.DataType == "timestamp":
		replace(*preset, p.localTime(now, t, preset.text))
	case isString && preset.lossy():
		for _, value := range s.probe(t.from, c, []string{"(DEFAULT)"}) {
			replace(*preset, value)
		}
	}
	if slices.ContainsFunc(members, literal.lossy) {
		numbers := make([]string, len(members))
		for i := range members {
			n := uint64(i + 1)
			if c.DataType == "set" {
				n = 1 << i
			}
			numbers[i] = fmt.Sprintf("(%d)", n)
		}
		for i, value := range slices.Backward(s.probe(t.from, c, numbers)) {
			replace(members[i], value)
		}
	}
	if !wire.Alive(s.err) {
		old.err = s.err
	} else {
		p.doubt("definition", "the column %s of %s may have another default or other members, because their exact "+
			"values cannot be read: %v", c.Name, t.to, s.err)
	}
	return exact
}

// run is exec for the restored server, which may be read-only.
func (s *session) run(sql string) {
	if s.err == nil {
		_, err := s.c.Exec(s.ctx, sql)
		s.fail(sql, err)
	}
}

// probe inserts rows into an empty copy of a column, and returns the stored values as SQL. They must ascend.
func (s *session) probe(n lexer.TableName, c schema.Column, rows []string) (values []string) {
	copied := lexer.TableName{Schema: n.Schema, Table: temporaryPrefix + "probe"}.Quoted()
	s.run("DROP TEMPORARY TABLE IF EXISTS " + copied)
	s.run("CREATE TEMPORARY TABLE " + copied + " AS SELECT " + lexer.QuoteName(c.Name) + " AS v FROM " + n.Quoted() +
		" LIMIT 0")
	s.run("INSERT INTO " + copied + " (v) VALUES " + strings.Join(rows, ", "))
	binary, read := c.Charset == "" || c.Charset == "binary", "HEX(CONVERT(v USING utf8mb4))"
	if binary {
		read = "HEX(CONVERT(v USING binary))"
	}
	found := s.rows("SELECT " + read + " AS h FROM " + copied + " ORDER BY v")
	for _, row := range found[:min(len(found), len(rows))] {
		value := "x'" + row["h"] + "'"
		if text, err := hex.DecodeString(row["h"]); err == nil && !binary {
			value = instance.Literal(string(text))
		}
		values = append(values, value)
	}
	return values
}

// floatDefault returns all digits of a default. A copy of the column would round it, and SELECT needs a row. So an
// INSERT computes the value, and then fails before it stores anything.
func (s *session) floatDefault(n lexer.TableName, c schema.Column) string {
	const outOfRange = 1690
	s.run(fmt.Sprintf("INSERT INTO %s (%s) VALUES (EXP(1000 + 0 * (@kingbus_default := DEFAULT(%[2]s) * 1e0)))",
		n.Quoted(), lexer.QuoteName(c.Name)))
	if wire.IsCode(s.err, outOfRange) {
		s.err = nil
	}
	return s.row("SELECT @kingbus_default AS v")["v"]
}

// alter returns a statement that changes the temporary table. ALTER TABLE rounds the default of each FLOAT that it
// does not name.
func (t *Table) alter(clauses ...string) string {
	return "ALTER TABLE " + t.temporary.Quoted() + " " + strings.Join(slices.Concat(t.keepDefaults, clauses), ", ")
}

// describe returns a line for each column and each part of an index, as a server has understood them.
func (s *session) describe(n lexer.TableName, otherDefaults []string) (lines []string) {
	add := func(view, kind, name string, fields ...string) {
		for _, row := range s.aboutTable(view, n) {
			// MySQL shows a TIMESTAMP in the zone of the session that has set it.
			if row["DATA_TYPE"] == "timestamp" || slices.Contains(otherDefaults, row["COLUMN_NAME"]) {
				row["COLUMN_DEFAULT"] = ""
			}
			line := "the " + kind + " " + row[name] + "\x00"
			for _, field := range fields {
				line += row[field] + "\x00"
			}
			lines = append(lines, line)
		}
	}
	add("COLUMNS", "column", "COLUMN_NAME", "ORDINAL_POSITION", "COLUMN_TYPE", "IS_NULLABLE", "COLUMN_DEFAULT",
		"COLLATION_NAME", "EXTRA", "GENERATION_EXPRESSION")
	add("STATISTICS", "index", "INDEX_NAME", "SEQ_IN_INDEX", "COLUMN_NAME", "EXPRESSION", "NON_UNIQUE", "SUB_PART")
	return lines
}

// compareDefinition finds what the source has understood in another way than the restored server.
func (p *Plan) compareDefinition(old, now *session, t *Table) {
	had, has := old.describe(t.from, t.otherDefaults), now.describe(p.current(t.to), t.otherDefaults)
	var differ []string
	for _, line := range slices.Concat(had, has) {
		name, _, _ := strings.Cut(line, "\x00")
		if slices.Contains(had, line) != slices.Contains(has, line) && !slices.Contains(differ, name) {
			differ = append(differ, name)
		}
	}
	if len(differ) > 0 && old.err == nil && now.err == nil {
		p.doubt("definition", "%s differs from the original in %s: see SHOW CREATE TABLE", t.to,
			input.Some(differ, 5))
	}
}
