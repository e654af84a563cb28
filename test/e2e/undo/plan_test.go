package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/test/kit/columntest"
	"kingbus/test/kit/mysqltest"
)

// The zone of a row says who may change it. So other writes have the same effect with and without the mistake.
const (
	victims    = 0 // the mistake changes only these rows
	bystanders = 1 // other writes change only these rows, once the mistake has begun
)

// The numbers of rows. A new row has the key and the unique value of its number.
const (
	firstBystander = 20  // the victims begin with 0
	firstMistaken  = 100 // rows that the mistake inserts, and keys that it assigns
	firstUnrelated = 700 // rows that other writes insert
	conflicting    = 999 // the row that a conflicting write inserts
)

// The ways to tell the command what to undo.
const (
	byGTID      = "by GTID"
	byPosition  = "by position"
	byStatement = "by --statement"
	byKind      = "by --kind"
	byValue     = "by --where"
	byTime      = "by --since and --until"
)

// When a write conflicts with the undo.
const (
	noConflict    = "no conflict"
	beforeCommand = "conflict before the command"
	beforeScript  = "conflict between the command and the script"
	skipChanged   = "conflict left out with --skip-changed"
)

// The rules of foreign keys.
const (
	restrict = "RESTRICT"
	cascade  = "CASCADE"
	setNull  = "SET NULL"
)

// plan makes the SQL of one random case. It does not ask a server.
type plan struct {
	g     *columntest.Generator
	maria bool
	// logsCascades is true if the server logs the rows that foreign keys change.
	logsCascades bool
	// kinds has the properties of the case, for the counts at the end.
	kinds map[string]bool

	prefix, schema string // of the schema's name; the quoted name
	tables         []*table
	audit          *table // nil without triggers
	rule           string // of the foreign key; "" if there is none
	victimRows     int    // in each table

	selection, conflict string
	hostile, plain      bool
	whole               bool // the mistake has no WHERE, so there are no bystanders until it is over

	mistaken, unrelated int // the last numbers that were used
}

func pick[T any](p *plan, options ...T) T { return columntest.Pick(p.g, options...) }

func (p *plan) oneIn(n int) bool { return p.g.IntN(n) == 0 }

// has notes a property of the case. It returns true, for use in conditions.
func (p *plan) has(kind string) bool {
	p.kinds[kind] = true
	return true
}

func newPlan(g *columntest.Generator, server *mysqltest.Server, number int) *plan {
	p := &plan{
		g: g, maria: server.Flavour.MariaDB(), kinds: map[string]bool{}, prefix: fmt.Sprintf("case%06d", number),
		mistaken: firstMistaken, unrelated: firstUnrelated,
	}
	p.logsCascades = !p.maria && server.AtLeast(9, 6)
	p.selection = pick(p, byGTID, byGTID, byGTID, byPosition, byPosition, byStatement, byKind, byValue, byTime)
	if p.maria && p.selection == byTime { // its times are whole seconds
		p.selection = byStatement
	}
	p.conflict = pick(p, noConflict, noConflict, noConflict, noConflict, noConflict, beforeCommand, beforeScript,
		beforeScript, skipChanged)
	if p.conflict != noConflict && p.conflict != beforeScript && p.byRows() { // it would select the conflict, too
		p.selection = byGTID
	}
	p.has(p.selection)
	p.hostile = p.oneIn(3) && p.has("hostile names")
	p.plain = p.oneIn(3) && p.has("--plain-sql")
	p.whole = p.oneIn(5) && p.has("no WHERE")
	p.schema, p.victimRows = p.name(p.prefix), 3+g.IntN(4)
	return p
}

// byRows reports whether the command selects by a property of rows, which other writes must not have.
func (p *plan) byRows() bool { return p.selection == byKind || p.selection == byValue }

// createTables returns the statements that create the schema.
func (p *plan) createTables() []string {
	independent := p.conflict == skipChanged // no row depends on another
	if !independent && p.oneIn(3) {
		p.rule = pick(p, restrict, cascade, setNull)
		if p.byRows() {
			p.rule = restrict
		}
		p.has("foreign key with " + p.rule)
		for range 2 {
			p.tables = append(p.tables, p.newTable(true))
		}
		p.addForeignKey(p.tables[1], p.tables[0])
	} else {
		for range pick(p, 1, 1, 2) {
			p.tables = append(p.tables, p.newTable(false))
		}
	}
	out := []string{"CREATE DATABASE " + p.schema}
	for _, t := range p.tables {
		out = append(out, t.create())
	}
	if !independent && !p.plain && !p.byRows() && p.oneIn(4) && p.has("triggers") {
		out = append(out, p.auditTriggers(pick(p, p.tables...))...)
	}
	return out
}

// row returns the names and the values of a new row.
func (p *plan) row(t *table, n, zone int) (names, values string) {
	columns := []string{t.key, "n", "z"}
	list := []string{t.keyType.value(n), fmt.Sprint(n), fmt.Sprint(zone)}
	for _, c := range t.random() {
		columns, list = append(columns, c.name), append(list, c.value())
	}
	if t.unique {
		columns, list = append(columns, "u"), append(list, pick(p, fmt.Sprint(n), fmt.Sprint(n), "NULL"))
	}
	if t.parent != nil {
		parent := firstBystander + p.g.IntN(2)
		if zone == victims {
			parent = pick(p, p.g.IntN(2), t.parent.lastInserted) // the other victims have no children
		}
		value := pick(p, t.parent.keyType.value(parent), t.parent.keyType.value(parent), "NULL")
		columns, list = append(columns, "p"), append(list, value)
	}
	return strings.Join(columns, ", "), strings.Join(list, ", ")
}

