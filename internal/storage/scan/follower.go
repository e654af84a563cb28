package scan

import (
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/archive/tablelist"
)

// MaxFollowedEvent is the Reader.MaxEvent that a Follower needs.
const MaxFollowedEvent = 2 * MaxStatement

// maxFollowed limits each list of tables in a Follower.
const maxFollowed = 1 << 16

// Follower finds the tables in which a replica or a replay can get other rows than the source has. It takes the
// events of the binlog in their order, and does no I/O. It needs only the names in TABLE_MAP events, so its Reader
// can have NoTables.
//
// The text of a statement does not always decide that, because the binlog lacks keys, triggers and defaults. For such
// statements, the Follower keeps a question about the table. Before, After and Take get the answers from the caller's
// Definitions, and return the suspect tables.
//
// The zero value is ready. The exported fields may change between two transactions.
type Follower struct {
	// Lower means that the servers store all names in lower case.
	Lower bool
	// Replaces makes the children of a replaced row suspect: see the type Replaces.
	Replaces bool
	// Hidden reports whether a table may get any values in statement format, and has no triggers. It may be nil.
	Hidden func(lexer.TableName) bool

	suspects Suspects
	empty    emptyTables
	varied   variedTables
	// numbered has the tables with rows whose AUTO_INCREMENT column was defined again.
	numbered []numbering
	// rekeyed has the folded names of the tables that may have other keys than before the first event.
	rekeyed map[lexer.TableName]bool
	// changes has the tables whose definitions decide about a change of rows. index has their places in that list.
	changes []change
	index   map[subject]int

	// These describe the transaction at this position. insertID is about its next statement.
	at       binlog.Position
	mapped   map[uint64]lexer.TableName // by their ids
	replaces Replaces
	insertID bool
}

// numbering is the question whether a table had a key that orders its rows: see keyChange.
type numbering struct {
	Suspect
	// original is the name under which a server has those keys before the first event, or zero.
	original lexer.TableName
	// onlyPrimary means that a unique key may be newer than the statement. answered means that Take has asked.
	onlyPrimary, answered bool
}

// subject is a kind of change to a table. A zero table stands for any table.
type subject struct {
	table lexer.TableName
	// on is the kind of the triggers that a change in statement format fires, or "" for a REPLACE in row format.
	on Kind
}

// change is the question what a subject has run, or has reached. Its Tables have the present names of the table.
type change struct {
	subject
	Suspect
}

// Needs reports whether the Follower has to see the events of the next frame. If not, it has taken the frame's list.
func (f *Follower) Needs(frame *Frame) bool {
	const both = tablelist.Deletes | tablelist.Inserts
	for s := range frame.Statements() {
		if s.Effect().Kind != Other {
			return true
		}
	}
	for name, changes := range frame.Tables() {
		if f.Replaces && changes&both == both {
			return true
		}
		f.empty.remove(name)
	}
	return false
}

// Event takes the next event. For DDL and TRUNCATE, it returns the effect, with the names that the servers store.
// Otherwise, it returns nil.
func (f *Follower) Event(tx *Transaction, e *Event) *Effect {
	const insertID = 2 // the type of an INTVAR event
	if tx.Position != f.at {
		f.at, f.replaces, f.insertID = tx.Position, Replaces{}, false
		clear(f.mapped)
	}
	switch {
	case e.Header.Type == binlog.TypeTableMap && (f.Replaces || len(f.empty.names) > 0):
		f.tableMap(e.Data)
	case e.Change != "" && f.Replaces:
		f.rows(tx, *e)
	case e.Header.Type == binlog.TypeIntvar && len(e.Data) > binlog.HeaderSize:
		f.insertID = f.insertID || e.Data[binlog.HeaderSize] == insertID
	case e.Statement != nil && !e.Statement.Comment:
		return f.statement(tx, e.Statement)
	}
	return nil
}

// tableMap takes a TABLE_MAP event. A server refuses one that ends before its names.
func (f *Follower) tableMap(event []byte) {
	r := binlog.Reader{Rest: event[min(len(event), binlog.HeaderSize):]}
	id := r.Uint(6)
	r.Bytes(2)
	name := lexer.TableName{Schema: string(r.Bytes(r.Uint(1)))}
	r.Bytes(1)
	name.Table = string(r.Bytes(r.Uint(1)))
	f.empty.remove(name)
	if f.mapped == nil || len(f.mapped) >= maxFollowed {
		f.mapped = map[uint64]lexer.TableName{}
	}
	f.mapped[id] = name
}

// rows looks for a REPLACE in a rows event.
func (f *Follower) rows(tx *Transaction, e Event) {
	name, known := f.mapped[rows.TableID(e.Data)]
	e.Table = &rows.Table{Schema: name.Schema, Name: name.Table}
	if parent, replaced := f.replaces.Next(&e); replaced && known {
		f.ask(tx, subject{table: parent})
	}
}

func (f *Follower) statement(tx *Transaction, s *Statement) *Effect {
	e, insertID := s.Effect(), f.insertID
	f.insertID = false
	if f.Lower {
		for i, n := range e.Tables {
			e.Tables[i] = folded(n)
		}
		for i, m := range e.Moves {
			e.Moves[i] = Move{folded(m.From), folded(m.To)}
		}
	}
	switch {
	case e.Kind == DDL, e.Kind == Truncate:
		f.define(tx, s, e, s.unrepeatable(insertID))
		return &e
	case e.Kind.ChangesRows() && !f.hides(e):
		f.write(tx, s, e, s.unrepeatable(insertID))
	default:
		for _, n := range e.Tables {
			f.empty.remove(n)
		}
	}
	return nil
}

