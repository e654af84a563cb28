package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/search"
	binlogs "kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
)

// Search is search.Searcher.Run.
type Search func(context.Context, search.Request, bool, func(search.Line) error) error

// recent runs a search by name, whose Since only saves time. Finding that time reads an old file, which may be corrupt.
// Without Since, each can end the search before it comes to that file.
func (find Search) recent(ctx context.Context, r search.Request, each func(search.Line) error) error {
	matched := false
	r.ByName = true
	err := find(ctx, r, true, func(l search.Line) error {
		matched = matched || l.Match != nil
		return each(l)
	})
	if matched || !binlogs.IsCorrupt(err) || r.Since.IsZero() {
		return err
	}
	r.Since = time.Time{}
	return find(ctx, r, true, each)
}

// Drop is the statement that has dropped or truncated a table.
type Drop struct {
	GTID      string    `json:"gtid"`
	Time      time.Time `json:"time"`
	Statement string    `json:"statement"`
	Warnings  []string  `json:"warnings,omitempty"`
}

var errFound = errors.New("found")

// DroppedAgain is the error if a table was removed more than once. An application may have created a dropped table
// again, and the operator may have dropped that empty one to make room.
type DroppedAgain struct {
	Name lexer.TableName
	// Drops has the statements, the newest first.
	Drops []Drop
}

func (e *DroppedAgain) Error() string {
	return fmt.Sprintf("%s was dropped or truncated more than once within seven days, so the rows that you want may "+
		"be older than its last DROP", e.Name)
}

const (
	// dropWindow is how long before the last DROP another one makes the moment ambiguous.
	dropWindow = 7 * 24 * time.Hour
	// maxDrops limits DroppedAgain.Drops.
	maxDrops = 10
)

// FindDrop returns the last statement that has dropped or truncated a table, or dropped a database. Several
// tables must have the same one: the moment of the earliest would lose the later rows of the others. If that statement
// is a DROP, and is not the only candidate, the error is a *DroppedAgain.
func (r Request) FindDrop(ctx context.Context, find Search) (all Drop, _ error) {
	names := r.each(r.From)
	var ambiguous error // its commands fit only tables that have the same last moment
	for i, n := range names {
		d, err := Request{From: n, ignoresCase: r.ignoresCase}.findDrop(ctx, find)
		if _, again := errors.AsType[*DroppedAgain](err); again {
			ambiguous = cmp.Or(ambiguous, err)
		} else if err != nil {
			return d, err
		}
		if i > 0 && d.GTID != all.GTID {
			return d, fmt.Errorf("%s was removed by %s, and %s by %s. Restore each table with a command of its own, "+
				"or name one moment for all with --before-gtid", names[0], all.GTID, n, d.GTID)
		}
		d.Warnings = slices.Compact(slices.Concat(all.Warnings, d.Warnings))
		all = d
	}
	return all, ambiguous
}

func (r Request) findDrop(ctx context.Context, find Search) (Drop, error) {
	n := r.From
	last, err := r.dropBefore(ctx, find, search.Request{Filter: definitions(n)})
	switch {
	case errors.Is(err, errNoDrop) && n.IsDatabase():
		return last.Drop, fmt.Errorf("the binlog has no DROP DATABASE of %s. %s", n.Schema, otherMoment(n))
	case errors.Is(err, errNoDrop):
		return last.Drop, fmt.Errorf("the binlog has no DROP or TRUNCATE of %s. %s", n, otherMoment(n))
	case err != nil:
		return last.Drop, fmt.Errorf("search for the DROP of %s: %w", n, err)
	case last.renamedBy != "":
		return last.Drop, fmt.Errorf("%s did not exist at its last DROP, because %s has renamed it. "+
			"--before-gtid %[2]s restores it as it was then", n, last.renamedBy)
	case last.unread != "":
		return last.Drop, fmt.Errorf("it is unknown whether %s was dropped again after %s: %s. If that is the "+
			"statement that you mean, add --before-gtid %[2]s", n, last.GTID, last.unread)
	case last.laterDDL:
		last.Warnings = append(last.Warnings, fmt.Sprintf("%s has later DDL, too. %s", n, otherMoment(n)))
	}
	if begins(last.Statement, "TRUNCATE") { // a job may empty its table each night
		return last.Drop, nil
	}
	return last.Drop, r.checkOnly(ctx, find, last)
}

