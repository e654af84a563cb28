package search

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Filter selects transactions. A transaction matches if one of its changes passes all filters that
// are set.
type Filter struct {
	// Since selects the transactions that were committed at this time or later.
	Since time.Time `json:"since,omitzero"`
	// SinceSecondsAgo does the same for the time that was so long ago by kingbus's clock.
	SinceSecondsAgo *float64 `json:"since_seconds_ago,omitempty"`
	// Until selects the transactions that were committed before this time.
	Until time.Time `json:"until,omitzero"`
	// UntilSecondsAgo does the same for the time that was so long ago by kingbus's clock.
	UntilSecondsAgo *float64 `json:"until_seconds_ago,omitempty"`
	// Tables has patterns like shop.orders, shop.* or orders. Case matters only between tables of the source that
	// differ in nothing else. A search follows a table to its former names.
	Tables []string `json:"tables,omitempty"`
	// Kinds has some of insert, update, delete, truncate, ddl and other.
	Kinds []string `json:"kinds,omitempty"`
	// Statement is a pattern as for LIKE, such as DROP%. Case does not matter. It needs the right to
	// read data.
	Statement string `json:"statement,omitempty"`
	// MinRows is the least number of rows in a transaction that must pass the other filters.
	MinRows uint64 `json:"min_rows,omitempty"`
	// Where has conditions like id=42, @1=42, note=NULL, new.price=0, old.price>0, id IN (1,2), id BETWEEN 1 AND 9,
	// url LIKE '%.org' or email CHANGED. All must hold. Those without old. or new. must all hold for a row before its
	// change, or all after it. It needs the right to read data.
	Where []string `json:"where,omitempty"`
	// Connections selects the transactions of the sessions with these values of CONNECTION_ID().
	Connections []uint32 `json:"connections,omitempty"`
}

// Request is a search.
type Request struct {
	Filter
	// GTIDs selects transactions by GTIDs and GTID sets.
	GTIDs []string `json:"gtids,omitempty"`
	// Limit ends the search after so many transactions. 0 means no limit.
	Limit int `json:"limit,omitempty"`
	// Rows is how many matching rows of each transaction are returned, at most 10,000.
	Rows int `json:"rows,omitempty"`
	// AllRows returns all matching rows with their whole values, in lines of their own after each match.
	AllRows bool `json:"all_rows,omitempty"`
	// Before selects the transactions before a position. It continues a search that has reached its limit.
	Before *binlog.Position `json:"before,omitempty"`
	// Readable returns a binary string as text if it is UTF-8 without control characters.
	Readable bool `json:"readable,omitempty"`
	// Around also returns what the connection of each match did around it: always with "all", and with "few" only if
	// the whole range has at most 5 matches.
	Around string `json:"around,omitempty"`
	// PauseSeconds is the longest time between two commits that belong together, from 1 to 600. The default is 2.
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
	// ByName selects tables only by the names that they had at each transaction, and ignores DDL after the range.
	ByName bool `json:"-"`
	// TimeLimit ends the search like Limit, after the part in which that time is over. The time for the
	// binlog after the range does not count, so each search that continues another one advances.
	TimeLimit time.Duration `json:"-"`
}

// Limits of a request.
const (
	// MaxRows is the maximum of Request.Rows.
	MaxRows     = 10_000
	maxPatterns = 100
	maxPattern  = 4 << 10
	maxAge      = 100 * 365 * 86400 // seconds
)

var (
	// ErrRequest is wrapped by the errors for an invalid request.
	ErrRequest = errors.New("invalid search")
	// ErrValues is the error for a filter on data from a client that may not read data.
	ErrValues = errors.New("a search by value or by statement needs the right to read data")
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRequest, fmt.Sprintf(format, args...))
}

// IsZero reports whether no filter is set.
func (f Filter) IsZero() bool {
	return f.Since.IsZero() && f.SinceSecondsAgo == nil && f.Until.IsZero() && f.UntilSecondsAgo == nil &&
		len(f.Tables)+len(f.Kinds)+len(f.Where)+len(f.Connections) == 0 && f.Statement == "" && f.MinRows == 0
}

// First returns the place before which a search with the filter hardly reads anything, or none.
func (f Filter) First() []stream.Target {
	const around = windowPauses * DefaultPause
	switch {
	case f.SinceSecondsAgo != nil:
		return []stream.Target{{Time: stream.Ago(time.Duration(*f.SinceSecondsAgo*float64(time.Second)) + around)}}
	case !f.Since.IsZero():
		return []stream.Target{{Time: stream.At(f.Since.Add(-around))}}
	}
	return nil
}

// MatchesRows reports whether changes of rows are among the kinds of a valid filter.
func (f Filter) MatchesRows() bool {
	kinds, _ := parseKinds(f.Kinds)
	return len(kinds) == 0 || slices.ContainsFunc(kinds, func(k scan.Kind) bool {
		return k == scan.Insert || k == scan.Update || k == scan.Delete
	})
}

// Check returns an error that wraps ErrRequest if the filter is invalid.
func (f Filter) Check() error {
	_, err := f.compile()
	return err
}

