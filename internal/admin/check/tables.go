package check

import (
	"context"
	"slices"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/settings/account"
)

// Tables is what the source has under the names in table grants and in hidden-statement-tables.
type Tables struct {
	// Unmatched are the grants that match no table.
	Unmatched account.TableGrants
	// Listed has those of hidden-statement-tables that exist.
	Listed []ListedTable
}

// ListedTable is a table of hidden-statement-tables.
type ListedTable struct {
	Name     string
	View     bool
	Triggers []string
	// Grant has the statements that let kingbus see the triggers. It is nil if kingbus sees them.
	Grant []string
	// Query lists the triggers for an account that sees them.
	Query string
}

// InspectTables looks up granted and listed tables at the source.
func InspectTables(ctx context.Context, c instance.Conn, granted, listed account.TableGrants) (Tables, error) {
	finder, err := instance.NewTableFinder(ctx, c)
	if err != nil {
		return Tables{}, err
	}
	var found Tables
	for _, g := range granted.With(listed...) {
		t, err := finder.Find(ctx, g.Database, g.Table)
		if err != nil {
			return Tables{}, err
		}
		if (t == nil || t.View) && slices.Contains(granted, g) { // the binlog has no rows of views
			found.Unmatched = append(found.Unmatched, g)
		}
		if t == nil || !slices.Contains(listed, g) {
			continue
		}
		triggers, all, err := finder.Triggers(ctx, *t)
		if err != nil {
			return Tables{}, err
		}
		l := ListedTable{Name: g.String(), View: t.View, Triggers: triggers, Query: t.TriggersQuery()}
		if !all {
			l.Grant = finder.State.Writing("GRANT TRIGGER ON " + g.SQL() + " TO " + finder.State.Account)
		}
		found.Listed = append(found.Listed, l)
	}
	return found, nil
}

// unmatchedGrants adds the grants of an account that match no table.
func (f *findings) unmatchedGrants(a account.Account, t Tables) {
	unmatched := slices.DeleteFunc(slices.Clone(a.Tables), func(g account.TableGrant) bool {
		return !slices.Contains(t.Unmatched, g)
	})
	if len(unmatched) > 0 {
		f.warn(health.Finding{
			ID: "grant_unmatched", Goals: goals(health.CDC),
			Text: "the account " + a.Name() + " has grants that match no table of the source: " +
				input.Some(unmatched.Strings(), mostNames),
			Next: "unless the tables are yet to be created, correct the names with `kingbus user alter " +
				input.Shell(a.User+"@"+a.Host) + " --tables LIST`, and take a new snapshot",
		})
	}
}

// listedTables adds the tables of hidden-statement-tables through which a statement may write other tables.
func (f *findings) listedTables(source string, g Grants) {
	if g.TablesErr != nil {
		f.warn(health.Finding{
			ID: "tables_unchecked", Goals: goals(health.CDC), Unknown: true,
			Text: "the names in table grants and in hidden-statement-tables were not checked at the source: " +
				verdict.Plain(g.TablesErr.Error()),
			Next: "check again. An account of kingbus needs REFERENCES ON *.* at the source",
		})
	}
	for _, t := range g.Tables.Listed {
		const harm = ", so clients with table grants can miss rows without an error"
		found := health.Finding{
			ID: "hidden_statement_table", Server: source, Goals: goals(health.CDC),
			Text: t.Name + " is in hidden-statement-tables, and ",
			Next: "remove it from that setting. If it has written granted tables, take a new snapshot",
		}
		switch {
		case t.View:
			found.Text += "is a view" + harm
			f.block(found)
		case len(t.Triggers) > 0:
			found.Text += "has triggers (" + input.Some(t.Triggers, mostNames) + ")" + harm
			f.block(found)
		case t.Grant != nil:
			found.Text += "it is unknown whether it has triggers, because kingbus lacks the privilege TRIGGER on it"
			found.Unknown, found.SQL = true, t.Grant
			found.Next = "or verify as an administrator that this query returns no rows: " + t.Query
			f.warn(found)
		}
	}
}
