package sql

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// Dialect returns the session's settings that affect the meaning of its statements.
func (s *Session) Dialect() lexer.Dialect {
	mode, _ := s.SystemVariable(ScopeSession, "sql_mode")
	charset, _ := s.SystemVariable(ScopeSession, "character_set_client")
	version, _ := s.SystemVariable(ScopeGlobal, "version")
	d := lexer.Dialect{Charset: charset.Text(), Database: s.env.Database(), Server: version.Text()}
	for name := range strings.SplitSeq(strings.ToUpper(mode.Text()), ",") {
		switch strings.TrimSpace(name) {
		case "ANSI_QUOTES", "ANSI", "DB2", "MAXDB", "MSSQL", "ORACLE", "POSTGRESQL": // all include ANSI_QUOTES
			d.ANSIQuotes = true
		case "NO_BACKSLASH_ESCAPES":
			d.NoBackslashEscapes = true
		}
	}
	return d
}

// Parse parses one statement, which may end with a semicolon and white space. The error is an
// *Error: 1064 for a syntax error, 1065 for an empty statement, and 1235 for a MySQL statement that
// kingbus does not support. In NO_BACKSLASH_ESCAPES mode, strings keep their backslashes.
//
// The result refers to text, so text must not change while the statement is in use.
func (s *Session) Parse(text string) (Statement, error) { return s.parser(text).parse() }

func (s *Session) parser(text string) *parser {
	return &parser{Cursor: lexer.Cursor{Text: text}, shows: s.shows, noEscapes: s.Dialect().NoBackslashEscapes}
}

func (p *parser) parse() (Statement, error) {
	p.Text = strings.TrimLeft(p.Text, " \t\n\r\v\f")
	p.Text = strings.TrimRight(p.Text, "; \t\n\r\v\f\x00")
	if p.Text == "" {
		return nil, Errorf(1065, "42000", "Query was empty")
	}
	p.Tokens = lexer.Dialect{NoBackslashEscapes: p.noEscapes}.Tokens(p.Text, MaxTokens)
	if len(p.Tokens) > MaxTokens {
		return nil, lexer.NotSupported("statements with so many words")
	}
	st := p.statement()
	p.End()
	if p.Err != nil {
		return nil, p.Err
	}
	return st, nil
}

// parser parses a statement that kingbus answers itself.
type parser struct {
	lexer.Cursor

	depth     int
	shows     []ShowWhat // see NewSession
	noEscapes bool       // see lexer.Dialect

	prepared bool    // ? is allowed, and stands for a value
	values   []Value // a value for each ?; NULL for further ones
	params   int     // number of ? so far
}

// name reads an identifier. It must be quoted, or not a reserved word.
func (p *parser) name() string {
	if p.Tok().Kind == lexer.Word && reserved(p.Tok().Text) {
		p.Syntax()
	}
	return p.AnyName()
}

// nameOrString reads an identifier or a string. Names of users, character sets and channels may be
// written in both forms.
func (p *parser) nameOrString() string {
	if p.Tok().Kind == lexer.String {
		return p.Next().Text
	}
	return p.name()
}

// uint reads an unsigned number.
func (p *parser) uint() uint64 {
	n, ok := String(p.Tok().Text).Uint64()
	if p.Tok().Kind != lexer.Int || !ok {
		p.Syntax()
	}
	p.Next()
	return n
}

// reserved reports whether a word needs quotes to be a name. The list contains only the reserved
// words that matter in the supported statements: they can follow a name, or begin another clause.
func reserved(word string) bool {
	const words = " ALL AND AS ASC BETWEEN BINARY BY CASE CHARACTER COLLATE CONVERT DEFAULT DESC DISTINCT DIV DUAL " +
		"ELSE EXCEPT EXISTS FALSE FOR FROM GROUP HAVING IN INTERSECT INTO IS KILL LIKE LIMIT LOCK MOD NOT NULL ON " +
		"OR ORDER PROCEDURE REGEXP RLIKE ROW SELECT SET SHOW SYSTEM THEN TRUE UNION USE USING VALUES WHEN WHERE " +
		"WINDOW WITH XOR "
	return strings.Contains(words, " "+strings.ToUpper(word)+" ")
}

