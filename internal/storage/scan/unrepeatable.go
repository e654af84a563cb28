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

// unrepeatable says why the statement may store other rows when a server replays it, or returns "". The text
// follows the words "the statement". numbered means that the binlog has an INSERT_ID for the statement.
//
// It knows only the text. A Follower adds what it knows about the tables.
func (s *Statement) unrepeatable(numbered bool) string {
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

// whole returns a parser with all tokens.
func (s *Statement) whole() *parser {
	tokens := qualify(s.Text, lex(s.Text, s.dialect, version.IsMariaDB(s.dialect.Server), len(s.Text)+1))
	tokens = slices.DeleteFunc(tokens, func(t lexer.Token) bool { return t.Kind == lexer.Bad })
	return &parser{Cursor: lexer.Cursor{Text: s.Text, Tokens: append(tokens, lexer.Token{})}}
}

// fires returns the kinds of triggers that a change of rows in statement format can fire. own is its own kind.
func (s *Statement) fires(own Kind) []Kind {
	kinds := []Kind{own}
	if own != Insert {
		return kinds
	}
	p := s.whole()
	if p.has("ON DUPLICATE KEY") {
		kinds = append(kinds, Update)
	}
	if p.has("REPLACE") {
		kinds = append(kinds, Delete)
	}
	return kinds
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

// clauses returns the clauses of the rest of an ALTER TABLE.
func (p parser) clauses() (all []parser) {
	for p.table(); p.more(); p.Next() {
		from := p.At
		p.skipClause()
		tokens := append(slices.Clone(p.Tokens[from:p.At]), lexer.Token{})
		all = append(all, parser{Cursor: lexer.Cursor{Tokens: tokens}})
	}
	return all
}

// varyingColumns judges the columns that ALTER TABLE adds. keyChange describes the columns that it defines again.
func (p parser) varyingColumns() string {
	if p.imports() {
		return "takes its rows from a file"
	}
	for _, clause := range p.clauses() {
		switch why := clause.varyingValue(); {
		case !clause.has("ADD"):
		case clause.hasNumbering():
			return numbersRows
		case why != "" && !clause.has(addingKeys...): // the names in a key are no functions, as in KEY (version(10))
			return why
		}
	}
	return ""
}

// keyChange describes what DDL means for the order of a table's rows. If MODIFY or CHANGE makes a column
// AUTO_INCREMENT, that column gets numbers in place of NULL and 0, in this order. Without a key that orders the rows,
// it is the order in which each server has got them. The statement shows neither that key nor the former column.
type keyChange struct {
	// alters means that the statement is ALTER TABLE, or defines an index. Otherwise, all fields are false.
	alters bool
	// numbers means that it defines an AUTO_INCREMENT column.
	numbers bool
	// addsPrimary means that the table had no primary key before, and dropsPrimary that it had one.
	addsPrimary, dropsPrimary bool
	// addsUnique means that a unique key may order the rows afterwards, which has not done so before.
	addsUnique bool
}

func (s *Statement) keyChange() (k keyChange) {
	p := s.whole()
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	switch {
	case p.Accept("ALTER TABLE", "ALTER ONLINE TABLE", "ALTER IGNORE TABLE", "ALTER ONLINE IGNORE TABLE"):
	case p.Accept("CREATE INDEX", "CREATE UNIQUE INDEX", "CREATE OR REPLACE UNIQUE INDEX", "DROP INDEX"):
		p.At = 0
		return keyChange{alters: true, dropsPrimary: p.dropsPrimary(), addsUnique: p.has("UNIQUE")}
	default:
		return k
	}
	k.alters, k.dropsPrimary = true, p.dropsPrimary()
	for _, clause := range p.clauses() {
		numbers := clause.hasNumbering()
		k.numbers = k.numbers || numbers
		k.addsPrimary = k.addsPrimary || !k.dropsPrimary && clause.addsPrimary()
		k.addsUnique = k.addsUnique || !numbers && clause.has("UNIQUE", "MODIFY", "CHANGE", "DROP")
	}
	return k
}

// dropsPrimary reports whether the rest of the statement drops the primary key.
func (p parser) dropsPrimary() bool {
	for ; p.more(); p.Next() {
		byName := p.IsWord(1, "INDEX", "KEY") && strings.EqualFold(p.Look(2).Text, "PRIMARY")
		if p.IsWord(0, "DROP") && (byName || p.IsWord(1, "PRIMARY")) {
			return true
		}
	}
	return false
}

// beforeOtherKeys are the words after which KEY is no primary key. In the definition of a column, KEY alone is one.
var beforeOtherKeys = []string{
	"ADD", "DROP", "RENAME", "ALTER", "UNIQUE", "FOREIGN", "FULLTEXT", "SPATIAL", "VECTOR", "BY", "LINEAR",
}

// addsPrimary reports whether a clause defines a primary key.
func (p parser) addsPrimary() bool {
	for ; p.more(); p.Next() {
		if p.IsWord(1, "KEY") && !p.IsWord(0, beforeOtherKeys...) && !p.IsOp(0, "(", ",") {
			return true
		}
	}
	return false
}