// checkOnly returns a *DroppedAgain if other statements have removed the rows shortly before a DROP.
func (r Request) checkOnly(ctx context.Context, find Search, last removal) error {
	all, filter := []Drop{last.Drop}, definitions(r.From)
	filter.Since = last.Time.Add(-dropWindow)
	for at := last; len(all) < maxDrops; {
		earlier, err := r.dropBefore(ctx, find, search.Request{Filter: filter, Before: &at.position})
		if errors.Is(err, errNoDrop) || err == nil && earlier.Time.Before(filter.Since) {
			break
		}
		if err != nil {
			return fmt.Errorf("it is unknown whether %s was also dropped before %s: %w. If that is the DROP that you "+
				"mean, add --before-gtid %[2]s", r.From, last.GTID, err)
		}
		if at = earlier; at.renamedBy == "" && !at.idle {
			all = append(all, at.Drop)
		}
	}
	if len(all) > 1 {
		return &DroppedAgain{r.From, all}
	}
	return nil
}

// removal is a Drop, and what the binlog around it shows.
type removal struct {
	Drop
	position binlog.Position
	// laterDDL means that the range has DDL of the table after it.
	laterDDL bool
	// unread says why the search may have missed a later one.
	unread string
	// The table did not exist then: the transaction renamedBy had renamed it, or with idle, it had never existed.
	renamedBy string
	idle      bool
}

func (d *removal) set(m search.Match) { d.GTID, d.Time, d.position = m.GTID, m.Time, m.Position }

var errNoDrop = errors.New("no DROP")

// dropBefore returns the last removal in the range of a search, or errNoDrop.
func (r Request) dropBefore(ctx context.Context, find Search, in search.Request) (d removal, err error) {
	var found search.Match
	err = find.recent(ctx, in, func(l search.Line) error {
		if l.Note != nil && l.Note.Incomplete {
			d.unread = l.Note.Text
		}
		if l.Match != nil && l.Match.Time.Before(in.Since) {
			return errNoDrop
		}
		if l.Match == nil || l.Match.Abandoned || !r.changedBy(l.Match) {
			return nil
		}
		i := slices.IndexFunc(l.Match.Statements, func(s search.Statement) bool { return droppedBy(r.From, s) })
		if i < 0 {
			d.laterDDL = true
			return nil
		}
		found, d.Statement = *l.Match, l.Match.Statements[i].Text
		return errFound
	})
	if !errors.Is(err, errFound) {
		return d, cmp.Or(err, errNoDrop)
	}
	found = r.effective(ctx, find, found, &d)
	err = ctx.Err()
	if _, database := drops(d.Statement); database && err == nil && d.renamedBy == "" {
		found, err = firstPart(ctx, r.From, find, found)
	}
	d.set(found)
	return d, err
}

// changedBy reports whether a match is about the request. The search itself ignores the case of names.
func (r Request) changedBy(m *search.Match) bool {
	names, unknown := []string{}, m.More
	for _, t := range m.Tables {
		names = append(names, t.Schema+"."+t.Name)
	}
	for _, s := range m.Statements {
		names, unknown = append(names, s.Tables...), unknown || len(s.Tables) == 0 && !s.Comment
	}
	return unknown || slices.ContainsFunc(names, r.isNamed)
}

// isNamed reports whether a name in a match means the requested table, or a table of the requested database.
func (r Request) isNamed(name string) bool {
	if r.ignoresCase {
		name = strings.ToLower(name)
	}
	table, own := strings.CutPrefix(name, r.From.Schema+".")
	return own && (r.From.IsDatabase() || table == "*" || table == r.From.Table)
}