func (p *parser) statement() Statement {
	switch {
	case p.Tok().Kind == lexer.EOF:
		return &Empty{}
	case p.Accept("SELECT"):
		return p.selectStatement()
	case p.IsWord(0, "SET") && p.IsWord(1, "PASSWORD"):
		return p.setPassword()
	case p.Accept("SET"):
		return p.setStatement()
	case p.Accept("DO"):
		return &Do{Exprs: p.exprList()}
	case p.Accept("KILL"):
		k := &Kill{Query: p.Accept("QUERY")}
		if !k.Query {
			p.Accept("CONNECTION")
		}
		k.ID = p.expr()
		return k
	case p.Accept("USE"):
		return &Use{Database: p.name()}
	case p.Accept("BEGIN"):
		p.Accept("WORK")
		return &Transaction{Verb: "BEGIN"}
	case p.Accept("START TRANSACTION"):
		p.skip()
		return &Transaction{Verb: "BEGIN"}
	case p.IsWord(0, "COMMIT", "ROLLBACK") && !p.IsWord(1, "TO") && !p.IsWord(2, "TO"):
		verb := strings.ToUpper(p.Next().Text)
		p.skip()
		return &Transaction{Verb: verb}
	case p.Accept("FLUSH"):
		return &Flush{What: p.rest()}
	case p.Accept("PURGE BINARY LOGS", "PURGE MASTER LOGS"):
		if p.Accept("TO") {
			return &Purge{To: p.Take(lexer.String)}
		}
		p.Expect("BEFORE")
		return &Purge{Before: p.expr()}
	case p.Accept("INSTALL PLUGIN"):
		st := &Plugin{Name: p.name()}
		p.Expect("SONAME")
		st.Library = p.Take(lexer.String)
		return st
	case p.Accept("UNINSTALL PLUGIN"):
		return &Plugin{Uninstall: true, Name: p.name()}
	case p.Accept("RESET PERSIST"):
		st := &ResetPersist{Tolerant: p.Accept("IF EXISTS")}
		if st.Tolerant || p.Tok().Kind != lexer.EOF {
			st.Name = p.name()
		}
		return st
	}
	if st := p.accountStatement(); st != nil {
		return st
	}
	if st := p.replicaStatement(); st != nil {
		return st
	}
	if st := p.slotStatement(); st != nil {
		return st
	}
	if st := p.preparedStatement(); st != nil {
		return st
	}
	if st := p.callersShow(); st != nil {
		return st
	}
	for _, verb := range unsupportedVerbs {
		if p.Accept(verb) {
			p.skip()
			return &Unsupported{Verb: verb}
		}
	}
	if p.Accept("SHOW") {
		return p.showStatement()
	}
	p.Syntax()
	return nil
}

// unsupportedVerbs are the first words of MySQL statements that kingbus recognizes but does not
// support. The error names the statement.
var unsupportedVerbs = [...]string{
	"ALTER", "ANALYZE", "BINLOG", "CACHE INDEX", "CALL", "CHANGE REPLICATION FILTER", "CHECK", "CHECKSUM",
	"CLONE", "CREATE", "DELETE", "DESC", "DESCRIBE", "DROP", "EXPLAIN",
	"GET DIAGNOSTICS", "HANDLER", "HELP", "IMPORT", "INSERT", "INSTALL", "LOAD", "LOCK", "OPTIMIZE",
	"RELEASE SAVEPOINT", "RENAME", "REPAIR", "REPLACE", "RESET BINARY LOGS AND GTIDS",
	"RESET MASTER", "RESTART", "ROLLBACK", "SAVEPOINT", "SHOW COLUMNS", "SHOW CREATE", "SHOW ENGINE",
	"SHOW EVENTS", "SHOW EXTENDED", "SHOW FIELDS", "SHOW FULL COLUMNS", "SHOW FULL FIELDS", "SHOW FUNCTION",
	"SHOW INDEX", "SHOW INDEXES", "SHOW KEYS", "SHOW OPEN", "SHOW PRIVILEGES", "SHOW PROCEDURE",
	"SHOW PROFILE", "SHOW PROFILES", "SHOW RELAYLOG", "SHOW TABLE", "SHOW TRIGGERS", "SHUTDOWN",
	"START GROUP_REPLICATION", "STOP GROUP_REPLICATION", "TABLE", "TRUNCATE", "UNINSTALL", "UNLOCK", "UPDATE",
	"VALUES", "WITH", "XA",
}

// rest returns the remaining words as one text in upper case.
func (p *parser) rest() string {
	words := []string{strings.ToUpper(p.Take(lexer.Word))}
	for p.Tok().Kind == lexer.Word || p.IsOp(0, ",") {
		words = append(words, strings.ToUpper(p.Next().Text))
	}
	p.skip()
	return strings.Join(words, " ")
}

// skip skips the rest of the statement, whose details do not matter. A second statement is still an
// error.
func (p *parser) skip() {
	for p.Tok().Kind != lexer.EOF {
		if p.Tok().Kind == lexer.Bad || p.IsOp(0, ";") {
			p.End()
		}
		p.Next()
	}
}

