package scan

import (
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/version"
)

// Kind is a kind of change.
type Kind string

// The kinds. A Statement has one of the first three only in statement format.
const (
	Insert   Kind = "insert" // also REPLACE and LOAD DATA
	Update   Kind = "update"
	Delete   Kind = "delete"
	Truncate Kind = "truncate"
	DDL      Kind = "ddl"   // CREATE, ALTER, DROP and RENAME, except for accounts
	Other    Kind = "other" // changes neither rows nor definitions: GRANT, FLUSH, ANALYZE and more
)

// ChangesRows reports whether the kind is Insert, Update or Delete.
func (k Kind) ChangesRows() bool { return k == Insert || k == Update || k == Delete }

// Object is the kind of object that DDL defines.
type Object string

// The kinds of objects.
const (
	TableObject    Object = "table" // also an index or a sequence
	DatabaseObject Object = "database"
	OtherObject    Object = "other" // a view, a temporary table, a stored program, an account, a server and more
)

// Move means that a table gets the rows that another one had before the statement.
type Move struct{ From, To lexer.TableName }

// Effect is what a statement changes.
type Effect struct {
	Kind Kind
	// Object is "" unless the statement is CREATE, ALTER, DROP or RENAME of a known kind of object.
	Object Object
	// Database is the name of a DatabaseObject.
	Database string
	// Moves has the renamed tables, and those that exchange or convert a partition.
	Moves []Move
	// Renames means that the Moves are whole tables, and not partitions. OnlyRenames means that the statement does
	// nothing else.
	Renames, OnlyRenames bool
	// Tables has the tables that the statement names as its targets. For a join, it has all that take
	// part. Triggers, views and stored functions can make a statement change rows of further tables.
	Tables []lexer.TableName
	// Removes means that the statement can remove rows although it is no DELETE: TRUNCATE, and the
	// DDL that drops or replaces tables or partitions.
	Removes bool
	// Drops means that it removes all rows of its Tables: TRUNCATE, DROP, and CREATE OR REPLACE.
	Drops bool
	// DropsConstraint means that ALTER TABLE drops what may be a foreign key. AddsCheck means that it adds a CHECK.
	DropsConstraint, AddsCheck bool
	// Triggered is the table of CREATE TRIGGER, without its schema. It is not among Tables.
	Triggered string
	// Unknown means that the statement was not understood, and may change any table.
	Unknown bool
	// Alter is nil unless the statement is DDL that is known to keep the columns of its tables.
	Alter *Alter

	ifMissing bool // CREATE TABLE IF NOT EXISTS, which many applications run at each start
}

// Touches reports whether the statement may change a table that exists. It ignores the case of names,
// as servers with lower_case_table_names do.
func (e Effect) Touches(schema, table string) bool {
	return e.Unknown || !e.ifMissing && slices.ContainsFunc(e.Tables, func(n lexer.TableName) bool {
		return strings.EqualFold(n.Schema, schema) && (n.Table == "" || strings.EqualFold(n.Table, table))
	})
}

// headTokens is how many tokens are enough for statements that name their table at the beginning.
const headTokens = 64

// Effect returns what the statement changes.
func (s *Statement) Effect() Effect {
	p := s.parse(headTokens)
	if p.Unknown && !p.whole {
		p = s.parse(lexer.MaxTokens)
	}
	if p.Unknown {
		p.Alter = nil
	}
	return p.Effect
}

// parser finds the targets of a statement that a server has accepted. So it need not check the syntax.
type parser struct {
	lexer.Cursor
	Effect
	schema string
	whole  bool   // Tokens has the whole statement
	what   string // the keyword for the object of DDL, or TEMPORARY
}

// parser returns a parser at the first of up to limit tokens.
func (s *Statement) parser(limit int) *parser {
	tokens := lex(s.Text, s.dialect, version.IsMariaDB(s.dialect.Server), limit)
	p := &parser{schema: s.Schema, whole: !s.Cut && tokens[len(tokens)-1].Kind == lexer.EOF}
	tokens = slices.DeleteFunc(qualify(s.Text, tokens), func(t lexer.Token) bool {
		return t.Kind == lexer.Bad || s.Cut && t.End == len(s.Text) // the last token may be incomplete
	})
	p.Cursor = lexer.Cursor{Text: s.Text, Tokens: append(tokens, lexer.Token{})}
	return p
}

func (s *Statement) parse(limit int) *parser {
	p := s.parser(limit)
	p.statement()
	if !p.whole && p.Look(1).Kind == lexer.EOF { // the tokens that are missing may have mattered
		p.Unknown = true
	}
	return p
}

func (p *parser) more() bool { return p.Tok().Kind != lexer.EOF }

