package scan

import (
	"maps"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// DDL cannot give an empty table any values. That case is common: a new installation runs all its migrations, and an
// online schema change alters its copy before it fills it.

// emptyTables has the tables that have got no rows since they were created or truncated.
type emptyTables struct {
	// names has them by their folded names, so that a write in another case ends the emptiness, too.
	names map[lexer.TableName]lexer.TableName
}

func folded(n lexer.TableName) lexer.TableName {
	return lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}
}

func (t *emptyTables) has(n lexer.TableName) bool {
	name, found := t.names[folded(n)]
	return found && name == n
}

// remove takes a table, or a whole database.
func (t *emptyTables) remove(n lexer.TableName) {
	if len(t.names) == 0 {
		return
	}
	n = folded(n)
	delete(t.names, n)
	if n.Table == "" {
		maps.DeleteFunc(t.names, func(name, _ lexer.TableName) bool { return name.Schema == n.Schema })
	}
}

// follow takes DDL or TRUNCATE that runs no query. imports means that it takes rows from a file.
func (t *emptyTables) follow(s *Statement, e Effect, imports bool) {
	var empty []lexer.TableName
	for _, m := range e.Moves {
		if e.Renames && t.has(m.From) && !imports {
			empty = append(empty, m.To)
		}
	}
	if s.leavesEmpty(e) {
		empty = e.Tables
	}
	if len(e.Moves) > 0 || e.Drops || imports {
		for _, n := range e.Tables {
			t.remove(n)
		}
	}
	for _, n := range empty {
		if t.names == nil || len(t.names) >= maxFollowed {
			t.names = map[lexer.TableName]lexer.TableName{}
		}
		t.names[folded(n)] = n
	}
}

// leavesEmpty reports whether a statement without a query creates or truncates its only table. Rows events may follow
// in the same transaction.
func (s *Statement) leavesEmpty(e Effect) bool {
	if e.Unknown || e.ifMissing || s.Cut || len(e.Tables) != 1 {
		return false
	}
	p := s.parser(headTokens)
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	return e.Kind == Truncate || p.Accept("CREATE TABLE", "CREATE OR REPLACE TABLE")
}
