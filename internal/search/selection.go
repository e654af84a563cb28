package search

import (
	"kingbus/internal/mysql/rows"
	"kingbus/internal/scan"
)

// Selection applies the filters for table, kind, statement and value to single changes. It passes the
// changes that a search shows.
type Selection struct{ filter filter }

// Selection returns the filters for single changes. Errors wrap ErrRequest.
func (f Filter) Selection() (*Selection, error) {
	compiled, err := f.compile()
	return &Selection{compiled}, err
}

// Changes reports whether such a change of a table passes the filters for table and kind.
func (s *Selection) Changes(t *rows.Table, c rows.Change) bool {
	return s.filter.hasKind(scan.Kind(c)) && s.filter.tables.Match(t.Schema, t.Name)
}

// Touches reports whether a statement may change a table that passes the filter.
func (s *Selection) Touches(e scan.Effect) bool { return s.filter.tables.touchedBy(e) }

// Statement reports whether the rows of a statement pass the filter for statements. The statement is nil
// if the source has not logged it. known is false if the binlog lacks the text that would decide.
func (s *Selection) Statement(statement *scan.Statement) (passes, known bool) {
	switch pattern := s.filter.statement; {
	case pattern == nil:
		return true, true
	case !pattern.rows:
		return false, true
	case statement == nil:
		return false, false
	default:
		passes = pattern.matches(statement)
		return passes, passes || !pattern.mayMatch(statement)
	}
}

// Lacks returns the first column of the conditions that a table lacks, or "".
func (s *Selection) Lacks(t *rows.Table) string {
	_, missing := tests(s.filter.where, t)
	return missing
}

// Rows returns the filter for values, for the present row of a reader. The table must have the names of
// its columns. known is false if a value cannot be compared.
func (s *Selection) Rows(t *rows.Table) func(*rows.Reader) (matches, known bool) {
	list, missing := tests(s.filter.where, t)
	return func(r *rows.Reader) (matches, known bool) {
		if len(list) == 0 {
			return missing == "", true
		}
		v := judge(list, r)
		return v == passes, v == passes || v == fails
	}
}
