package scan

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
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

// Name is the name of a table. If Table is "", it means all tables of the schema.
type Name struct{ Schema, Table string }

// Effect is what a statement changes.
type Effect struct {
	Kind Kind
	// Tables has the tables that the statement names as its targets. For a join, it has all that take
	// part. Triggers, views and stored functions can make a statement change rows of further tables.
	Tables []Name
	// Removes means that the statement can remove rows although it is no DELETE: TRUNCATE, and the
	// DDL that drops or replaces tables or partitions.
	Removes bool
	// Unknown means that the statement was not understood, and may change any table.
	Unknown bool
}

// Touches reports whether the statement may change a table. It ignores the case of names, as servers
// with lower_case_table_names do.
func (e Effect) Touches(schema, table string) bool {
	return e.Unknown || slices.ContainsFunc(e.Tables, func(n Name) bool {
		return strings.EqualFold(n.Schema, schema) && (n.Table == "" || strings.EqualFold(n.Table, table))
	})
}

// headTokens is how many tokens are enough for statements that name their table at the beginning.
const headTokens = 64

// Effect returns what the statement changes.
func (s *Statement) Effect() Effect {
	p := s.parse(headTokens)
	if p.Unknown && len(p.Tokens) > headTokens {
		p = s.parse(lexer.MaxTokens)
	}
	return p.Effect
}

// parser finds the targets of a statement that a server has accepted. So it need not check the syntax.
type parser struct {
	lexer.Cursor
	Effect
	schema string
	whole  bool // Tokens has the whole statement
}

func (s *Statement) parse(limit int) *parser {
	text := strings.ReplaceAll(s.Text, "/*M!", "/*!") // a server disables the comments that it has not executed
	tokens := s.dialect.Tokens(text, limit)
	p := &parser{schema: s.Schema, whole: !s.Cut && tokens[len(tokens)-1].Kind == lexer.EOF}
	p.Cursor = lexer.Cursor{Text: text, Tokens: append(tokens, lexer.Token{})}
	if !p.whole { // the last token may be incomplete
		p.Tokens[max(0, len(tokens)-2)] = lexer.Token{}
	}
	p.statement()
	return p
}

func (p *parser) more() bool { return p.Tok().Kind != lexer.EOF }

// skipTo goes behind the next of some keywords, and returns it. It returns "" if there is none.
func (p *parser) skipTo(words ...string) string {
	for p.more() {
		found := p.IsWord(0, words...)
		if t := p.Next(); found {
			return strings.ToUpper(t.Text)
		}
	}
	p.Unknown = true
	return ""
}

func (p *parser) statement() {
	if p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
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
		p.Kind, p.Removes = Truncate, true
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

// name reads one part of a name.
func (p *parser) name() string {
	t := p.Next()
	if t.Kind != lexer.Word && t.Kind != lexer.Quoted {
		p.Unknown = true
	}
	return t.Text
}

// table reads the name of a target.
func (p *parser) table() {
	p.Accept("IF EXISTS", "IF NOT EXISTS")
	n := Name{p.schema, p.name()}
	if p.AcceptOp(".") {
		n = Name{n.Table, p.name()}
	}
	p.Unknown = p.Unknown || !p.more() && !p.whole
	if n.Table != "" {
		p.Tables = append(p.Tables, n)
	}
}

// joined reads table references, up to one of some keywords outside of parentheses.
func (p *parser) joined(end ...string) {
	for p.IsWord(0, "LOW_PRIORITY", "IGNORE") {
		p.Next()
	}
	for depth, expected := 0, true; p.more(); {
		switch {
		case p.AcceptOp("("):
			depth++
		case p.AcceptOp(")"):
			depth--
		case depth == 0 && p.IsWord(0, end...):
			return
		case p.Accept("SELECT"):
			expected = false
		case expected:
			p.table()
			expected = false
		case p.Accept("JOIN", "STRAIGHT_JOIN", "FROM"), p.AcceptOp(","):
			expected = true
		default:
			expected = p.IsWord(0, "USING") && !p.IsOp(1, "(")
			p.Next()
		}
	}
	p.Unknown = p.Unknown || !p.whole
}

// definition reads CREATE, ALTER, DROP or RENAME after the verb.
func (p *parser) definition(verb string) {
	p.Kind = DDL
	replaces := p.Accept("OR REPLACE")
	switch p.skipTo("TABLE", "TABLES", "SEQUENCE", "VIEW", "INDEX", "DATABASE", "SCHEMA", "USER", "ROLE", "TEMPORARY",
		"TRIGGER", "PROCEDURE", "FUNCTION", "EVENT", "PACKAGE", "LIBRARY", "SERVER", "TABLESPACE", "LOGFILE",
		"INSTANCE", "RESOURCE", "REFERENCE") {
	case "TABLE", "TABLES", "SEQUENCE", "VIEW":
		p.Removes = verb == "DROP" || replaces
		p.table()
		if verb != "CREATE" {
			p.furtherTables(verb)
		}
	case "INDEX":
		p.skipTo("ON")
		p.table()
	case "DATABASE", "SCHEMA":
		if verb == "DROP" || replaces {
			p.Removes = true
			p.Accept("IF EXISTS")
			p.Tables = append(p.Tables, Name{Schema: p.name()})
		}
	case "USER", "ROLE":
		p.Kind = Other
	}
}

// furtherTables reads the targets of ALTER, DROP or RENAME after the first one.
func (p *parser) furtherTables(verb string) {
	for p.more() {
		switch {
		case verb != "ALTER" && (p.AcceptOp(",") || p.Accept("TO")):
			p.table()
		case p.Accept("DROP PARTITION", "TRUNCATE PARTITION", "EXCHANGE PARTITION"):
			p.Removes = true
		case verb == "ALTER" && p.Accept("RENAME COLUMN", "RENAME INDEX", "RENAME KEY"):
		case verb == "ALTER" && p.Accept("RENAME TO", "RENAME AS", "RENAME", "TABLE"): // TABLE: for a partition
			p.AcceptOp("=")
			p.table()
		default:
			p.Next()
		}
	}
	p.Unknown = p.Unknown || !p.whole
}