// skipTo goes behind the next of some keywords, and returns it. It returns "" if there is none.
func (p *parser) skipTo(words ...string) string {
	for p.more() {
		found := p.IsWord(0, words...)
		t := p.Next()
		if found {
			return strings.ToUpper(t.Text)
		}
	}
	p.Unknown = true
	return ""
}

func (p *parser) statement() {
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	if p.Accept("ANALYZE FORMAT") { // MariaDB's ANALYZE executes the statement after it
		p.AcceptOp("=")
		p.Next()
	}
	if p.IsWord(1, "INSERT", "REPLACE", "UPDATE", "DELETE", "SELECT", "WITH") {
		p.Accept("ANALYZE")
	}
	switch {
	case p.Accept("INSERT", "REPLACE"):
		for p.IsWord(0, "LOW_PRIORITY", "DELAYED", "HIGH_PRIORITY", "IGNORE", "INTO") {
			p.Next()
		}
		p.Kind = Insert
		p.table()
	case p.Accept("LOAD"):
		p.Kind = Insert
		p.skipTo("TABLE")
		p.table()
	case p.Accept("UPDATE"):
		p.Kind = Update
		p.joined("SET")
	case p.Accept("DELETE"):
		p.Kind = Delete
		p.skipTo("FROM")
		p.joined("WHERE", "ORDER", "LIMIT", "RETURNING")
	case p.Accept("TRUNCATE"):
		p.Kind, p.Removes, p.Drops = Truncate, true, true
		p.Accept("TABLE")
		p.table()
	case p.IsWord(0, "CREATE", "ALTER", "DROP", "RENAME"):
		p.definition(strings.ToUpper(p.Next().Text))
	case p.Accept("GRANT", "REVOKE", "SET", "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR", "INSTALL", "UNINSTALL"),
		p.whole && !p.more(): // only a comment
		p.Kind = Other
	case p.Accept("WITH", "SELECT", "DO", "CALL"): // a server logs SELECT if a stored function changes rows
		p.Kind, p.Unknown = Update, true
	default:
		p.Kind, p.Unknown = DDL, true
	}
}

// name reads one part of a name. It returns "" for any other token, because that may be a value, and
// clients that may not read data see the names.
func (p *parser) name() string {
	t := p.Next()
	if !isName(t) || !utf8.ValidString(t.Text) { // the statement could not be converted
		p.Unknown = true
		return ""
	}
	return t.Text
}

// table reads the name of a target.
func (p *parser) table() lexer.TableName {
	p.Accept("IF EXISTS", "IF NOT EXISTS")
	n := lexer.TableName{Schema: p.schema, Table: p.name()}
	if p.AcceptOp(".") {
		n = lexer.TableName{Schema: n.Table, Table: p.name()}
	}
	if n.Table != "" {
		p.Tables = append(p.Tables, n)
	}
	return n
}

// joined reads table references, up to one of some keywords. It skips conditions in parentheses and
// subqueries, whose tables the statement cannot change.
func (p *parser) joined(end ...string) {
	for p.IsWord(0, "LOW_PRIORITY", "IGNORE") {
		p.Next()
	}
	for expected, joins := true, false; p.more() && !p.IsWord(0, end...); {
		switch {
		case p.IsOp(0, "(") && (!expected || p.IsWord(1, "SELECT", "WITH", "VALUES", "TABLE")):
			p.skipParentheses()
			expected = false
		case p.AcceptOp("("):
		case expected:
			p.table()
			expected = false
		case p.Accept("JOIN", "STRAIGHT_JOIN"):
			expected, joins = true, true
		case p.AcceptOp(","), !joins && p.Accept("USING"): // the USING of a join has columns
			expected = true
		default:
			p.Next()
		}
	}
}

// skipParentheses goes behind the parenthesis that closes the present one.
func (p *parser) skipParentheses() {
	p.Next()
	for depth := 1; depth > 0 && p.more(); p.Next() {
		switch {
		case p.IsOp(0, "("):
			depth++
		case p.IsOp(0, ")"):
			depth--
		}
	}
}

