package compare

import (
	"regexp"
	"time"

	"kingbus/internal/mysql/lexer"
)

// Verdict is what a comparison says about a table, or about all of them.
type Verdict string

// The verdicts. Equal and Different need evidence. Everything else is Unverified.
const (
	Equal      Verdict = "equal"
	Different  Verdict = "different"
	Unverified Verdict = "unverified"
)

// Result is the outcome of a comparison.
type Result struct {
	// Verdict is different if any table is, and equal only if all tables are.
	Verdict Verdict `json:"verdict"`
	// Full means that no table was left out or hidden, and that the comparison has reached its end.
	Full    bool      `json:"full"`
	Source  Server    `json:"source"`
	Replica Server    `json:"replica"`
	Began   time.Time `json:"began"`
	Ended   time.Time `json:"ended"`
	// Stopped is why the comparison has ended early, or "".
	Stopped  string    `json:"stopped,omitempty"`
	Tables   []Table   `json:"tables"`
	Skipped  []Skipped `json:"skipped,omitempty"`
	Warnings []string  `json:"warnings,omitempty"`
}

// With returns the tables that have a verdict.
func (r Result) With(v Verdict) (tables []Table) {
	for _, t := range r.Tables {
		if t.Verdict == v {
			tables = append(tables, t)
		}
	}
	return tables
}

// Server identifies one of the two servers. Run leaves Name to its caller.
type Server struct {
	Name string `json:"name"`
	UUID string `json:"uuid"`
}

var plainName = regexp.MustCompile(`^[\pL\pN_$]+$`)

// ShortName returns SCHEMA.TABLE, with backticks around a part that needs them.
func ShortName(n lexer.TableName) string { return shortName(n.Schema) + "." + shortName(n.Table) }

func shortName(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return lexer.QuoteName(name)
}

// Table is the result for one table.
type Table struct {
	lexer.TableName
	Verdict Verdict `json:"verdict"`
	// Reason is why the table is unverified, or why it is different without a number of rows.
	Reason string `json:"reason,omitempty"`
	// Rows counts the rows that were read at the source.
	Rows uint64 `json:"rows"`
	// Different counts the rows that differ. With AtLeast, there can be more.
	Different uint64 `json:"different_rows,omitempty"`
	AtLeast   bool   `json:"at_least,omitempty"`
	// Unverified counts the rows that have never held still.
	Unverified uint64 `json:"unverified_rows,omitempty"`
	// First are the first rows that differ.
	First []Row `json:"first,omitempty"`
}

// Row is a row that differs.
type Row struct {
	// Key is its key for people, such as "id=7". Long values are cut.
	Key string `json:"key"`
	// OnlyAt is "source" or "replica" if the other server lacks the row. Otherwise, Columns are those that differ.
	OnlyAt  string   `json:"only_at,omitempty"`
	Columns []Column `json:"columns,omitempty"`
}

// Column is a column that differs. It has the beginnings of its values only with Config.Values.
type Column struct {
	Name    string `json:"name"`
	Source  string `json:"source,omitempty"`
	Replica string `json:"replica,omitempty"`
}

// Skipped is a table that has no rows to compare.
type Skipped struct {
	lexer.TableName
	Reason string `json:"reason"`
}
