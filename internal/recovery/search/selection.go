package search

import (
	"context"
	"fmt"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// Selection applies the filters for table, kind, statement and value to single changes. It passes the
// changes that a search shows.
type Selection struct {
	filter filter
	// Warn gets what may surprise about the rows that pass or fail. Optional.
	Warn func(text string)
}

// Selection returns the filters for single changes. Errors wrap ErrRequest.
func (f Filter) Selection() (*Selection, error) {
	compiled, err := f.compile()
	return &Selection{filter: compiled}, err
}

// Distinguish makes the Selection tell tables apart by their case where a search of s does.
func (s *Selection) Distinguish(ctx context.Context, as *Searcher) {
	s.filter.tables.distinguish(ctx, as, func(string) {}) // that search has the notes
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
	return newRowFilter(s.filter.where, t).missing
}

// Rows returns the filter for values, for the present row of a reader. The table must have the names of
// its columns. known is false if a value cannot be compared.
func (s *Selection) Rows(t *rows.Table) func(*rows.Reader) (matches, known bool) {
	f := newRowFilter(s.filter.where, t)
	var warned [passes + 1]bool
	return func(r *rows.Reader) (matches, known bool) {
		v := f.judge(r)
		if s.Warn != nil && !warned[v] && len(s.filter.where) > 0 {
			if text := f.surprise(v, r, t); text != "" {
				warned[v] = true
				s.Warn(text)
			}
		}
		return v == passes, v == passes || v <= otherCase
	}
}

// surprise returns a warning about the verdict for the present row, or "".
func (f *rowFilter) surprise(v verdict, r *rows.Reader, t *rows.Table) string {
	switch {
	case f.missing != "":
		return fmt.Sprintf("rows of %s.%s are left out, because they have no column %s", t.Schema, t.Name, f.missing)
	case v == fails:
		return f.misfit
	case v == otherCase:
		return f.otherCaseText(t)
	case v == passes && r.Change == rows.Update && f.judgeImage(r, true) != passes:
		return fmt.Sprintf("updates of %s.%s are selected that match only before their change. To select by the "+
			"value that an update has written, put new. in front of the column", t.Schema, t.Name)
	}
	return ""
}
