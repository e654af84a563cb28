package roster

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/health/distrust"
)

// An application can repeat a statement all day that may give each server its own values, but never does. No comparison
// could end that suspicion. So after an equal result, a record of the reason distrust.Repeated takes its place. That
// record blocks nothing, and takes in the repetitions. Its Since is the beginning of that comparison, and its Found the
// end. DDL never counts as a repetition.

// RepeatEvery is the time between two comparisons for a statement that recurs.
const RepeatEvery = time.Hour

// Recurred reports whether a record of the reason distrust.Repeated has taken in a statement since its comparison.
func Recurred(x distrust.Record) bool { return x.Recurs.After(x.Since) }

// recurs reports whether the cause of a record has come twice, or has followed another one within RepeatEvery.
func (r *Roster) recurs(x distrust.Record) bool {
	return slices.ContainsFunc(r.Wrong.Records, func(old distrust.Record) bool {
		if old.ID == x.ID {
			return !old.Recurs.IsZero()
		}
		return old.Reason == distrust.OwnValues && old.IsOf(x.UUID) && old.Covers(x.Scope) &&
			old.Until.Before(x.Found) && x.Found.Sub(old.Until) < RepeatEvery
	})
}

// withRepeated returns the table after a comparison that may have settled all tables of a cause that recurs.
func (r *Roster) withRepeated(t distrust.Table, w Work, c ComparedTables, now time.Time) distrust.Table {
	x := w.Record
	switch {
	case !x.Without(w.Settled).Empty():
		return t
	case x.Reason == distrust.Repeated:
		t = t.End(func(old distrust.Record) bool { return old.ID == x.ID }, now)
	case x.Reason != distrust.OwnValues || !x.IsOf(c.Replica) || !r.recurs(x):
		return t
	default:
		t = t.Equalled(x, x.Scope, c.Source, now)
	}
	next := distrust.Record{
		Reason: distrust.Repeated, UUID: x.UUID, Server: x.Server, Scope: x.Scope, Text: x.Text, Since: c.Began,
		Pending: true,
	}
	for _, old := range r.Wrong.Records {
		if old.ID == x.ID && old.Open() {
			next.Recurs = old.Recurs
			next.Scope = next.Join(old.Scope) // a table may have got another name
		}
	}
	if !x.IsOf(c.Replica) { // the source applies no statements
		return t
	}
	return t.Add(next, now)
}

// EndRepeated ends the records of the reason distrust.Repeated that match. Their tables are suspect again if the
// statement has recurred since their comparison.
func (s *Store) EndRepeated(ctx context.Context, matches func(distrust.Record) bool) error {
	ends := func(x distrust.Record) bool { return x.Open() && x.Reason == distrust.Repeated && matches(x) }
	if !slices.ContainsFunc(s.Now().Wrong.Records, ends) {
		return nil
	}
	return s.ChangeWrong(ctx, func(_ *Roster, t distrust.Table, now time.Time) distrust.Table {
		before := t.Records
		t = t.End(ends, now)
		for _, x := range before {
			if ends(x) && Recurred(x) {
				x.Reason, x.Origin, x.Found, x.Pending = distrust.OwnValues, x.ID+" again", time.Time{}, false
				t = t.Suspect(x, now)
			}
		}
		return t
	})
}
