package distrust

import (
	"crypto/rand"
	"slices"
	"strings"
	"time"
)

// Rows can get another name. An open record follows them while the leader reads the binlog, so that a comparison looks
// at the right tables. A restore connects the names of any record to those at its moment.

// Move means that a statement has given one table the rows of another one. The names are those of a Scope.
type Move struct{ From, To string }

// Connect returns the scope with each name that some moves connect to its tables. It ignores their order and their
// direction, because it is not known at which of them the tables had the names of the scope. It also ignores the case
// of names, as some servers do.
func (s Scope) Connect(moves []Move) Scope {
	var lower Scope
	for _, name := range s.Tables {
		lower.Tables = append(lower.Tables, strings.ToLower(name))
	}
	for grown := true; grown && !s.More; {
		grown = false
		for _, m := range moves {
			from, to := lower.Has(strings.ToLower(m.From)), lower.Has(strings.ToLower(m.To))
			if from == to || s.More {
				continue
			}
			name := m.To
			if to {
				name = m.From
			}
			s, grown = s.Join(Scope{Tables: []string{name}}), true
			lower.Tables = append(slices.Clip(lower.Tables), strings.ToLower(name))
		}
	}
	return s
}

// DDL is a statement that may move or remove the rows of tables. The zero value does neither.
type DDL struct {
	// Changes returns the tables that get rows of a scope, and those of its tables that lose all their rows.
	Changes func(Scope) (added, emptied Scope)
	// Refilled has the names that another table takes over.
	Refilled Scope
	// Source is the UUID of the server that has committed the statement.
	Source string
}

// setAside is the Text of a difference whose table has made room for a copy, as in the repair of one table.
const setAside = "before the table was replaced"

// changes returns the result of Changes for a record that follows its rows. Missing objects have no rows.
func (d DDL) changes(r Record) (added, emptied Scope) {
	if d.Changes == nil || !r.Open() || r.Reason == Missing || len(r.Tables) == 0 {
		return Scope{}, Scope{}
	}
	return d.Changes(r.Scope)
}

// Touches reports whether a statement moves or removes rows of an open record.
func (t Table) Touches(d DDL) bool {
	return slices.ContainsFunc(t.Records, func(r Record) bool {
		added, emptied := d.changes(r)
		return !added.Empty() || !emptied.Empty()
	})
}

// Move returns the table in which the open records have the names of their rows after a statement. The caller changes
// the keys of their reasons alike.
func (t Table) Move(d DDL, now time.Time) Table {
	for _, r := range t.Records {
		added, emptied := d.changes(r)
		if added.Empty() && emptied.Empty() {
			continue
		}
		t.Records = slices.Clone(t.Records)
		i := slices.IndexFunc(t.Records, func(x Record) bool { return x.Open() && x.ID == r.ID })
		switch differs := r.Reason == Compared || r.Reason == Tested; {
		case !differs:
			t.Records[i].Scope = r.Join(added)
			t = t.EndTables(r.ID, emptied, now)
		case !added.Empty():
			t.Records = slices.Replace(t.Records, i, i+1, r.renamed(d, added, emptied, now)...)
		case r.Text == setAside && r.Without(emptied).Empty():
			t.Records[i] = r.repairedFrom(d.Source, now)
			t.Records[i].end(now)
		case !r.Without(emptied).Empty(): // only a comparison ends the last table of a difference
			t = t.EndTables(r.ID, emptied, now)
		}
	}
	return t
}

// renamed returns the records of a difference after a rename. A name that another table takes over stays until a
// comparison, because that table may be a copy of the different rows. The dispute goes with the former rows.
func (r Record) renamed(d DDL, added, emptied Scope, now time.Time) []Record {
	gone := emptied.Without(d.Refilled)
	refilled := emptied.Without(gone)
	if refilled.Empty() || r.Reason != Compared || !r.disputes(d.Source) { // a test has only one record
		r.Scope = r.Without(gone).Join(added)
		return []Record{r}
	}
	copied, former := r.repairedFrom(d.Source, now), r
	copied.ID, copied.Scope, copied.Text = rand.Text(), refilled, ""
	former.ID, former.Text = rand.Text(), setAside
	former.Scope, _ = d.Changes(refilled)
	r.Scope = r.Without(emptied).Join(added.Without(former.Scope))
	return slices.DeleteFunc([]Record{r, copied, former}, Record.Empty)
}
