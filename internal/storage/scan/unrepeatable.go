package scan

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/version"
)

// varyingFunctions can return other values at each server. The binlog has the values of NOW, CONNECTION_ID and
// LAST_INSERT_ID. It has the seed of RAND, but not the order of the rows that get the numbers.
var varyingFunctions = []string{
	"UUID", "UUID_SHORT", "UUID_V4", "UUID_V7", "SYS_GUID", "RAND", "RANDOM_BYTES", "SYSDATE", "USER", "CURRENT_USER",
	"SESSION_USER", "SYSTEM_USER", "CURRENT_ROLE", "VERSION", "FOUND_ROWS", "ROW_COUNT", "LOAD_FILE", "GET_LOCK",
	"IS_FREE_LOCK", "IS_USED_LOCK", "RELEASE_LOCK", "NEXTVAL", "LASTVAL", "ROWNUM", "ENCRYPT",
}

// Unrepeatable says why the statement may store other rows when a server replays it, or returns "". The text
// follows the words "the statement". numbered means that the binlog has an INSERT_ID for the statement.
//
// Unrepeatable does not see into triggers, views, or the defaults of existing columns.
func (s *Statement) Unrepeatable(numbered bool) string {
	if s.Comment {
		return ""
	}
	e := s.Effect()
	if !e.Kind.ChangesRows() && (e.Kind != DDL || len(e.Tables) == 0) {
		return ""
	}
	p := s.whole()
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	why := ""
	switch {
	case p.IsWord(0, "SELECT", "DO"):
		return "calls a stored function that changes rows"
	case e.Kind.ChangesRows():
		why = p.varyingRows(numbered)
	case p.Accept("CREATE TABLE", "CREATE OR REPLACE TABLE") && p.has("SELECT", "TABLE"):
		why = p.varyingRows(numbered || p.hasNumbering())
	case p.Accept("ALTER IGNORE TABLE", "ALTER ONLINE IGNORE TABLE"):
		return keepsFirst
	case p.Accept("ALTER TABLE", "ALTER ONLINE TABLE"):
		why = p.varyingColumns()
	default:
		return ""
	}
	if why == "" && s.Cut {
		return "is too long to be checked"
	}
	return why
}

// LeavesEmpty reports whether the statement creates or truncates its only table, and gives it no rows. Rows events
// may follow in the same transaction.
func (s *Statement) LeavesEmpty() bool {
	e := s.Effect()
	if e.Unknown || e.ifMissing || s.Cut || len(e.Tables) != 1 {
		return false
	}
	p := s.whole()
	return e.Kind == Truncate ||
		p.Accept("CREATE TABLE", "CREATE OR REPLACE TABLE") && !p.has("SELECT", "TABLE", "VALUES")
}

// Numbering describes what ALTER TABLE means for the values of an AUTO_INCREMENT column. If a column that has a key
// becomes one, it gets numbers in place of NULL and 0. Their order is that of the primary key. Without that key, it is
// the order in which each server has got the rows. The statement shows neither that key nor the former column.
type Numbering struct {
	// Defines means that the statement defines such a column. AddsPrimary means that the table had no primary key
	// before, and DropsPrimary that it had one.
	Defines, AddsPrimary, DropsPrimary bool
}

// Numbering returns zero for any other statement than ALTER TABLE.
func (s *Statement) Numbering() Numbering {
	p := s.whole()
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	if !p.Accept("ALTER TABLE", "ALTER ONLINE TABLE") {
		return Numbering{}
	}
	drops := p.has("DROP PRIMARY KEY")
	return Numbering{p.hasNumbering(), p.has("PRIMARY KEY") && !drops, drops}
}

// VaryingValue says why an expression or the body of a trigger can have another result in a replay, or returns "".
func VaryingValue(text string) string { return (&Statement{Text: text}).whole().varyingValue() }

// whole returns a parser with all tokens.
func (s *Statement) whole() *parser {
	tokens := qualify(s.Text, lex(s.Text, s.dialect, version.IsMariaDB(s.dialect.Server), len(s.Text)+1))
	tokens = slices.DeleteFunc(tokens, func(t lexer.Token) bool { return t.Kind == lexer.Bad })
	return &parser{Cursor: lexer.Cursor{Text: s.Text, Tokens: append(tokens, lexer.Token{})}}
}

// Fires reports whether a change of rows in statement format can fire the triggers of a kind.
func (s *Statement) Fires(k Kind) bool {
	own := s.Effect().Kind
	return own == k || own == Insert &&
		(k == Update && s.whole().has("ON DUPLICATE KEY") || k == Delete && s.whole().has("REPLACE"))
}

const (
	numbersRows = "numbers rows in the order in which the server reads them"
	keepsFirst  = "chooses among duplicate rows by the order in which the server reads them"
)

// has reports whether the rest of the statement has one of some phrases.
func (p parser) has(phrases ...string) bool {
	for ; p.more(); p.Next() {
		if p.Accept(phrases...) {
			return true
		}
	}
	return false
}