// definition reads CREATE, ALTER, DROP or RENAME after the verb.
func (p *parser) definition(verb string) {
	p.Kind = DDL
	replaces := p.Accept("OR REPLACE")
	p.Accept("ONLINE")
	ignores := p.Accept("IGNORE") // a new unique key then deletes the duplicates
	modifiers := p.At
	what := p.skipTo("TABLE", "TABLES", "SEQUENCE", "VIEW", "INDEX", "DATABASE", "SCHEMA", "USER", "ROLE", "TEMPORARY",
		"TRIGGER", "PROCEDURE", "FUNCTION", "EVENT", "PACKAGE", "LIBRARY", "SERVER", "TABLESPACE", "LOGFILE",
		"INSTANCE", "RESOURCE", "REFERENCE", "POLICY")
	p.what, p.Object = what, objectOf(what, p.At-1-modifiers)
	switch what {
	case "TABLE", "TABLES", "SEQUENCE", "VIEW":
		p.Drops = verb == "DROP" || replaces
		p.Removes = p.Drops || ignores
		p.ifMissing = verb == "CREATE" && !replaces && p.Accept("IF NOT EXISTS")
		first := p.table()
		if verb == "ALTER" && what == "TABLE" {
			p.Alter = alter(*p)
		}
		if verb != "CREATE" {
			const longestRename = 5 // RENAME TO schema . table
			only := verb == "RENAME" || p.IsWord(0, "RENAME") && p.Look(longestRename).Kind == lexer.EOF &&
				!slices.ContainsFunc(p.Tokens[p.At:], func(t lexer.Token) bool { return t.Text == "," })
			p.furtherTables(verb, first)
			p.OnlyRenames = only && p.Renames
		}
	case "INDEX":
		p.Alter = new(Alter)
		p.skipTo("ON")
		p.table()
	case "TRIGGER":
		if rest := *p; verb == "CREATE" && rest.skipTo("ON") != "" {
			p.Triggered = rest.table().Table
		}
	case "DATABASE", "SCHEMA":
		p.Accept("IF EXISTS", "IF NOT EXISTS")
		p.Database = p.schema
		if verb != "ALTER" || !p.IsWord(0, databaseOptions...) {
			p.Database = p.name()
		}
		if verb == "DROP" || replaces {
			p.Removes, p.Drops = true, true
			p.Tables = append(p.Tables, lexer.TableName{Schema: p.Database})
		}
	case "USER", "ROLE":
		p.Kind = Other
	}
}

// databaseOptions can follow ALTER DATABASE in place of a name.
var databaseOptions = []string{"DEFAULT", "CHARACTER", "CHAR", "CHARSET", "COLLATE", "ENCRYPTION", "READ", "COMMENT"}

// objectOf returns the kind of object for its keyword, which has a number of modifiers before it.
func objectOf(keyword string, modifiers int) Object {
	switch keyword {
	case "TABLE", "TABLES", "SEQUENCE", "INDEX":
		if modifiers <= 1 { // a later keyword is in the body of an unknown kind
			return TableObject
		}
	case "DATABASE", "SCHEMA":
		if modifiers == 0 {
			return DatabaseObject
		}
	case "":
	default:
		return OtherObject
	}
	return ""
}

// renamed records that a table gets another name. The statement may have renamed that table before.
func (p *parser) renamed(from, to lexer.TableName) {
	if i := slices.IndexFunc(p.Moves, func(m Move) bool { return m.To == from }); i >= 0 {
		p.Moves[i].To = to
		return
	}
	p.Moves = append(p.Moves, Move{from, to})
}

// furtherTables reads the targets of ALTER, DROP or RENAME after the first one.
func (p *parser) furtherTables(verb string, table lexer.TableName) {
	for p.more() {
		switch {
		case verb != "ALTER" && p.AcceptOp(","):
			table = p.table()
		case verb != "ALTER" && p.Accept("TO"):
			p.Renames = true
			p.renamed(table, p.table())
		case p.Accept("DROP PARTITION", "TRUNCATE PARTITION", "EXCHANGE PARTITION", "CONVERT PARTITION",
			"DISCARD TABLESPACE", "DISCARD PARTITION", "DROP SYSTEM VERSIONING"):
			p.Removes = true
		case p.Accept("DROP FOREIGN", "DROP CONSTRAINT"):
			p.DropsConstraint = true
		case p.IsOp(1, "(") && p.Accept("CHECK"):
			p.AddsCheck = true
		case verb == "ALTER" && p.Accept("RENAME COLUMN", "RENAME INDEX", "RENAME KEY"):
		case verb == "ALTER" && p.Accept("RENAME TO", "RENAME AS", "RENAME", "TO TABLE"): // the last: of a partition
			p.Renames = !p.IsWord(-1, "TABLE")
			p.AcceptOp("=")
			p.Moves = append(p.Moves, Move{table, p.table()})
		case verb == "ALTER" && p.Accept("CONVERT TABLE"):
			p.Moves = append(p.Moves, Move{p.table(), table})
		case verb == "ALTER" && p.Accept("TABLE"): // of EXCHANGE PARTITION
			other := p.table()
			p.Moves = append(p.Moves, Move{table, other}, Move{other, table})
		default:
			p.Next()
		}
	}
}