func (p *plan) insert(t *table, zone int, numbers ...int) string {
	var names string
	var rows []string
	for _, n := range numbers {
		var values string
		names, values = p.row(t, n, zone)
		rows = append(rows, "("+values+", 'text')")
		if t.keyless && p.oneIn(2) && p.has("duplicate rows") {
			rows = append(rows, "("+values+pick(p, ", 'text')", ", 'text')", ", 'TEXT')", ", 'téxt')"))
		}
	}
	return fmt.Sprintf("INSERT INTO %s (%s, s) VALUES %s", t.name, names, strings.Join(rows, ", "))
}

// fill returns the statements that insert the first rows, and that change some of the victims.
func (p *plan) fill() (out []string) {
	for _, t := range p.tables {
		out = append(out, p.insert(t, victims, []int{0, 1, 2, 3, 4, 5}[:p.victimRows]...))
		if !p.whole {
			out = append(out, p.insert(t, bystanders, firstBystander, firstBystander+1, firstBystander+2))
		}
		if !p.byRows() && p.oneIn(2) {
			out = append(out, fmt.Sprintf("UPDATE %s SET %s WHERE n %% 2 = 0", t.name, p.assignments(t)))
		}
	}
	return out
}

// assignments returns a list for SET that changes each row.
func (p *plan) assignments(t *table) string {
	list := []string{"v = v + 1"}
	for _, c := range t.random() {
		if p.oneIn(2) {
			list = append(list, c.name+" = "+c.value())
		}
	}
	return strings.Join(list, ", ")
}

// unrelatedWrites returns statements that change only bystanders.
func (p *plan) unrelatedWrites() (out []string) {
	for range p.g.IntN(3) {
		t := pick(p, p.tables...)
		p.unrelated++
		choices := []string{
			p.insert(t, bystanders, p.unrelated),
			fmt.Sprintf("UPDATE %s SET %s WHERE z = %d", t.name, p.assignments(t), bystanders),
		}
		if p.selection != byKind {
			choices = append(choices, fmt.Sprintf("DELETE FROM %s WHERE z = %d AND n %% 3 = %d", t.name, bystanders,
				p.g.IntN(3)))
		}
		out = append(out, pick(p, choices...))
	}
	return out
}

// allTables returns the random tables and the audit table.
func (p *plan) allTables() []*table {
	if p.audit == nil {
		return p.tables
	}
	return append(slices.Clone(p.tables), p.audit)
}

// logSettings returns a statement that chooses how the source logs the mistake.
func (p *plan) logSettings() string {
	metadata := pick(p, "FULL", "MINIMAL")
	if p.maria && p.oneIn(3) {
		metadata = "NO_LOG"
	}
	p.has("binlog_row_metadata=" + metadata)
	statements := p.selection == byStatement || p.oneIn(2)
	compressed := p.oneIn(4) && p.has("compressed binlog")
	if p.maria {
		return fmt.Sprintf("SET GLOBAL binlog_row_metadata = %s, GLOBAL log_bin_compress = %t, "+
			"SESSION binlog_annotate_row_events = %t", metadata, compressed, statements)
	}
	return fmt.Sprintf("SET GLOBAL binlog_row_metadata = %s, SESSION binlog_transaction_compression = %t, "+
		"SESSION binlog_rows_query_log_events = %t, SESSION binlog_row_value_options = '%s'",
		metadata, compressed, statements, pick(p, "", "PARTIAL_JSON", "PARTIAL_JSON"))
}

// client returns a random way to run the script, in a session with random settings.
func (p *plan) client() client {
	modes := []string{
		"", "ANSI", "TRADITIONAL", "NO_BACKSLASH_ESCAPES", "ANSI_QUOTES,PAD_CHAR_TO_FULL_LENGTH,HIGH_NOT_PRECEDENCE",
	}
	if p.maria {
		modes = append(modes, "ORACLE", "EMPTY_STRING_IS_NULL,SIMULTANEOUS_ASSIGNMENT")
	}
	c := client{via: pick(p, viaStdin, viaStdin, viaForce, viaSource, viaForcedSource), plain: p.plain}
	c.options = []string{
		fmt.Sprintf("--init-command=SET time_zone = '%s', sql_mode = '%s', autocommit = %d",
			pick(p, "+00:00", "-09:30", "+13:00"), pick(p, modes...), pick(p, 0, 1, 1)),
		"--default-character-set=" + pick(p, "utf8mb4", "utf8mb4", "latin1", "gbk", "sjis"),
	}
	if p.oneIn(6) {
		option := pick(p, "--binary-mode", "--safe-updates", "--comments")
		if option != "--binary-mode" || c.via == viaStdin || c.via == viaForce { // that mode has no source command
			c.options = append(c.options, option)
		}
	}
	p.has(c.via)
	return c
}
