package scan

import (
	"context"
	"slices"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// This file completes the suspects of a Follower with the answers to its questions.

// Definitions shows what the binlog lacks about the tables of a server. instance.Definitions implements it, and
// describes the methods.
type Definitions interface {
	Order(context.Context, lexer.TableName) (instance.Order, error)
	Implicits(context.Context, lexer.TableName) ([]instance.Implicit, error)
	Children(context.Context) (instance.Children, error)
}

// Before returns the suspects that a server shows which has yet to apply the events. It knows the triggers and keys
// that they remove, but not the tables that they create or rename. So After can find more.
func (f *Follower) Before(ctx context.Context, d Definitions) (Suspects, error) {
	all := slices.Clone(f.suspects)
	for _, n := range f.numbered {
		if n.original.Table == "" {
			continue
		}
		order, err := d.Order(ctx, n.original)
		if err != nil {
			return nil, err
		}
		if order == instance.Unordered {
			all.Add(n.Suspect)
		}
	}
	return f.withChanges(ctx, d, all, false)
}

// After returns the suspects that a server shows which has applied exactly the events.
func (f *Follower) After(ctx context.Context, d Definitions) (Suspects, error) {
	all := slices.Clone(f.suspects)
	for _, n := range f.numbered {
		switch order, err := n.order(ctx, d); {
		case err != nil:
			return nil, err
		case order == instance.Unseen:
			n.Why = "defines AUTO_INCREMENT in a table whose keys the account cannot see without REFERENCES"
			all.Add(n.Suspect)
		case order == instance.Unordered:
			all.Add(n.Suspect)
		}
	}
	return f.withChanges(ctx, d, all, true)
}

// Asks reports whether the suspects depend on a server. Otherwise, After finds nothing that Before has not.
func (f *Follower) Asks() bool { return len(f.numbered)+len(f.changes) > 0 }

// maxAnswered limits the questions about keys that Take keeps.
const maxAnswered = 1000

// Take returns the suspects since its last call, for a server that is ahead of the events. The caller lets them follow
// later statements, with Effect.After. After an error, it can call Take again.
//
// A question about keys stays, because a later statement may have added the key that the server shows, or may have
// renamed the table.
func (f *Follower) Take(ctx context.Context, d Definitions) (Suspects, error) {
	isNew := func(n numbering) bool { return !n.answered }
	if len(f.suspects)+len(f.changes) == 0 && !slices.ContainsFunc(f.numbered, isNew) {
		return nil, nil
	}
	all := slices.Clone(f.suspects)
	var open []numbering
	for _, n := range f.numbered {
		if isNew(n) {
			order, err := n.order(ctx, d)
			if err != nil {
				return nil, err
			}
			if order == instance.Unordered {
				all.Add(n.Suspect)
				continue
			}
		}
		n.answered = true
		open = append(open, n)
	}
	all, err := f.withChanges(ctx, d, all, true)
	if err == nil {
		f.suspects, f.changes, f.index, f.numbered = nil, nil, nil, open[max(0, len(open)-maxAnswered):]
	}
	return all, err
}

// order returns the worst order that the tables may have had at the statement, by a server that has applied it.
func (n numbering) order(ctx context.Context, d Definitions) (instance.Order, error) {
	worst := instance.Unseen
	for _, table := range n.Tables {
		order, err := d.Order(ctx, table)
		switch {
		case err != nil, order == instance.Unordered, order == instance.ByUniqueKey && n.onlyPrimary:
			return instance.Unordered, err
		case order != instance.Unseen:
			worst = order
		}
	}
	return worst, nil
}

// withChanges adds the suspects for the changes of rows. applied means that the server has the later names, too.
func (f *Follower) withChanges(ctx context.Context, d Definitions, all Suspects, applied bool) (Suspects, error) {
	for _, c := range f.changes {
		names, answer := []lexer.TableName{c.table}, c.runs
		if applied {
			names = union(names, c.Tables)
		}
		if c.on == "" {
			answer = c.reaches
		}
		x, err := answer(ctx, d, names)
		if err != nil {
			return nil, err
		}
		x.Recurs = true
		if x.Why != "" && (x.More || len(x.Tables) > 0) {
			all.Add(x)
		}
	}
	return all, nil
}

// reaches returns the children of a replaced parent with some names.
func (c change) reaches(ctx context.Context, d Definitions, names []lexer.TableName) (Suspect, error) {
	children, err := d.Children(ctx)
	x := c.Suspect
	x.Why, x.Replaced = "has replaced a parent row, whose children MySQL 9.7 keeps only at the source", true
	x.Tables = nil
	for _, parent := range names {
		x.Tables = union(x.Tables, children.Below(parent))
	}
	return x, err
}

// runs looks for a trigger or a default that can give another value at each run. Without one, the result has no Why.
func (c change) runs(ctx context.Context, d Definitions, names []lexer.TableName) (Suspect, error) {
	x := c.Suspect
	if c.table.Table == "" {
		x.Tables, x.More = nil, true
	}
	for _, table := range names {
		all, err := d.Implicits(ctx, table)
		if err != nil {
			return x, err
		}
		for _, i := range all {
			if !slices.Contains(i.On, string(c.on)) {
				continue
			}
			switch why := (&Statement{Text: i.Text}).whole().varyingValue(); {
			case why == "":
			case i.Trigger.Table != "": // it can change any table
				x.Why, x.More = "fires the trigger "+i.Trigger.Quoted()+" that "+why, true
				return x, nil
			case x.Why == "":
				x.Why = "may take a default that " + why
			}
		}
	}
	return x, nil
}
