package search

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/internal/storage/scan"
)

const (
	// maxSeen limits the tables that hints remembers.
	maxSeen = 10_000
	// maxAsked limits the definitions that a search reads only for its notes.
	maxAsked = 20
)

// hints has what can explain an empty or a short result: misspelled tables, values that fit no column, and
// foreign keys that change rows without a trace in the binlog.
type hints struct {
	seen map[lexer.TableName]*activity
	// misfit says which value a column cannot hold. fits means that another table can hold all values.
	misfit string
	fits   bool
	asked  map[lexer.TableName]definition
	down   error // why the source is not asked, or nil
	// unanswered says that cascades has not got the definition of a table that the source may have.
	unanswered bool
	// unlinked has the newest DDL that has dropped a constraint, and dropped the newest that has dropped the table.
	// former has the names that a table had before a RENAME. The keys are in lower case.
	unlinked, dropped map[lexer.TableName]alteration
	former            map[lexer.TableName][]lexer.TableName
	// otherCase has a text for each table that is left out because of its case.
	otherCase []string
}

// activity has the kinds of changes of a table, and the newest ones whose cascades the binlog would lack.
type activity struct {
	changes          tablelist.Changes
	deleted, updated newest
	// has and lacks say that some of its rows have the columns of Filter.Where, and that some do not. judged is the
	// oldest of both kinds.
	has, lacks bool
	judged     binlog.Position
}

// judge notes whether the rows of a transaction have the columns of Filter.Where.
func (a *activity) judge(at binlog.Position, has bool) {
	a.has, a.lacks = a.has || has, a.lacks || !has
	if a.judged.File == "" || a.judged.After(at) {
		a.judged = at
	}
}

// newest is the newest change of one kind.
type newest struct {
	scan.Transaction
	unread scan.Range      // a skipped frame with a newer change, or zero
	first  binlog.Position // no such change that was seen is older
}

// skipped notes that a frame has such a change. It gets the newest frame first.
func (n *newest) skipped(frame scan.Range) {
	n.first = frame.From
	if n.Position.File == "" && n.unread.From.File == "" {
		n.unread = frame
	}
}

// saw notes that the range has a table.
func (h *hints) saw(name lexer.TableName) *activity {
	if h.seen == nil {
		h.seen = map[lexer.TableName]*activity{}
	}
	a := h.seen[name]
	if a == nil {
		a = new(activity)
		if len(h.seen) < maxSeen {
			h.seen[lexer.TableName{Schema: strings.Clone(name.Schema), Table: strings.Clone(name.Table)}] = a
		}
	}
	return a
}

// add notes a rows event.
func (a *activity) add(tx *scan.Transaction, e *scan.Event) {
	a.changes |= bitOf(scan.Kind(e.Change))
	last := &a.deleted
	if e.Change == rows.Update {
		last = &a.updated
	}
	if e.Change == rows.Insert || e.Undone || !rows.HidesCascades(e.Data, e.Table.MariaDB) {
		return
	}
	if last.Position.File == "" || tx.Position.After(last.Position) {
		last.Transaction = *tx
	}
	if last.first.File == "" || last.first.After(tx.Position) {
		last.first = tx.Position
	}
}

// record notes DDL that may have dropped a foreign key, or renamed its parent.
func (h *hints) record(tx *scan.Transaction, e scan.Effect) {
	if e.Kind != scan.DDL || len(e.Tables) == 0 {
		return
	}
	if h.unlinked == nil {
		h.unlinked, h.dropped = map[lexer.TableName]alteration{}, map[lexer.TableName]alteration{}
		h.former = map[lexer.TableName][]lexer.TableName{}
	}
	note := func(list map[lexer.TableName]alteration, n lexer.TableName) {
		n = folded(n.Schema, n.Table)
		if len(list) >= maxSeen {
			n = lexer.TableName{} // any table
		}
		if known, has := list[n]; !has || tx.Position.After(known.at) {
			list[n] = alteration{tx.Position, nameOf(tx)}
		}
	}
	if e.DropsConstraint {
		note(h.unlinked, e.Tables[0])
	}
	for _, n := range e.Tables {
		if e.Drops && e.Object == scan.TableObject {
			note(h.dropped, n)
		}
	}
	for _, m := range e.Moves {
		switch to := folded(m.To.Schema, m.To.Table); {
		case !e.Renames || slices.Contains(h.former[to], m.From):
		case len(h.former) >= maxSeen || len(h.former[to]) >= maxSeen:
			note(h.unlinked, lexer.TableName{})
		default:
			h.former[to] = append(h.former[to], m.From)
		}
	}
}