// selectStatement parses a SELECT, after its first word.
func (p *parser) selectStatement() Statement {
	s := &Select{}
	for p.IsWord(0, "ALL", "DISTINCT", "SQL_NO_CACHE") {
		s.Distinct = p.IsWord(0, "DISTINCT") || s.Distinct
		p.Next()
	}
	s.Items = []SelectItem{p.selectItem(true)}
	for p.AcceptOp(",") {
		s.Items = append(s.Items, p.selectItem(false))
	}
	if p.Accept("FROM") && !p.Accept("DUAL") {
		s.From = &lexer.TableName{Table: p.name()}
		if p.AcceptOp(".") {
			s.From.Schema, s.From.Table = s.From.Table, p.AnyName()
		}
		if p.Err == nil {
			p.behindTable(s)
		}
		return s
	}
	if p.Accept("WHERE") {
		s.Where = p.expr()
	}
	s.Limit = p.limit()
	if p.IsWord(0, "INTO", "GROUP", "HAVING", "WINDOW", "ORDER", "FOR", "LOCK", "UNION", "EXCEPT", "INTERSECT") {
		p.Fail(lexer.NotSupported("SELECT with " + strings.ToUpper(p.Tok().Text)))
	}
	return s
}

// behindTable parses the clauses after the table of a SELECT. An unknown syntax is an error only if
// the table exists. Tools query many tables that kingbus does not have, and must get the error for
// a missing table.
func (p *parser) behindTable(s *Select) {
	q, t := *p, *s
	if q.Accept("AS") || q.Tok().Kind == lexer.Quoted ||
		q.Tok().Kind == lexer.Word && !reserved(q.Tok().Text) &&
			!q.IsWord(0, "JOIN", "INNER", "LEFT", "RIGHT", "NATURAL", "CROSS", "STRAIGHT_JOIN") {
		t.Alias = q.name()
	}
	if q.Accept("WHERE") {
		t.Where = q.expr()
	}
	if q.Accept("GROUP BY") {
		for more := true; more; more = q.AcceptOp(",") {
			t.Group = append(t.Group, q.expr())
		}
	}
	if q.Accept("ORDER BY") {
		for more := true; more; more = q.AcceptOp(",") {
			o := Order{By: q.expr(), Descending: q.IsWord(0, "DESC")}
			q.Accept("ASC", "DESC")
			t.Order = append(t.Order, o)
		}
	}
	t.Limit = q.limit()
	switch {
	case q.Err != nil:
		s.rest = q.Err
	case q.Tok().Kind == lexer.Word || q.IsOp(0, ","):
		s.rest = lexer.NotSupported("SELECT with " + strings.ToUpper(clip(q.Tok().Text, 64)) + " behind its table")
	case q.Tok().Kind != lexer.EOF:
		q.End()
		s.rest = q.Err
	}
	if s.rest == nil {
		*p, *s = q, t
		return
	}
	p.skip()
}

func (p *parser) selectItem(first bool) SelectItem {
	if first && p.AcceptOp("*") {
		return SelectItem{Name: "*"}
	}
	if p.Tok().Kind == lexer.Word && p.IsOp(1, ".") && p.IsOp(2, "*") {
		item := SelectItem{Name: "*", Table: p.name()}
		p.Next()
		p.Next()
		return item
	}
	start := p.Tok().Start
	item := SelectItem{Expr: p.expr()}
	if l, ok := item.Expr.(*Literal); ok && l.Value.kind == KindString {
		item.Name = l.Value.s
	} else if c, ok := item.Expr.(*ColumnRef); ok {
		item.Name = c.Name
	} else if p.At > 0 {
		item.Name = p.Text[start:p.Tokens[p.At-1].End]
	}
	if t := p.Tok(); p.Accept("AS") || t.Kind == lexer.String || t.Kind == lexer.Quoted ||
		t.Kind == lexer.Word && !reserved(t.Text) {
		item.Name = p.nameOrString()
	}
	const maxName = 255
	if r := []rune(clip(item.Name, 4*maxName)); len(r) > maxName {
		item.Name = string(r[:maxName])
	}
	return item
}

// limit parses LIMIT n, LIMIT m, n or LIMIT n OFFSET m, if it is there.
func (p *parser) limit() *Limit {
	if !p.Accept("LIMIT") {
		return nil
	}
	l := &Limit{Count: p.rows()}
	if p.AcceptOp(",") {
		l.Offset, l.Count = l.Count, p.rows()
	} else if p.Accept("OFFSET") {
		l.Offset = p.rows()
	}
	return l
}
