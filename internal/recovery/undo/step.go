package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/rows"
)

const (
	// stepRows keeps the lists of keys under 1,000 entries, where MariaDB would stop using ranges.
	stepRows = 499
	// stepBytes limits the images and literals of a step, except for a single row.
	stepBytes = 128 << 10
	// largeStep is the size from which a packet may exceed the default max_allowed_packet.
	largeStep = 1 << 20
)

// step is a group of changes with common guards, in the order in which they are undone.
type step struct {
	changes []change
	bytes   int
	parts   []*part
	spare   [][]string // memory for the keys of the first part
	// unreferenced has the foreign keys for which a part has values in gone.
	unreferenced map[string]bool
	// removed and written have the digests of the rows that the step updates in tables without a primary key.
	removed, written map[uint64]bool
	// freed has the unique values that these updates remove.
	freed map[token]bool
	// inserted says that the step inserts a row into such a table.
	inserted bool
}

// part is what a step does in one table.
type part struct {
	shape *shape
	keys  [][]string
	// vacated has the keys that the step frees, if the table has comparesAdded. deletes says that it deletes a row.
	vacated [][]string
	deletes bool
	// old is the total of the rows with these keys before the step. made counts the rows after it, by digest.
	old  total
	made map[uint64]int64
	// gone and moved have the values that the step removes, for each foreign key to the table. No child may
	// have those in gone after the step. Those in moved may have children if another row takes the value.
	gone, moved [][][]string
	// adopted has the rows that need a parent, for each foreign key of the table.
	adopted [][][]string
}

// addToStep adds the undoing of a change by whole rows.
func (s *script) addToStep(c *change) {
	size := c.size()
	full := len(s.step.changes) >= stepRows || s.step.bytes+size > stepBytes
	if !s.step.replaces(c) && (full || s.step.excludes(c)) {
		s.flush()
	}
	s.step.changes, s.step.bytes = append(s.step.changes, *c), s.step.bytes+size
	p := s.step.partOf(c.shape)
	p.addRow(c)
	if c.kind == rows.Delete && !c.shape.primary && !s.req.PlainSQL {
		s.step.inserted = true
	}
	if c.scanned() && !s.req.PlainSQL {
		s.step.removed[c.after.digest], s.step.written[c.before.digest] = true, true
		for _, r := range only(c.after.unique, c.before.unique) {
			s.step.freed[r.similar] = true
		}
	}
	for i, r := range only(c.after.children, c.before.children) {
		switch l := c.shape.children[i]; {
		case c.moves(l):
			p.moved[i] = append(p.moved[i], r.literals)
		default:
			p.gone[i], s.step.unreferenced[l.id] = append(p.gone[i], r.literals), true
		}
	}
	for i, r := range c.before.parents {
		switch {
		case r.token == 0 || c.unchecked():
		case r.token == at(c.after.parents, i).token && slices.Equal(c.before.key, c.after.key):
		case c.shape.key == nil:
			p.adopted[i] = append(p.adopted[i], r.literals)
		default:
			p.adopted[i] = append(p.adopted[i], c.before.key)
		}
	}
}

// size returns about how many bytes a change adds to a step or a round.
func (c *change) size() int {
	n := len(c.before.raw) + len(c.after.raw)
	for _, literals := range [...][]string{c.before.key, c.after.key, c.values} {
		for i, literal := range literals {
			n += len(literal) + min(i, 1)*len(c.shape.def.Columns[i].Name)
		}
	}
	if c.text != nil {
		n += len(c.text.before) + len(c.text.after)
	}
	return n
}

// replaces handles a delete that a REPLACE has logged together with the insert before it in the step. MySQL
// 9.7 keeps the children of such a row. They still have a parent after the step.
func (s *step) replaces(c *change) (found bool) {
	if len(s.changes) == 0 || c.kind != rows.Delete || !c.cascadesLogged() {
		return false
	}
	last := &s.changes[len(s.changes)-1]
	if last.kind != rows.Insert || last.shape != c.shape {
		return false
	}
	p := s.partOf(c.shape)
	for i, r := range last.after.children {
		if r.token != 0 && r.token == c.before.children[i].token {
			p.gone[i], found = p.gone[i][:len(p.gone[i])-1], true
		}
	}
	return found
}

// scanned reports whether MySQL may search the row of an update by a scan.
func (c *change) scanned() bool { return c.kind == rows.Update && !c.shape.primary }