// namesOf returns the present name of a table, and then those that it may have had.
func (h *hints) namesOf(n lexer.TableName) []lexer.TableName {
	names, known := []lexer.TableName{n}, map[lexer.TableName]bool{n: true}
	for i := 0; i < len(names); i++ {
		for _, from := range h.former[folded(names[i].Schema, names[i].Table)] {
			if h.seen[from] == nil { // with lower_case_table_names, only the statement has capitals
				from = folded(from.Schema, from.Table)
			}
			if !known[from] {
				names, known[from] = append(names, from), true
			}
		}
	}
	return names
}

// renamedColumns returns the notes about tables whose rows have a column of Filter.Where only on one side of some DDL.
// A column that was only added cannot have had another name.
func (r *run) renamedColumns(seen []lexer.TableName) (list []Note) {
	for _, n := range seen {
		a, ddl := r.hints.seen[n], newestIn(r.defs.reshaped, n)
		if a.has && a.lacks && ddl.name != "" && ddl.at.After(a.judged) {
			list = append(list, Note{NoteNoColumn, fmt.Sprintf("only some rows of %s have the column %s, so DDL such "+
				"as that in %s may have renamed it. Search for its other name too", n, r.lacking, ddl.name), true})
		}
	}
	return list
}

// explanations returns the notes of the hints, at the end of a search.
func (r *run) explanations() (list []Note, err error) {
	h := &r.hints
	for _, text := range h.otherCase {
		list = append(list, Note{Code: NoteCase, Text: text})
	}
	if h.misfit != "" {
		list = append(list, Note{NoteValue, h.misfit, !h.fits && r.summary.Matches == 0})
	}
	seen := slices.SortedFunc(maps.Keys(h.seen), compareNames)
	list = append(list, r.renamedColumns(seen)...)
	mayCascade := (r.hasKind(scan.Delete) || r.hasKind(scan.Update)) && (r.statement == nil || r.statement.rows) &&
		slices.ContainsFunc(seen, func(n lexer.TableName) bool {
			return cmp.Or(r.last(n, true), r.last(n, false)) != nil
		})
	for _, p := range r.tables {
		names, occurs := p.candidates(seen)
		explains := !occurs && r.summary.Next == nil && r.req.Before == nil && len(seen) < maxSeen
		absent := false
		if explains || !occurs && mayCascade {
			names, absent = r.spell(p, names)
		}
		if p.namesSchema(seen) {
			list = append(list, Note{Code: NoteNoTable, Text: fmt.Sprintf("no table in the range matches %s. For all "+
				"tables of that schema, write %[1]s.*", p.text)})
		} else if explains {
			list = append(list, r.unknownTable(p, names, seen, absent)...)
		}
		if mayCascade && (p.literal.Table != "" || r.ForeignKeys == nil && r.summary.Matches == 0) {
			list = append(list, r.cascades(names)...)
		}
	}
	told := func(n Note) bool { return n.Code == NoteCascade && n.Incomplete }
	if mayCascade && !slices.ContainsFunc(list, told) {
		list = append(list, r.cascadeFromParents(seen)...)
	}
	if !mayCascade || r.req.ByName || slices.ContainsFunc(list, told) {
		return list, nil
	}
	former, err := r.formerCascade(seen)
	return append(list, former...), err
}

// candidates returns the tables of the range that match. If none occurs, it returns those that the pattern may
// mean at the source.
func (p tablePattern) candidates(seen []lexer.TableName) (names []lexer.TableName, occurs bool) {
	var guesses []lexer.TableName
	for _, n := range seen {
		if n.Table == "" { // a statement about a whole schema
			occurs = occurs || p.schema.MatchString(n.Schema)
		} else if (Tables{p}).Match(n.Schema, n.Table) {
			names = append(names, n)
		} else if p.schema.MatchString(n.Schema) {
			guesses = append(guesses, lexer.TableName{Schema: n.Schema, Table: p.literal.Table})
		}
	}
	switch {
	case names != nil || p.literal.Table == "":
		return names, occurs || names != nil
	case guesses == nil && p.literal.Schema != "":
		return []lexer.TableName{p.literal}, occurs
	}
	return slices.Compact(guesses), occurs
}

