package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/search"
)

// Request says what to undo: some transactions, or all that pass the filters. In both cases, only the row
// changes that pass the filters for table, kind, statement and value are undone.
type Request struct {
	// Transactions has GTIDs, GTID sets, and positions like binlog.000042:1355 in a transaction.
	Transactions []string `json:"transactions,omitempty"`
	// History is the number of the history of the GTIDs. It is needed only if several histories have them.
	History int `json:"history,omitempty"`
	search.Filter
	// SkipChanged leaves out the rows that were changed later, and those that depend on them. The script
	// also skips those that have changed when it runs, and prints all of them.
	SkipChanged bool `json:"skip_changed,omitempty"`
	// Batch makes the script commit after about so many row changes, and continue when it runs again. It implies
	// SkipChanged.
	Batch int `json:"batch,omitempty"`
	// IncludeLater also undoes all later changes of the same rows, which the plan lists. Other changes of the later
	// transactions stay.
	IncludeLater bool `json:"include_later,omitempty"`
	// WholeRows compares all columns of an updated row. So a later change of any column is a conflict.
	WholeRows bool `json:"whole_rows,omitempty"`
	// PlainSQL writes INSERT, UPDATE and DELETE instead of BINLOG statements.
	PlainSQL bool `json:"plain_sql,omitempty"`
	// IgnoreCascades accepts that rows stay as they are which foreign keys have changed outside of the binlog.
	IgnoreCascades bool `json:"ignore_cascades,omitempty"`
	// AllowOrphans lets the script leave child rows without a parent, for rows that had none before the mistake.
	// Later changes of parents and children still count if the binlog has them.
	AllowOrphans bool `json:"allow_orphans,omitempty"`
	// NewTable writes the old rows into new tables, and undoes nothing. It works after any DDL.
	NewTable bool `json:"new_table,omitempty"`
	// Despite has the codes of the doubts that must not prevent a script. The code back accepts rows that were
	// changed, and changed back.
	Despite []string `json:"despite,omitempty"`
	// DryRun returns only the plan.
	DryRun bool `json:"dry_run,omitempty"`
	Account
}

// Account is an account at the source that may see the definitions of tables. Without one, kingbus uses
// its own.
type Account struct {
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// maxNamed limits the transactions that a request names. Filters have no such limit.
const maxNamed = 1_000_000

func invalid(format string, args ...any) error { return requestError(fmt.Sprintf(format, args...)) }

// requestError counts as search.ErrRequest, without its text.
type requestError string

func (e requestError) Error() string        { return string(e) }
func (e requestError) Is(target error) bool { return target == search.ErrRequest }

// Check returns an error that wraps search.ErrRequest if the request is invalid.
func (r Request) Check() error {
	whole := r.Filter // the filters for whole transactions
	whole.Tables, whole.Kinds, whole.Statement, whole.Where = nil, nil, "", nil
	switch {
	case len(r.Transactions) == 0 && r.IsZero():
		return invalid("name a transaction by its GTID or position, or give the filters of a search. " +
			"`kingbus binlog search` finds transactions")
	case len(r.Transactions) > 0 && !whole.IsZero():
		return invalid(
			"times, connections and the least number of rows select transactions: " +
				"give either them, or GTIDs and positions",
		)
	case r.IncludeLater && r.NewTable:
		return invalid("a new table gets the old rows, and undoes nothing: leave out " + IncludeLater)
	case slices.ContainsFunc(r.Despite, func(code string) bool { return !slices.Contains(DoubtCodes, code) }):
		return invalid("the codes of doubts are %s", strings.Join(DoubtCodes, ", "))
	case r.Batch < 0:
		return invalid("a batch needs a positive number of rows, such as 1000")
	case r.User == "" && r.Password != "":
		return invalid("a password needs a user")
	}
	if _, _, err := r.named(); err != nil {
		return err
	}
	return r.Filter.Check()
}

// named parses Transactions.
func (r Request) named() (gtids *search.GTIDs, positions []binlog.Position, err error) {
	var words []string
	for _, list := range r.Transactions {
		for text := range strings.SplitSeq(list, ",") {
			words = append(words, strings.TrimSpace(text))
		}
	}
	gtids, words = search.ParseGTIDs(words)
	for _, text := range words {
		if p, err := binlog.ParsePosition(text); err == nil && binlog.ValidName(p.File) == nil {
			positions = append(positions, p)
		} else {
			return nil, nil, invalid("%.80q is no transaction: give a GTID like "+
				"3e11fa47-71ca-11e1-9e33-c80aa9429562:23 or 0-1-100, or a position like binlog.000042:1355", text)
		}
	}
	if gtids.Count()+uint64(len(positions)) > maxNamed {
		return nil, nil, invalid("more than %d transactions are named: select them by time instead", maxNamed)
	}
	return gtids, positions, nil
}