// hides reports whether a statement changes only hidden tables.
func (f *Follower) hides(e Effect) bool {
	return f.Hidden != nil && !e.Unknown && !slices.ContainsFunc(e.Tables, func(n lexer.TableName) bool {
		return !f.Hidden(n)
	})
}

// write takes a change of rows in statement format. why is the result of unrepeatable.
func (f *Follower) write(tx *Transaction, s *Statement, e Effect, why string) {
	f.empty.names = nil // its triggers, views and functions can fill any table
	if why == "" {
		why = f.varied.readBy(s, e)
	}
	if why != "" {
		f.varied.add(e.Tables)
		x := SuspectOf(tx, why, e.Tables...)
		x.More, x.Recurs = e.Unknown, true
		f.suspects.Add(x)
	}
	tables := e.Tables
	switch {
	case e.Unknown && why != "":
		return
	case e.Unknown:
		tables = []lexer.TableName{{}}
	}
	for _, on := range s.fires(e.Kind) {
		for _, n := range tables {
			f.ask(tx, subject{n, on})
		}
	}
}

// untracked is the reason for a statement whose question finds no room.
const untracked = "changes one of more tables than kingbus keeps track of"

// ask adds a statement to the question about its subject.
func (f *Follower) ask(tx *Transaction, about subject) {
	x := SuspectOf(tx, "", about.table)
	i, known := f.index[about]
	switch {
	case known:
	case len(f.changes) >= maxFollowed:
		x.Why, x.Tables, x.More = untracked, nil, true
		f.suspects.Add(x)
		return
	default:
		if f.index == nil {
			f.index = map[subject]int{}
		}
		i = len(f.changes)
		f.index[about], f.changes = i, append(f.changes, change{subject: about})
	}
	f.changes[i].join(x)
}

// define takes DDL or TRUNCATE. why is the result of unrepeatable.
func (f *Follower) define(tx *Transaction, s *Statement, e Effect, why string) {
	keys := s.keyChange()
	imports, _ := s.UsesFiles()
	wasEmpty := keys.alters && !imports && !e.Unknown && len(e.Tables) > 0 && f.empty.has(e.Tables[0])
	contents := s.Contents()
	if contents.Query && why == "" {
		why = f.varied.readBy(s, e)
	}
	if e.Unknown || contents.Unknown || contents.Query {
		f.empty.names = nil
	} else {
		f.empty.follow(s, e, imports)
	}
	if len(e.Tables) == 0 {
		return
	}
	f.followKeys(e.Tables[0], keys)
	if keys.numbers && why == "" && !wasEmpty && !keys.dropsPrimary {
		f.number(tx, e.Tables[0], keys)
	}
	f.move(e, keys)
	if why != "" && contents.Query {
		f.varied.add(e.Tables)
	}
	if why != "" && !wasEmpty {
		x := SuspectOf(tx, why, e.Tables...)
		x.More = e.Unknown
		if len(e.Moves) > 0 { // ALTER TABLE can also rename its table
			x.Tables = e.After(e.Tables[:1])
		}
		f.suspects.Add(x)
	}
}

const numbersKeyless = "defines AUTO_INCREMENT in a table without a primary key"

// number takes a MODIFY or CHANGE that defines an AUTO_INCREMENT column in a table with rows.
func (f *Follower) number(tx *Transaction, table lexer.TableName, keys keyChange) {
	n := numbering{Suspect: SuspectOf(tx, numbersKeyless, table), onlyPrimary: keys.addsUnique}
	if !f.rekeyed[folded(table)] && len(f.rekeyed) < maxFollowed {
		n.original = table
	}
	switch {
	case keys.addsPrimary:
		f.suspects.Add(n.Suspect)
	case len(f.numbered) >= maxFollowed:
		n.Why = untracked
		f.suspects.Add(n.Suspect)
	default:
		f.numbered = append(f.numbered, n)
	}
}

// followKeys applies a statement to the earlier questions about the keys of its table. A server is asked later, so it
// may show a key that this statement has added.
func (f *Follower) followKeys(table lexer.TableName, keys keyChange) {
	if !keys.addsPrimary && !keys.dropsPrimary && !keys.addsUnique {
		return
	}
	open := f.numbered[:0]
	for _, n := range f.numbered {
		switch {
		case !(Effect{Tables: n.Tables}).Touches(table.Schema, table.Table):
		case keys.addsPrimary:
			f.suspects.Add(n.Suspect)
			continue
		case keys.dropsPrimary && len(n.Tables) == 1 && n.Tables[0] == table:
			continue
		case !n.onlyPrimary:
			n.onlyPrimary, n.answered = true, false
		}
		open = append(open, n)
	}
	f.numbered = open
}

// move lets the suspects and the questions follow their tables.
func (f *Follower) move(e Effect, keys keyChange) {
	if f.rekeyed == nil {
		f.rekeyed = map[lexer.TableName]bool{}
	}
	if !keys.alters || keys.addsPrimary || keys.addsUnique || len(e.Moves) > 0 {
		for _, n := range e.Tables[:min(len(e.Tables), maxFollowed-len(f.rekeyed))] {
			f.rekeyed[folded(n)] = true
		}
	}
	if !e.Drops && len(e.Moves) == 0 {
		return
	}
	f.suspects.Move(e)
	f.varied = e.After(f.varied)
	for i, c := range f.changes { // such a question outlasts its table, because it can concern others
		f.changes[i].Tables = e.After(c.Tables)
	}
	for i, n := range f.numbered {
		after := e.After(n.Tables)
		f.numbered[i].Tables, f.numbered[i].answered = after, n.answered && slices.Equal(after, n.Tables)
	}
	f.numbered = slices.DeleteFunc(f.numbered, func(n numbering) bool { return len(n.Tables) == 0 })
}