// effective returns the DROP that has removed something, and describes it in d. A server also logs a DROP IF EXISTS
// that finds nothing, and a DROP DATABASE does not name its tables. The change before such a statement tells.
func (r Request) effective(ctx context.Context, find Search, drop search.Match, d *removal) search.Match {
	certain := func() bool {
		return !begins(d.Statement, "DROP TABLE IF EXISTS", "DROP SEQUENCE IF EXISTS", "DROP DATABASE", "DROP SCHEMA",
			"CREATE OR REPLACE")
	}
	if certain() {
		return drop
	}
	whole := true // the search has seen all that the source has ever logged
	before, filter := drop.Position, search.Filter{Tables: []string{r.From.Quoted()}}
	// After any other error, the older binlog is unknown, and the present candidate is the best one.
	err := find.recent(ctx, search.Request{Filter: filter, Before: &before}, func(l search.Line) error {
		m := l.Match
		whole = whole && (l.Note == nil || l.Note.Code != search.NoteOldest && l.Note.Code != search.NoteGap)
		if m == nil || m.Abandoned || !r.changedBy(m) {
			return nil
		}
		if len(m.Statements) != 1 {
			return errFound
		}
		s := m.Statements[0]
		if !r.From.IsDatabase() && !m.More && begins(s.Text, "RENAME") && r.renamedAway(s.Tables) {
			d.renamedBy = m.GTID
		}
		if !begins(s.Text, "DROP") || !droppedBy(r.From, s) {
			return errFound
		}
		drop, d.Statement = *m, s.Text
		if certain() {
			return errFound
		}
		return nil
	})
	d.idle = err == nil && whole
	return drop
}

// renamedAway reports whether the requested name is free after a RENAME TABLE with these old and new names.
func (r Request) renamedAway(names []string) (free bool) {
	for i, name := range names {
		if r.isNamed(name) {
			free = i%2 == 0
		}
	}
	return free
}

// longestDrop limits the search for the parts of a DROP DATABASE.
const longestDrop = 24 * time.Hour

// firstPart returns the first transaction of a DROP DATABASE. MySQL first logs a DROP TABLE IF EXISTS for each
// table that is not InnoDB. An operator's own statement looks the same. Taking it for a part loses no rows,
// because any other change ends the search.
func firstPart(ctx context.Context, n lexer.TableName, find Search, drop search.Match) (search.Match, error) {
	first, filter := drop, search.Filter{Tables: []string{n.Quoted()}, Since: drop.Time.Add(-longestDrop)}
	err := find.recent(ctx, search.Request{Filter: filter, Before: &drop.Position}, func(l search.Line) error {
		m := l.Match
		if m == nil {
			return nil
		}
		if m.Abandoned || m.Connection != drop.Connection || len(m.Statements) != 1 || m.Time.Before(filter.Since) ||
			!strings.HasPrefix(m.Statements[0].Text, "DROP TABLE IF EXISTS ") { // the server's own words
			return errFound
		}
		first = *m
		return nil
	})
	if err == nil || errors.Is(err, errFound) {
		return first, nil
	}
	return first, fmt.Errorf("%w. The DROP was found, and --before-gtid %s restores the data from before it. On "+
		"MySQL, check that the plan then lists your non-InnoDB tables", err, first.GTID)
}

// drops reports whether a statement removes all rows of its targets, and whether the target is a database.
func drops(statement string) (all, database bool) {
	e := (&scan.Statement{Text: statement}).Effect()
	return e.Drops, e.Drops && len(e.Tables) == 1 && e.Tables[0].Table == ""
}

// otherMoment says how an operator finds another moment.
func otherMoment(n lexer.TableName) string {
	return fmt.Sprintf("`kingbus binlog search --kind ddl,truncate --table %s` shows its history; "+
		"--before-gtid or --to names a moment", input.Shell(n.String()))
}

// droppedBy reports whether a statement that the search has matched removes all rows.
func droppedBy(n lexer.TableName, s search.Statement) bool {
	all, database := drops(s.Text)
	return database || all && !n.IsDatabase()
}