// excludes reports whether a change needs a new step.
func (s *step) excludes(c *change) bool {
	// MySQL finds all rows of an event in one scan, and would miss a row that the same event has written.
	// Another event is not enough: the source logs the events of a statement as one, and its replicas would stop.
	if c.scanned() && (s.written[c.after.digest] || s.removed[c.before.digest]) {
		return true
	}
	// That scan also changes the rows in the table's order, so a unique value may not be free yet.
	if c.scanned() && slices.ContainsFunc(c.before.unique, func(r reference) bool { return s.freed[r.similar] }) {
		return true
	}
	// A replica of MariaDB can miss a row without a key after an insert into its table in the same statement.
	if c.shape.layout.MariaDB && !c.shape.primary && c.kind != rows.Delete && s.inserted {
		return true
	}
	for i, r := range c.before.parents {
		if r.token != 0 && s.unreferenced[c.shape.parents[i].id] && r.token != at(c.after.parents, i).token {
			return true // the guard would take this child for one that was added later
		}
	}
	return slices.ContainsFunc(
		s.parts,
		func(p *part) bool { return p.shape != c.shape && p.shape.table == c.shape.table },
	)
}

func (s *step) partOf(of *shape) *part {
	if i := slices.IndexFunc(s.parts, func(p *part) bool { return p.shape == of }); i >= 0 {
		return s.parts[i]
	}
	if s.unreferenced == nil {
		s.unreferenced, s.removed, s.written = map[string]bool{}, map[uint64]bool{}, map[uint64]bool{}
		s.freed = map[token]bool{}
	}
	p := &part{
		shape: of, made: map[uint64]int64{}, adopted: make([][][]string, len(of.parents)),
		gone: make([][][]string, len(of.children)), moved: make([][][]string, len(of.children)),
	}
	if len(s.parts) == 0 {
		p.keys = s.spare
	}
	s.parts = append(s.parts, p)
	return p
}

// addRow notes that the row after a change is replaced by the row before it.
func (p *part) addRow(c *change) {
	if c.shape.counted {
		p.keys = append(p.keys, c.before.key)
		return
	}
	if c.kind != rows.Delete {
		p.keys, p.deletes = append(p.keys, c.after.key), p.deletes || c.kind == rows.Insert
		if c.shape.comparesAdded && !slices.Equal(c.before.key, c.after.key) {
			p.vacated = append(p.vacated, c.after.key)
		}
		if p.made[c.after.digest] > 0 {
			p.made[c.after.digest]--
		} else {
			p.old.add(c.after.digest, 1)
		}
	}
	if c.kind != rows.Insert {
		p.made[c.before.digest]++
		if !slices.Equal(c.before.key, c.after.key) {
			p.keys = append(p.keys, c.before.key)
		}
	}
}

// flush writes the step.
func (s *script) flush() {
	if len(s.step.changes) == 0 {
		return
	}
	var before, after []string
	for _, p := range s.step.parts {
		before, after = s.rowGuards(p, before, after)
		after = append(after, s.foreignKeyGuards(p)...)
	}
	if s.req.PlainSQL {
		s.write(append(before, plainStatements(s.step.changes)...), nil)
	} else {
		s.write(before, s.events.inverse(&s.step))
	}
	s.pending = after
	clear(s.step.changes)
	s.step = step{changes: s.step.changes[:0], spare: s.step.parts[0].keys[:0]}
}

// rowGuards appends the statements that compare the rows of a part before and after its step.
func (s *script) rowGuards(p *part, before, after []string) (_, _ []string) {
	t := p.shape.table
	if t.counted {
		return s.countGuards(p, before, after)
	}
	var made total
	for digest, n := range p.made {
		made.add(digest, n)
	}
	if t.key == nil { // each search would read the whole table, so it is compared only once, at the end
		sum := s.totals[t]
		if sum == nil {
			sum = &total{shape: p.shape, number: len(s.totals)}
			s.totals[t], before = sum, append(before, sum.measure("old"))
		} else if sum.shape.digestSQL != p.shape.digestSQL { // the older changes have fewer columns
			before = append(before, sum.measure("new"), s.require(sum.added(), changedMessage(t)))
			*sum = total{shape: p.shape, number: sum.number}
			before = append(before, sum.measure("old"))
		}
		sum.rows += made.rows - p.old.rows
		sum.sum.Sub(sum.sum.Add(&sum.sum, &made.sum), &p.old.sum)
		return before, after
	}
	query := fmt.Sprintf("(SELECT CONCAT(COUNT(*),':',IFNULL(SUM(%s),0)) FROM %s WHERE %s FOR UPDATE)",
		p.shape.digestSQL, t.byKey(), oneOf(t.columnsSQL("", t.key), p.keys))
	is := func(want *total) string { return fmt.Sprintf("%s = '%d:%s'", query, want.rows, &want.sum) }
	// A search for absent keys would lock gaps, and so block inserts. An error for a duplicate key does its job.
	if p.old.rows > 0 || !s.locksGaps {
		before = append(before, s.require(is(&p.old), changedMessage(t)))
	}
	if filled := p.shape.filledSQL(); filled != "" && p.deletes {
		before = append(before, s.require(fmt.Sprintf("(SELECT COUNT(*) FROM %s WHERE %s AND %s FOR UPDATE) = 0",
			t.byKey(), oneOf(t.columnsSQL("", t.key), p.vacated), filled),
			"a row of "+t.String()+" has a value in a new column. Run kingbus undo again and read its warnings"))
	}
	return before, append(after, s.require(is(&made), inexactMessage(t)))
}

