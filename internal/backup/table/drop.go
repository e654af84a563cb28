package table

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/input"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/scan"
	"kingbus/internal/search"
)

// Search is search.Searcher.Run.
type Search func(context.Context, search.Request, bool, func(search.Line) error) error

// Drop is the statement that has dropped or truncated a table.
type Drop struct {
	GTID      string    `json:"gtid"`
	Time      time.Time `json:"time"`
	Statement string    `json:"statement"`
	Warnings  []string  `json:"warnings,omitempty"`
}

var errFound = errors.New("found")

// FindDrop returns the last statement that has dropped or truncated a table, or dropped a database.
func FindDrop(ctx context.Context, find Search, n Name) (d Drop, err error) {
	filter := search.Filter{Tables: []string{n.quoted()}, Kinds: []string{string(scan.DDL), string(scan.Truncate)}}
	later := 0
	err = find(ctx, search.Request{Filter: filter}, true, func(l search.Line) error {
		if l.Note != nil && l.Note.Incomplete {
			d.Warnings = append(d.Warnings, "a later DROP may be missing: "+l.Note.Text)
		}
		if l.Match == nil || l.Match.Abandoned {
			return nil
		}
		i := slices.IndexFunc(l.Match.Statements, n.droppedBy)
		if i < 0 {
			later++
			return nil
		}
		d.GTID, d.Time, d.Statement = l.Match.GTID, l.Match.Time, l.Match.Statements[i].Text
		return errFound
	})
	switch {
	case err == nil && n.whole():
		return d, fmt.Errorf("the binlog has no DROP DATABASE of %s. %s", n.Schema, n.otherMoment())
	case err == nil:
		return d, fmt.Errorf("the binlog has no DROP or TRUNCATE of %s. %s", n, n.otherMoment())
	case !errors.Is(err, errFound):
		return d, fmt.Errorf("search for the DROP of %s: %w", n, err)
	case later > 0:
		d.Warnings = append(d.Warnings, fmt.Sprintf("%s has later DDL, too. %s", n, n.otherMoment()))
	}
	return d, nil
}

// otherMoment says how an operator finds another moment.
func (n Name) otherMoment() string {
	return fmt.Sprintf("`kingbus binlog search --kind ddl,truncate --table %s` shows its history; "+
		"--before-gtid or --to names a moment", input.Shell(n.String()))
}

// droppedBy reports whether a statement that the search has matched removes all rows.
func (n Name) droppedBy(s search.Statement) bool {
	c := lexer.Cursor{Text: s.Text, Tokens: append(lexer.Dialect{}.Tokens(s.Text, 4), lexer.Token{})}
	if c.Accept("TRUNCATE") {
		return !n.whole()
	}
	return c.Accept("DROP", "CREATE OR REPLACE") &&
		(c.Accept("DATABASE", "SCHEMA") || !n.whole() && c.Accept("TABLE", "TABLES", "SEQUENCE", "VIEW"))
}
