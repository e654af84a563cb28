package rejoin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// A donor also lacks the tables that applications have dropped or renamed since the failover. The former source would
// have lost these as a replica, too, so they do not prevent its rebuild.

// fate is what the stored transactions have done to an object of a former source.
type fate int

const (
	kept    fate = iota
	removed      // by a transaction that the server has not executed
	unknown      // to the new source, which has created another one with that name
)

// removals is a search in the binlog. It continues at the next look, because it can be long.
type removals struct {
	// executed are the transactions of the server, and missing its objects that the donor lacks.
	executed gtid.Set
	missing  []string
	// folds means that the server ignores the case of names.
	folds bool
	read  gtid.Set
	fates map[string]fate
}

// unexplained returns the first of the missing objects of a server that no stored transaction has removed, or "".
func (a *Automatic) unexplained(ctx context.Context, st instance.State, missing []string) (string, error) {
	last, _ := a.searches.LoadAndDelete(st.UUID)
	if len(missing) == 0 {
		return "", nil
	}
	r, _ := last.(*removals)
	if r == nil || !r.executed.Equal(st.Executed) || !slices.Equal(r.missing, missing) {
		r = &removals{
			executed: st.Executed, missing: missing, read: st.Executed.Clone(), fates: map[string]fate{},
			folds: slices.Contains([]string{"1", "2"}, st.Variables["lower_case_table_names"]),
		}
	}
	a.searches.Store(st.UUID, r)
	err := a.fleet.Binlog(ctx, r.read.Clone(), func(t *scan.Transaction, s *scan.Statement) bool {
		if s != nil {
			r.add(s, r.executed.Contains(t.GTID))
		}
		if !t.GTID.IsZero() {
			r.read.Add(t.GTID)
		}
		return true
	})
	i := slices.IndexFunc(missing, func(name string) bool { return r.fates[name] != removed })
	switch {
	case err != nil:
		return "", &leftError{why: fmt.Sprintf("the donor lacks its %s, and kingbus cannot look for a DROP in the "+
			"binlog: %v", missing[0], err)}
	case i < 0:
		return "", nil
	}
	return missing[i], nil
}

// add takes the next statement. After a crash, the server can have executed one that follows one which it lacks.
func (r *removals) add(s *scan.Statement, executed bool) {
	gone, made := changedNames(s)
	for _, name := range r.missing {
		covers := func(n lexer.TableName) bool { return r.covers(n, name) }
		switch isMade := slices.ContainsFunc(made, covers); {
		case executed && isMade:
			r.fates[name] = kept
		case executed, r.fates[name] != kept:
		case slices.ContainsFunc(gone, covers):
			r.fates[name] = removed
		case isMade:
			r.fates[name] = unknown
		}
	}
}

// changedNames returns the tables, views and databases that a statement clearly drops or renames, and those that it
// creates, or to which it renames.
func changedNames(s *scan.Statement) (gone, made []lexer.TableName) {
	switch e, kind := s.Effect(), s.Type(); {
	case e.Kind != scan.DDL || e.Unknown || s.Cut:
	case strings.HasPrefix(kind, "DROP") && e.Drops:
		gone = e.Tables
	case strings.HasPrefix(kind, "CREATE") && e.Object == scan.DatabaseObject:
		made = []lexer.TableName{{Schema: e.Database}}
	case strings.HasPrefix(kind, "CREATE") && !e.Drops && e.Alter == nil: // neither OR REPLACE nor an index
		ifMissing := func(n lexer.TableName) bool { return !e.Touches(n.Schema, n.Table) }
		made = slices.DeleteFunc(e.Tables, ifMissing)
	default:
		for _, m := range e.Moves {
			// An exchange leaves both names in use, and so does the swap of a table with its new version.
			if !slices.ContainsFunc(e.Moves, func(other scan.Move) bool { return other.To == m.From }) {
				gone = append(gone, m.From)
			}
			if !slices.ContainsFunc(e.Moves, func(other scan.Move) bool { return other.From == m.To }) {
				made = append(made, m.To)
			}
		}
	}
	return gone, made
}

// covers reports whether a name in a statement stands for the name of a mysqlctl.Object.
func (r *removals) covers(n lexer.TableName, object string) bool {
	if r.folds {
		n.Schema, n.Table, object = strings.ToLower(n.Schema), strings.ToLower(n.Table), strings.ToLower(object)
	}
	kind, name, _ := strings.Cut(object, " ")
	switch {
	case n.Table != "":
		return kind == "table" && name == n.Schema+"."+n.Table
	case kind == "database":
		return name == n.Schema
	}
	return kind != "account" && strings.HasPrefix(name, n.Schema+".")
}