// namesSchema reports whether the pattern is the name of a schema in the range, and of no table there.
func (p tablePattern) namesSchema(seen []lexer.TableName) bool {
	isSchema := func(n lexer.TableName) bool { return strings.EqualFold(n.Schema, p.literal.Table) }
	isTable := func(n lexer.TableName) bool { return p.table.MatchString(n.Table) }
	return !strings.Contains(p.text, ".") && slices.ContainsFunc(seen, isSchema) && !slices.ContainsFunc(seen, isTable)
}

// ask returns the present definition of a table. Unlike define, it does not look for DDL.
func (r *run) ask(n lexer.TableName) definition {
	h := &r.hints
	d, known := h.asked[n]
	switch {
	case known:
		return d
	case r.defs.tables[n].table != nil:
		return r.defs.tables[n]
	case r.Define == nil:
		return definition{err: errors.New("kingbus has no source to ask")}
	case h.down != nil || r.defs.down != nil:
		return definition{err: cmp.Or(h.down, r.defs.down)}
	case len(h.asked) == maxAsked:
		return definition{err: fmt.Errorf("a search looks at only %d tables", maxAsked)}
	case h.asked == nil:
		h.asked = map[lexer.TableName]definition{}
	}
	d.table, d.err = r.Define(r.ctx, n.Schema, n.Table)
	if !errors.Is(d.err, schema.ErrNotFound) {
		h.down = d.err
	}
	h.asked[n] = d
	return d
}

// parentsOf returns the foreign keys of a table.
func (r *run) parentsOf(n lexer.TableName) ([]schema.ForeignKey, error) {
	d := r.ask(n)
	if d.err != nil {
		r.hints.unanswered = r.hints.unanswered || !errors.Is(d.err, schema.ErrNotFound)
		return nil, d.err
	}
	return d.table.Parents, nil
}

// exists reports whether the source shows a table.
func (r *run) exists(n lexer.TableName) bool { return r.ask(n).err == nil }

// spell corrects the letter case of guesses, because a pattern ignores it, whereas the source may not. absent means
// that the source shows no such table in any case.
func (r *run) spell(p tablePattern, guesses []lexer.TableName) (_ []lexer.TableName, absent bool) {
	if r.Spell == nil || len(guesses) == 0 || slices.ContainsFunc(guesses, r.exists) ||
		!errors.Is(r.ask(guesses[0]).err, schema.ErrNotFound) {
		return guesses, false
	}
	names, err := r.Spell(r.ctx, p.literal.Table)
	names = slices.DeleteFunc(names, func(n lexer.TableName) bool { return !(Tables{p}).Match(n.Schema, n.Table) })
	if len(names) == 0 {
		return guesses, err == nil
	}
	return names, false
}

// unknownTable returns a note about a pattern that matches nothing in the range, unless the source has the table.
func (r *run) unknownTable(p tablePattern, guesses, seen []lexer.TableName, absent bool) []Note {
	if slices.ContainsFunc(guesses, r.exists) {
		return nil
	}
	similar := make([]string, len(seen))
	for i, n := range seen {
		switch {
		case strings.HasSuffix(p.text, ".*"):
			similar[i] = n.Schema + ".*"
		case strings.Contains(p.text, "."):
			similar[i] = n.String()
		default:
			similar[i] = n.Table
		}
	}
	text := "no table in the range matches " + p.text + input.Suggest(p.text, similar)
	if p.literal.Schema != "" && absent {
		text += ". The source has no such table now, or kingbus's account there cannot see it"
	}
	return []Note{{Code: NoteNoTable, Text: text}}
}

// last returns the newest delete or update of a table in the range, or nil.
func (r *run) last(n lexer.TableName, deletes bool) *newest {
	a := r.hints.seen[n]
	if a == nil {
		return nil
	}
	c := &a.updated
	if deletes {
		c = &a.deleted
	}
	if c.unread.From.File == "" && (c.Position.File == "" || r.summary.From.After(c.Position)) {
		return nil
	}
	return c
}

// cause describes the change that last returns, or returns "". It reads a skipped frame to name the transaction.
func (r *run) cause(n lexer.TableName, deletes bool) string {
	c, verb := r.last(n, deletes), "updated"
	if c == nil {
		return ""
	}
	if deletes {
		verb = "deleted"
	}
	if in := c.unread; in.From.File != "" {
		if err := r.fill(r.Binlog, r.newPart(in)); err != nil {
			return fmt.Sprintf("a transaction between %s and %s has %s rows of %s", in.From, in.To, verb, n)
		}
		c.unread = scan.Range{}
	}
	return fmt.Sprintf("%s has %s rows of %s", nameOf(&c.Transaction), verb, n)
}

