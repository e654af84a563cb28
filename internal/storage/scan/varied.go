package scan

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// A job in statement format can fill a staging table, copy its rows, and empty it. Each server then copies its own
// values, and a comparison of the staging table finds nothing. So the suspicion passes to the tables of the copy.

// variedTables has the latest tables that a statement in statement format may have given each server's own values.
type variedTables []lexer.TableName

// add takes the targets of such a statement.
func (v *variedTables) add(tables []lexer.TableName) {
	all := union(*v, tables)
	*v = all[max(0, len(all)-maxSuspects):]
}

// readBy says why a statement may copy those values to another table, or returns "". Any equal name counts.
func (v variedTables) readBy(s *Statement, e Effect) string {
	if len(v) == 0 {
		return ""
	}
	tokens := s.whole().Tokens
	for _, n := range v {
		names := func(t lexer.Token) bool { return isName(t) && strings.EqualFold(t.Text, n.Table) }
		other := func(target lexer.TableName) bool { return target != n }
		if slices.ContainsFunc(e.Tables, other) && slices.ContainsFunc(tokens, names) {
			return "reads a table in which each server may have its own values"
		}
	}
	return ""
}