// countGuards is rowGuards for a table that is counted. The key refuses a row that is inserted in between, so the
// guards need no locks.
func (s *script) countGuards(p *part, before, after []string) (_, _ []string) {
	t := p.shape.table
	count := t.count(p.keys)
	return append(before, count, s.require("@kingbus_rows = 0", changedMessage(t))),
		append(after, count, s.require(fmt.Sprintf("@kingbus_rows = %d", len(p.keys)), inexactMessage(t)))
}

// count returns a statement that sets @kingbus_rows to the number of rows with some keys. It takes no locks.
func (t *table) count(keys [][]string) string {
	columns, where := t.columnsSQL("", t.key), ""
	if len(columns) == 1 && slices.Contains(integerNames, t.def.Columns[t.key[0]].DataType) {
		where = between(columns[0], keys)
	}
	if where == "" {
		where = oneOf(columns, keys)
	}
	return safe("SELECT COUNT(*) INTO @kingbus_rows FROM " + t.byKey() + " WHERE " + where + " LIMIT 1")
}

var integerNames = []string{"tinyint", "smallint", "mediumint", "int", "bigint"}

// checkAtEnd keeps a guard for the end of the transaction: the child rows c with a condition must have a parent.
func (s *script) checkAtEnd(l *link, where, message string) {
	columns, parents := quoteAll("c.", l.Columns), quoteAll("p.", l.ParentColumns)
	query := fmt.Sprintf("SELECT COUNT(*) FROM %s c LEFT JOIN %s p ON %s WHERE @kingbus_todo AND %s AND "+
		"%s IS NOT NULL AND %s IS NULL LOCK IN SHARE MODE", l.childSQL(), l.parentSQL(),
		pairs(parents, columns), where, strings.Join(columns, " IS NOT NULL AND "), parents[0])
	if s.err == nil {
		s.err = s.final.add([]byte(s.require("("+query+") = 0", message)))
	}
}

func (s *script) orphanMessage(l *link) string {
	return s.linkMessage("a row of %s.%s has no parent row in %s.%s", l.Schema, l.Table, l.ParentSchema, l.ParentTable)
}

// linkMessage returns the message of a guard for a foreign key. A rewind has no flag that turns it off.
func (s *script) linkMessage(format string, args ...any) string {
	message := fmt.Sprintf(format, args...)
	if s.inversion != nil {
		return message
	}
	if s.req.SkipChanged { // the command can leave out what the script cannot skip
		return message + ". Run kingbus undo again or see --allow-orphans"
	}
	return message + ". See --allow-orphans"
}

// foreignKeyGuards returns the statements that check foreign keys after a step, and keeps those for the end.
// The server checks none, because that would run their cascades, and no order of rows satisfies a
// cascading update.
func (s *script) foreignKeyGuards(p *part) (after []string) {
	if s.req.AllowOrphans {
		return nil
	}
	t := p.shape.table
	for i, l := range t.children {
		message := s.linkMessage("a row of %s has a child row in %s.%s", t, l.Schema, l.Table)
		if len(p.gone[i]) > 0 {
			after = append(after, s.require(fmt.Sprintf("(SELECT COUNT(*) FROM %s WHERE %s LOCK IN SHARE MODE) = 0",
				l.childSQL(), oneOf(quoteAll("", l.Columns), p.gone[i])), message))
		}
		if len(p.moved[i]) > 0 {
			s.checkAtEnd(l, oneOf(quoteAll("c.", l.Columns), p.moved[i]), message)
		}
	}
	for i, l := range t.parents {
		columns := t.key
		if columns == nil {
			columns = l.columns
		}
		if len(p.adopted[i]) > 0 {
			s.checkAtEnd(l, oneOf(t.columnsSQL("c.", columns), p.adopted[i]), s.orphanMessage(l))
		}
	}
	return after
}