// Check returns the error with which Searcher.Run would refuse the request. values is the argument of Run.
func (r Request) Check(values bool) error {
	switch {
	case r.Limit < 0:
		return invalid("the limit is negative; 0 means no limit")
	case r.Rows < 0 || r.Rows > MaxRows:
		return invalid("the number of rows to show must be from 0 to %d, or all", MaxRows)
	case r.Before != nil && (binlog.ValidName(r.Before.File) != nil || r.Before.Pos < binlog.MagicSize):
		return invalid("the position must have a file and an offset, like binlog.000042:1355")
	case r.Around != "" && r.Around != AroundFew && r.Around != AroundAll:
		return invalid("around must be %s or %s", AroundFew, AroundAll)
	case r.PauseSeconds != 0 && (r.PauseSeconds < MinPause.Seconds() || r.PauseSeconds > MaxPause.Seconds()):
		return invalid("the pause must be from %s to %s", MinPause, MaxPause)
	case !values && (len(r.Where) > 0 || r.Statement != ""):
		return ErrValues
	}
	if _, err := parseNamed(r.GTIDs); err != nil {
		return err
	}
	return r.Filter.Check()
}

// filter is a Filter that is ready for use.
type filter struct {
	since, until stream.When
	tables       Tables
	kinds        []scan.Kind
	statement    *like
	minRows      uint64
	where        []condition
	connections  []uint32 // sorted
}

func (f Filter) compile() (c filter, err error) {
	if c.since, err = when("since", f.Since, f.SinceSecondsAgo); err != nil {
		return c, err
	}
	if c.until, err = when("until", f.Until, f.UntilSecondsAgo); err != nil {
		return c, err
	}
	if c.tables, err = ParseTables(f.Tables); err != nil {
		return c, err
	}
	if c.kinds, err = parseKinds(f.Kinds); err != nil {
		return c, err
	}
	if c.statement, err = parseLike(f.Statement); err != nil {
		return c, err
	}
	if slices.Contains(f.Connections, 0) {
		return c, invalid("no connection has the ID 0")
	}
	c.minRows, c.connections = f.MinRows, slices.Sorted(slices.Values(f.Connections))
	c.where, err = parseConditions(f.Where)
	return c, err
}

func when(name string, at time.Time, secondsAgo *float64) (w stream.When, err error) {
	switch {
	case secondsAgo == nil && at.IsZero():
		return w, nil
	case secondsAgo == nil:
		return stream.At(at), nil
	case !at.IsZero() || *secondsAgo < 0 || *secondsAgo > maxAge:
		return w, invalid("%s must be either a time or an age of at most 100 years", name)
	}
	return stream.Ago(time.Duration(*secondsAgo * float64(time.Second))), nil
}

// Kinds returns the values for Filter.Kinds.
func Kinds() []string {
	return []string{
		string(scan.Insert), string(scan.Update), string(scan.Delete), string(scan.Truncate), string(scan.DDL),
		string(scan.Other),
	}
}

func parseKinds(words []string) (kinds []scan.Kind, err error) {
	for _, list := range words {
		for _, word := range items(list) {
			if word = input.Word(word); !slices.Contains(Kinds(), word) {
				return nil, invalid(
					"%.40q is no kind of change%s: use %s. CREATE, ALTER, DROP and RENAME are ddl",
					word,
					input.Suggest(word, Kinds()),
					strings.Join(Kinds(), ", "),
				)
			}
			if !slices.Contains(kinds, scan.Kind(word)) {
				kinds = append(kinds, scan.Kind(word))
			}
		}
	}
	return kinds, nil
}

// ParseConnections returns Filter.Connections for numbers with commas between them. Errors wrap ErrRequest.
func ParseConnections(lists []string) (ids []uint32, _ error) {
	for _, list := range lists {
		for _, word := range items(list) {
			id, err := strconv.ParseUint(word, 10, 32)
			if err != nil {
				return nil, invalid("%.40q is no connection: give the number that CONNECTION_ID() returns", word)
			}
			ids = append(ids, uint32(id))
		}
	}
	return ids, nil
}

func (f *filter) hasKind(k scan.Kind) bool { return len(f.kinds) == 0 || slices.Contains(f.kinds, k) }

// rowKinds returns the kinds of rows events that can pass the filter.
func (f *filter) rowKinds() (kinds tablelist.Changes) {
	for _, kind := range []scan.Kind{scan.Insert, scan.Update, scan.Delete} {
		if f.hasKind(kind) && (f.statement == nil || f.statement.rows) {
			kinds |= bitOf(kind)
		}
	}
	return kinds
}

// bitOf returns the bit for a change of rows, or 0.
func bitOf(kind scan.Kind) tablelist.Changes {
	switch kind {
	case scan.Insert:
		return tablelist.Inserts
	case scan.Update:
		return tablelist.Updates
	case scan.Delete:
		return tablelist.Deletes
	default:
		return 0
	}
}

// needsRows reports whether only rows events can pass the filter.
func (f *filter) needsRows() bool { return f.minRows > 0 || len(f.where) > 0 }
