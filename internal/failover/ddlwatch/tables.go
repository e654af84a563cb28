package ddlwatch

import (
	"slices"
	"strings"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// DDL cannot give an empty table any values. That case is common: a new installation runs all its migrations, and an
// online schema change alters its copy before it fills it.

const (
	// emptyTime is how long a table is remembered as empty, because the names in rows events cost time meanwhile.
	emptyTime = time.Hour
	maxEmpty  = 10_000
)

// tables follows the statements of the binlog. It does no I/O.
type tables struct {
	// empty has the tables that have got no rows since they were created or truncated. last is when it has got one.
	empty map[lexer.TableName]bool
	last  time.Time
	// numbered has the tables with rows whose AUTO_INCREMENT column was defined again, and that are not suspect.
	// A server is ahead of the binlog, so a later statement may have added the primary key that it has shown.
	numbered map[lexer.TableName]bool
	// lower means that the servers store all names in lower case.
	lower bool
}

// step is what one transaction means for the suspect tables.
type step struct {
	scan.Effect
	// why is the result of Unrepeatable if the statement makes the tables in suspect so, or else "".
	why     string
	suspect distrust.Scope
	// numbered are suspect if they have no primary key, and the children of replaced are. Only a server knows that.
	numbered, replaced []lexer.TableName
}

// withReplaced returns the step with another replaced table. s may be nil.
func (s *step) withReplaced(parent lexer.TableName) *step {
	if s == nil {
		s = new(step)
	}
	if !slices.Contains(s.replaced, parent) {
		s.replaced = append(s.replaced, parent)
	}
	return s
}

const numbersKeyless = "has defined AUTO_INCREMENT in a table without a primary key, or follows such a statement"

// followNumbering completes a step that is not suspect by itself. It needs the empty tables from before the step.
func (t *tables) followNumbering(s *scan.Statement, out *step) {
	if len(out.Tables) == 0 || out.why != "" {
		return
	}
	if t.numbered == nil || len(t.numbered) >= maxEmpty {
		t.numbered = map[lexer.TableName]bool{}
	}
	name, n := folded(out.Tables[0]), s.Numbering()
	switch {
	case out.Drops:
		for _, dropped := range out.Tables {
			delete(t.numbered, folded(dropped))
		}
	case n.DropsPrimary, t.empty[name]:
		delete(t.numbered, name)
	case n.AddsPrimary && (n.Defines || t.numbered[name]):
		delete(t.numbered, name)
		out.why = numbersKeyless
	case n.Defines:
		t.numbered[name], out.numbered = true, []lexer.TableName{out.Tables[0]}
	}
	for _, m := range out.Moves {
		if out.Renames && t.numbered[folded(m.From)] { // the server may no longer have known the former name
			delete(t.numbered, folded(m.From))
			t.numbered[folded(m.To)], out.numbered = true, append(out.numbered, m.To)
		}
	}
}

// write notes that a table has got rows.
func (t *tables) write(n lexer.TableName, at time.Time) {
	if len(t.empty) == 0 {
		return
	}
	delete(t.empty, folded(n))
	if at.Sub(t.last) > emptyTime {
		t.empty = nil
	}
}

// folded lets a statement in another case end the emptiness, because servers can ignore the case.
func folded(n lexer.TableName) lexer.TableName {
	return lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}
}

// follow takes the next statement. It returns nil unless that is DDL or TRUNCATE.
func (t *tables) follow(s *scan.Statement, at time.Time) *step {
	e := s.Effect()
	if t.lower {
		for i, n := range e.Tables {
			e.Tables[i] = folded(n)
		}
		for i, m := range e.Moves {
			e.Moves[i] = scan.Move{From: folded(m.From), To: folded(m.To)}
		}
	}
	if e.Unknown {
		t.empty = nil
	}
	if e.Kind != scan.DDL && e.Kind != scan.Truncate {
		for _, n := range e.Tables {
			t.write(n, at)
		}
		return nil
	}
	out := &step{Effect: e, why: s.Unrepeatable(false)}
	if imports, _ := s.UsesFiles(); out.why != "" && t.empty[folded(e.Tables[0])] && !imports && !e.Drops {
		out.why = ""
	}
	t.followNumbering(s, out)
	if out.why != "" {
		name := e.Tables[len(e.Tables)-1] // ALTER TABLE can also rename it
		out.suspect = distrust.Scope{Tables: []string{nameOf(name)}, More: e.Unknown}
	}
	var empty []lexer.TableName
	for _, m := range e.Moves {
		if e.Renames && t.empty[folded(m.From)] {
			empty = append(empty, m.To)
		}
	}
	if s.LeavesEmpty() {
		empty = e.Tables
	}
	if len(e.Moves) > 0 || e.Drops || out.why != "" {
		for _, n := range e.Tables {
			delete(t.empty, folded(n))
		}
	}
	for _, n := range empty {
		t.add(n, at)
	}
	return out
}

func (t *tables) add(n lexer.TableName, at time.Time) {
	if t.empty == nil || len(t.empty) >= maxEmpty {
		t.empty = map[lexer.TableName]bool{}
	}
	t.empty[folded(n)], t.last = true, at
}

func nameOf(n lexer.TableName) string { return n.Schema + "." + n.Table }

// follows reports whether the tables of a record follow DDL.
func follows(r distrust.Record) bool { return r.Open() && r.Reason == distrust.OwnValues }

// concerns reports whether move changes a table.
func (s *step) concerns(t distrust.Table) bool {
	return slices.ContainsFunc(t.Records, func(r distrust.Record) bool {
		added, ended := s.changes(r.Scope)
		return follows(r) && len(added.Tables)+len(ended.Tables) > 0
	})
}

// changes returns the tables that get the rows of a scope, and those that lose them.
func (s *step) changes(of distrust.Scope) (added, ended distrust.Scope) {
	for _, m := range s.Moves {
		if slices.Contains(of.Tables, nameOf(m.From)) {
			added.Tables = append(added.Tables, nameOf(m.To))
			if s.Renames { // a table keeps its other partitions
				ended.Tables = append(ended.Tables, nameOf(m.From))
			}
		}
	}
	for _, name := range of.Tables {
		named := func(n lexer.TableName) bool {
			return name == nameOf(n) || n.Table == "" && strings.HasPrefix(name, nameOf(n))
		}
		if s.Drops && !s.Unknown && s.Object != scan.OtherObject && slices.ContainsFunc(s.Tables, named) {
			ended.Tables = append(ended.Tables, name)
		}
	}
	return added, ended.Without(added) // two suspect tables can swap their names
}

// move returns the table in which the suspect tables have their new names, and those without their rows have ended.
func (s *step) move(t distrust.Table, now time.Time) distrust.Table {
	for _, r := range t.Records {
		if !follows(r) {
			continue
		}
		added, ended := s.changes(r.Scope)
		t.Records = slices.Clone(t.Records)
		i := slices.IndexFunc(t.Records, func(x distrust.Record) bool { return x.Open() && x.ID == r.ID })
		t.Records[i].Scope = r.Join(added)
		t = t.EndTables(r.ID, ended, now)
	}
	return t
}
