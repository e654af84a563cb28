package scan

import (
	"slices"
	"time"

	"kingbus/internal/mysql/lexer"
)

// Limits of Suspects. Further tables share one entry for each reason.
const (
	maxSuspects = 100
	maxGTIDs    = 100
)

// Suspect stands for the statements that can give each server its own rows, in the same tables and for the same reason.
type Suspect struct {
	// Why follows the words "the statement".
	Why string
	// Tables may have those rows by now. More means that any other table may, too.
	Tables []lexer.TableName
	More   bool
	// Recurs means that the statements change rows, so an application may repeat them all day.
	Recurs bool
	// Replaced means that the Tables are the children of a REPLACE: see Replaces.
	Replaced bool
	// Count is the number of the statements. GTIDs has the first transactions, and Time is that of the very first.
	Count int
	GTIDs []string
	Time  time.Time

	named []lexer.TableName // by the statements
}

// SuspectOf returns the Suspect for one statement of a transaction.
func SuspectOf(tx *Transaction, why string, tables ...lexer.TableName) Suspect {
	return Suspect{Why: why, Tables: slices.Clone(tables), Count: 1, GTIDs: []string{tx.GTID.String()}, Time: tx.Time}
}

// join adds the statements and the tables of another Suspect.
func (x *Suspect) join(other Suspect) {
	if x.Count == 0 {
		x.Time = other.Time
	}
	x.Count, x.Tables = x.Count+other.Count, union(x.Tables, other.Tables)
	if len(x.GTIDs) < maxGTIDs {
		x.GTIDs = union(x.GTIDs, other.GTIDs)
		x.GTIDs = x.GTIDs[:min(len(x.GTIDs), maxGTIDs)]
	}
}

// union returns a list with those elements of another one that it lacks. It changes neither.
func union[T comparable](list, more []T) []T {
	list = slices.Clip(list)
	for _, x := range more {
		if !slices.Contains(list, x) {
			list = append(list, x)
		}
	}
	return list
}

// Suspects is a list of bounded size, the oldest first.
type Suspects []Suspect

// Add adds statements.
func (l *Suspects) Add(x Suspect) {
	alike := func(old Suspect) bool {
		return old.Why == x.Why && old.More == x.More && slices.Equal(old.named, x.Tables)
	}
	if len(*l) >= maxSuspects && !slices.ContainsFunc(*l, alike) {
		x.Tables, x.More = nil, true
	}
	i := slices.IndexFunc(*l, alike)
	if i < 0 {
		i = len(*l)
		*l = append(*l, Suspect{Why: x.Why, More: x.More, Recurs: x.Recurs, Replaced: x.Replaced, named: x.Tables})
	}
	(*l)[i].join(x)
}

// Move lets the entries follow their rows through a statement. An entry ends with its last table.
func (l *Suspects) Move(e Effect) {
	for i, x := range *l {
		(*l)[i].Tables = e.After(x.Tables)
	}
	*l = slices.DeleteFunc(*l, func(x Suspect) bool { return len(x.Tables) == 0 && !x.More })
}

// Names reports whether a table, or its whole database, is among the Tables of the statement.
func (e Effect) Names(n lexer.TableName) bool {
	return slices.Contains(e.Tables, n) || slices.Contains(e.Tables, lexer.TableName{Schema: n.Schema})
}

// After returns the tables that have the rows of some tables after the statement. If it moves a name that differs only
// in its case, both tables count, because servers can ignore the case. After does not change its argument.
func (e Effect) After(tables []lexer.TableName) []lexer.TableName {
	if !e.Drops && len(e.Moves) == 0 {
		return tables
	}
	after := slices.DeleteFunc(slices.Clone(tables), func(n lexer.TableName) bool {
		if e.Drops {
			return !e.Unknown && e.Object != OtherObject && e.Names(n)
		}
		// Without Renames, the table keeps its other partitions.
		return e.Renames && slices.ContainsFunc(e.Moves, func(m Move) bool { return m.From == n })
	})
	for _, m := range e.Moves {
		if (Effect{Tables: tables}).Touches(m.From.Schema, m.From.Table) && !slices.Contains(after, m.To) {
			after = append(after, m.To)
		}
	}
	return after
}