// cascades returns notes about the foreign keys that may have changed some tables in the range.
func (r *run) cascades(names []lexer.TableName) (list []Note) {
	var unknown []Note
	for _, n := range names {
		parents, err := r.parentsOf(n)
		explains := r.ForeignKeys == nil // otherwise, cascadeFromParents asks again
		if errors.Is(err, schema.ErrNotFound) {
			explains = r.hints.seen[n] != nil
		}
		if err != nil && explains && r.summary.Matches == 0 {
			unknown = []Note{{NoteCascade, fmt.Sprintf("the binlog lacks the rows that foreign keys "+
				"change, and it is unknown whether %s has any: %v", n, err), true}}
		}
		for _, k := range parents {
			if cause := r.cascadeCause(k); cause != "" {
				list = append(list, cascadeNote(cause, n, k.Name))
			}
		}
	}
	return append(list, unknown...)
}

func cascadeNote(cause string, child lexer.TableName, key string) Note {
	return Note{NoteCascade, fmt.Sprintf("%s. That may cascade to %s through the foreign key %s, and the binlog "+
		"lacks such changes", cause, child, key), true}
}

// acts reports whether the rule of a foreign key may change the child.
func acts(rule string) bool { return rule != "RESTRICT" && rule != "NO ACTION" }

// cascadeCause describes a change in the range that a foreign key may have passed on, or returns "".
func (r *run) cascadeCause(k schema.ForeignKey) string {
	deletes := func(rule string) bool { return rule == "CASCADE" || rule == "" } // "" is hidden from the account
	var chain []lexer.TableName
	if deletes(k.OnDelete) && r.hasKind(scan.Delete) ||
		acts(k.OnDelete) && k.OnDelete != "CASCADE" && r.hasKind(scan.Update) {
		chain = append(chain, k.Parent())
	}
	for i := 0; i < len(chain); i++ {
		for _, name := range r.hints.namesOf(chain[i]) { // a foreign key follows its parent through a RENAME
			if cause := r.cause(name, true); cause != "" {
				return cause
			}
		}
		parents, _ := r.parentsOf(chain[i]) // hints.unanswered has the error
		for _, further := range parents {
			if deletes(further.OnDelete) && !slices.Contains(chain, further.Parent()) {
				chain = append(chain, further.Parent())
			}
		}
	}
	if acts(k.OnUpdate) && r.hasKind(scan.Update) {
		return r.keyCause(k)
	}
	return ""
}

// keyCause describes an update in the range that has changed the key to which k refers, or returns "". Few updates do
// that, so one whose columns cannot be read counts only if nothing matches.
func (r *run) keyCause(k schema.ForeignKey) string {
	for _, parent := range r.hints.namesOf(k.Parent()) {
		if r.last(parent, false) == nil {
			continue
		}
		for _, column := range k.ParentColumns {
			switch m, known := r.changeOf(parent, column); {
			case m != nil:
				name := cmp.Or(m.GTID, m.Position.String())
				return fmt.Sprintf("%s has changed the column %s of %s", name, column, parent)
			case !known && r.summary.Matches == 0:
				return r.cause(parent, false)
			}
		}
	}
	return ""
}

// changeOf searches the range again for the newest update of a column. Without one, known says that there is none.
func (r *run) changeOf(table lexer.TableName, column string) (m *Match, known bool) {
	again := r.newRun(r.ctx, func(l Line) error {
		m = cmp.Or(m, l.Match)
		return r.report()
	})
	defer again.memory.close()
	again.req = Request{Limit: 1, ByName: true, TimeLimit: r.req.TimeLimit, Filter: Filter{
		Tables: []string{table.Quoted()}, Kinds: []string{string(scan.Update)},
		Where: []string{lexer.QuoteName(column) + " " + string(opChanged)}, Connections: r.req.Connections,
	}}
	again.named, _ = parseNamed(r.req.GTIDs) // Run has checked them
	again.status, again.abandoned.List = r.status, r.status.Histories
	again.setRange(scan.Range{From: r.summary.From, To: r.summary.To})
	var err error
	if again.filter, err = again.req.compile(); err == nil {
		err = again.search()
	}
	return m, err == nil && again.tested && again.summary.Next == nil && !again.summary.Incomplete
}
