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
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/search"
	binlogs "kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
)

// Search is search.Searcher.Run.
type Search func(context.Context, search.Request, bool, func(search.Line) error) error

// recent runs a search whose Since only saves time. Finding that time reads an old file, which may be corrupt.
// Without Since, each can end the search before it comes to that file.
func (find Search) recent(ctx context.Context, r search.Request, each func(search.Line) error) error {
	matched := false
	err := find(ctx, r, true, func(l search.Line) error {
		matched = matched || l.Match != nil
		return each(l)
	})
	if matched || !binlogs.IsCorrupt(err) {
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

// FindDrop returns the last statement that has dropped or truncated a table, or dropped a database. Several
// tables must have the same one: the moment of the earliest would lose the later rows of the others.
func (r Request) FindDrop(ctx context.Context, find Search) (all Drop, _ error) {
	names := r.each(r.From)
	for i, n := range names {
		d, err := Request{From: n, ignoresCase: r.ignoresCase}.findDrop(ctx, find)
		if err != nil {
			return d, err
		}
		if i > 0 && d.GTID != all.GTID {
			return d, fmt.Errorf("%s was removed by %s, and %s by %s. Restore each table with a command of its own, "+
				"or name one moment for all with --before-gtid", names[0], all.GTID, n, d.GTID)
		}
		d.Warnings = slices.Compact(slices.Concat(all.Warnings, d.Warnings))
		all = d
	}
	return all, nil
}

func (r Request) findDrop(ctx context.Context, find Search) (d Drop, err error) {
	n, later := r.From, 0
	var found search.Match
	err = find(ctx, search.Request{Filter: definitions(n)}, true, func(l search.Line) error {
		if l.Note != nil && l.Note.Incomplete {
			d.Warnings = append(d.Warnings, "a later DROP may be missing: "+l.Note.Text)
		}
		if l.Match == nil || l.Match.Abandoned || !r.changedBy(l.Match) {
			return nil
		}
		i := slices.IndexFunc(l.Match.Statements, func(s search.Statement) bool { return droppedBy(n, s) })
		if i < 0 {
			later++
			return nil
		}
		found, d.Statement = *l.Match, l.Match.Statements[i].Text
		return errFound
	})
	if errors.Is(err, errFound) {
		if found, err = r.effective(ctx, find, found, &d); err != nil {
			return d, err
		}
		err = errFound
	}
	if _, database := drops(d.Statement); database && errors.Is(err, errFound) {
		found, err = firstPart(ctx, n, find, found)
		err = cmp.Or(err, errFound)
	}
	d.GTID, d.Time = found.GTID, found.Time
	switch {
	case err == nil && n.IsDatabase():
		return d, fmt.Errorf("the binlog has no DROP DATABASE of %s. %s", n.Schema, otherMoment(n))
	case err == nil:
		return d, fmt.Errorf("the binlog has no DROP or TRUNCATE of %s. %s", n, otherMoment(n))
	case !errors.Is(err, errFound):
		return d, fmt.Errorf("search for the DROP of %s: %w", n, err)
	case later > 0:
		d.Warnings = append(d.Warnings, fmt.Sprintf("%s has later DDL, too. %s", n, otherMoment(n)))
	}
	return d, nil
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
func (r Request) effective(ctx context.Context, find Search, drop search.Match, d *Drop) (search.Match, error) {
	certain := func() bool {
		return !begins(d.Statement, "DROP TABLE IF EXISTS", "DROP SEQUENCE IF EXISTS", "DROP DATABASE", "DROP SCHEMA")
	}
	if certain() {
		return drop, nil
	}
	var renamed error
	before, filter := drop.Position, search.Filter{Tables: []string{r.From.Quoted()}}
	// After any other error, the older binlog is unknown, and the present candidate is the best one.
	_ = find(ctx, search.Request{Filter: filter, Before: &before}, true, func(l search.Line) error {
		m := l.Match
		if m == nil || m.Abandoned || !r.changedBy(m) {
			return nil
		}
		if len(m.Statements) != 1 {
			return errFound
		}
		s := m.Statements[0]
		if !r.From.IsDatabase() && !m.More && begins(s.Text, "RENAME") && r.renamedAway(s.Tables) {
			renamed = fmt.Errorf("%s did not exist at its last DROP, because %s has renamed it. --before-gtid %[2]s "+
				"restores it as it was then", r.From, m.GTID)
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
	return drop, cmp.Or(ctx.Err(), renamed)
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