// SERIAL is both a type and a common name. The words around it tell the two apart.
var (
	beforeNames = []string{"ADD", "COLUMN", "AFTER", "MODIFY", "CHANGE", "DROP", "TO", "SELECT", "KEY", "INDEX"}
	afterTypes  = []string{"NOT", "PRIMARY", "UNIQUE", "KEY", "FIRST", "AFTER", "COMMENT", "INVISIBLE", "DEFAULT"}
)

// hasNumbering reports whether the rest of the statement defines an AUTO_INCREMENT column.
func (p parser) hasNumbering() bool {
	for ; p.more(); p.Next() {
		isOption := p.IsOp(1, "=") || p.Look(1).Kind == lexer.Int
		isType := p.At > 0 && isName(p.Tokens[p.At-1]) && !p.IsOp(1, "(") && !p.IsWord(-1, beforeNames...) &&
			(p.Look(1).Kind != lexer.Word || p.IsWord(1, afterTypes...))
		if p.IsWord(0, "AUTO_INCREMENT") && !isOption || p.IsWord(0, "SERIAL") && isType {
			return true
		}
	}
	return false
}

// varyingValue says why an expression in the rest of the statement can have another value in a replay.
func (p parser) varyingValue() string {
	for ; p.more(); p.Next() {
		isTable := p.At > 0 &&
			p.IsWord(-1, "INTO", "INSERT", "REPLACE", "IGNORE", "TABLE", "REFERENCES", "KEY", "INDEX")
		switch {
		case p.IsWord(0, varyingFunctions...) && p.IsOp(1, "(") && !isTable, p.IsWord(0, "CURRENT_USER"):
			return "uses " + strings.ToUpper(p.Tok().Text) + "()"
		case p.Accept("NEXT VALUE FOR", "PREVIOUS VALUE FOR"):
			return "uses a sequence"
		case p.Tok().Kind == lexer.SysVar:
			return "reads a system variable"
		}
	}
	return ""
}

// varyingRows judges a change of rows in statement format.
func (p parser) varyingRows(numbered bool) string {
	selects := p.has("SELECT", "TABLE") && !p.IsWord(0, "LOAD", "DELETE", "UPDATE")
	replaces := p.IsWord(0, "REPLACE") || p.has("IGNORE", "ON DUPLICATE KEY", "REPLACE SELECT", "REPLACE AS")
	switch why := p.varyingValue(); {
	case why != "":
		return why
	case p.has("LIMIT", "FETCH FIRST", "FETCH NEXT"):
		return "selects rows with LIMIT"
	case selects && numbered:
		return numbersRows
	case selects && replaces, p.IsWord(0, "UPDATE") && p.has("IGNORE"):
		return keepsFirst
	}
	return ""
}

var addingKeys = []string{
	"ADD KEY", "ADD INDEX", "ADD UNIQUE", "ADD PRIMARY", "ADD FOREIGN", "ADD FULLTEXT", "ADD SPATIAL", "ADD CONSTRAINT",
}

// varyingColumns judges the clauses of ALTER TABLE. An AUTO_INCREMENT column needs a key. So if MODIFY or CHANGE
// defines one without a new key, the column had a key before, and Numbering has the rest.
func (p parser) varyingColumns() string {
	if p.imports() {
		return "takes its rows from a file"
	}
	var numbered, keyed []string
	for p.table(); p.more(); p.Next() {
		from := p.At
		p.skipClause()
		clause := parser{Cursor: lexer.Cursor{Tokens: append(slices.Clone(p.Tokens[from:p.At]), lexer.Token{})}}
		adds := clause.has("ADD")
		if clause.hasNumbering() {
			if adds || clause.has("KEY", "UNIQUE", "SERIAL") {
				return numbersRows
			}
			numbered = append(numbered, clause.redefined())
		}
		if adds && clause.has(addingKeys...) { // its names are no functions, as in KEY (version(10))
			keyed = append(keyed, clause.listed()...)
		} else if why := clause.varyingValue(); why != "" && adds {
			return why
		}
	}
	if slices.ContainsFunc(numbered, func(column string) bool { return slices.Contains(keyed, column) }) {
		return numbersRows
	}
	return ""
}

// redefined returns the name that a clause with MODIFY or CHANGE gives its column, in lower case.
func (p parser) redefined() string {
	twoNames := p.skipTo("MODIFY", "CHANGE") == "CHANGE"
	p.Accept("COLUMN")
	p.Accept("IF EXISTS")
	if twoNames {
		p.Next()
	}
	return strings.ToLower(p.Tok().Text)
}

// listed returns the names in the parentheses of a clause that adds a key, in lower case.
func (p parser) listed() (names []string) {
	for inside := false; p.more() && !p.IsWord(0, "REFERENCES"); p.Next() {
		inside = inside || p.IsOp(0, "(")
		if inside && isName(p.Tok()) {
			names = append(names, strings.ToLower(p.Tok().Text))
		}
	}
	return names
}
