package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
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
	// unreferenced has the foreign keys for which a part has values in gone.
	unreferenced map[string]bool
	// removed and written have the digests of the rows that the step updates in tables without a primary key.
	removed, written map[uint64]bool
	// inserted says that the step inserts a row into such a table.
	inserted bool
}

// part is what a step does in one table.
type part struct {
	shape *shape
	keys  [][]string
	// old is the total of the rows with these keys before the step. made counts the rows after it, by digest.
	old  total
	made map[uint64]int64
	// gone and moved have the values that the step removes, for each foreign key to the table. No child may
	// have those in gone after the step. Those in moved may have children if another row takes the value.
	gone, moved [][][]string
	// adopted has the rows that need a parent, for each foreign key of the table.
	adopted [][][]string
}

// add adds the undoing of a change.
func (s *script) add(c *change) error {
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
	}
	for i, r := range c.after.children {
		switch l := c.shape.children[i]; {
		case r.token == 0 || r.token == at(c.before.children, i).token:
		case l.acts(c.kind) || c.kind == rows.Update && c.flags&rows.FlagNoForeignKeyChecks != 0:
			p.moved[i] = append(p.moved[i], r.literals)
		default:
			p.gone[i], s.step.unreferenced[l.id] = append(p.gone[i], r.literals), true
		}
	}
	unchecked := c.flags&rows.FlagNoForeignKeyChecks != 0 && !c.sqlForeignKeys()
	for i, r := range c.before.parents {
		switch {
		case r.token == 0 || unchecked:
		case r.token == at(c.after.parents, i).token && slices.Equal(c.before.key, c.after.key):
		case c.shape.key == nil:
			p.adopted[i] = append(p.adopted[i], r.literals)
		default:
			p.adopted[i] = append(p.adopted[i], c.before.key)
		}
	}
	return s.err
}

// size returns about how many bytes a change adds to a step.
func (c *change) size() (n int) {
	for _, m := range []*image{&c.before, &c.after} {
		n += len(m.raw)
		for _, literals := range [][]string{m.key, m.values} {
			for i, literal := range literals {
				n += len(literal) + min(i, 1)*len(c.shape.def.Columns[i].Name)
			}
		}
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
	}
	p := &part{
		shape: of, made: map[uint64]int64{}, adopted: make([][][]string, len(of.parents)),
		gone: make([][][]string, len(of.children)), moved: make([][][]string, len(of.children)),
	}
	s.parts = append(s.parts, p)
	return p
}

// addRow notes that the row after a change is replaced by the row before it.
func (p *part) addRow(c *change) {
	if c.kind != rows.Delete {
		p.keys = append(p.keys, c.after.key)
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
	var before, after, plain []string
	for _, p := range s.step.parts {
		before, after = s.rowGuards(p, before, after)
		after = append(after, s.foreignKeyGuards(p)...)
	}
	var events []byte
	if s.req.PlainSQL {
		plain = plainStatements(s.step.changes)
	} else {
		events = s.events.inverse(&s.step)
	}
	// The server closes the connection after a packet that is too large, without a helpful message.
	size := len(events)/3*4*(lineLength+1)/lineLength + packetMargin
	for _, statement := range slices.Concat(before, plain) {
		size += len(statement)
	}
	if size > largeStep {
		s.plan.Packet = max(s.plan.Packet, size+packetMargin)
		s.guard(require(fmt.Sprintf("@@max_allowed_packet >= %d", size),
			fmt.Sprintf("max_allowed_packet of the server and the client must be at least %d", size+packetMargin)))
	}
	s.begin()
	s.run(before...)
	s.run(plain...)
	s.pass()
	if !s.req.PlainSQL {
		s.binlog(events)
	}
	s.send()
	s.pending = after
	clear(s.step.changes)
	s.step = step{changes: s.step.changes[:0]}
}

// rowGuards appends the statements that compare the rows of a part before and after its step.
func (s *script) rowGuards(p *part, before, after []string) (_, _ []string) {
	t := p.shape.table
	var made total
	for digest, n := range p.made {
		made.add(digest, n)
	}
	if t.key == nil { // each search would read the whole table, so it is compared only once, at the end
		sum := s.totals[t]
		if sum == nil {
			sum = &total{shape: p.shape, number: len(s.totals)}
			s.totals[t], before = sum, append(before, sum.measure("old"))
		}
		sum.rows += made.rows - p.old.rows
		sum.sum.Sub(sum.sum.Add(&sum.sum, &made.sum), &p.old.sum)
		return before, after
	}
	index := ""
	if t.primary { // a scan would lock the whole table
		index = " FORCE INDEX (PRIMARY)"
	}
	query := fmt.Sprintf("(SELECT CONCAT(COUNT(*),':',IFNULL(SUM(%s),0)) FROM %s%s WHERE %s FOR UPDATE)",
		p.shape.digestSQL, t.sql(), index, oneOf(t.columnsSQL("", t.key), p.keys))
	is := func(want *total) string { return fmt.Sprintf("%s = '%d:%s'", query, want.rows, &want.sum) }
	return append(before, require(is(&p.old), changedMessage(t))),
		append(after, require(is(&made), "the server has not restored the rows of "+t.String()+" exactly"))
}

// foreignKeyGuards returns the statements that check foreign keys after a step, and keeps those for the end.
// The server checks none, because that would run their cascades, and no order of rows satisfies a
// cascading update.
func (s *script) foreignKeyGuards(p *part) (after []string) {
	t := p.shape.table
	atEnd := func(l *link, where, message string) {
		columns, parents := quoteAll("c.", l.Columns), quoteAll("p.", l.ParentColumns)
		query := fmt.Sprintf("SELECT COUNT(*) FROM %s.%s c LEFT JOIN %s.%s p ON %s WHERE %s AND %s IS NOT NULL AND "+
			"%s IS NULL LOCK IN SHARE MODE", lexer.QuoteName(l.Schema), lexer.QuoteName(l.Table),
			lexer.QuoteName(l.ParentSchema), lexer.QuoteName(l.ParentTable), pairs(parents, columns, " AND "), where,
			strings.Join(columns, " IS NOT NULL AND "), parents[0])
		if s.err == nil {
			s.err = s.final.add([]byte(require("("+query+") = 0", message)))
		}
	}
	for i, l := range t.children {
		message := fmt.Sprintf("a row of %s has a child row in %s.%s", t, l.Schema, l.Table)
		if len(p.gone[i]) > 0 {
			after = append(after, require(fmt.Sprintf("(SELECT COUNT(*) FROM %s.%s WHERE %s LOCK IN SHARE MODE) = 0",
				lexer.QuoteName(l.Schema), lexer.QuoteName(l.Table),
				oneOf(quoteAll("", l.Columns), p.gone[i])), message))
		}
		if len(p.moved[i]) > 0 {
			atEnd(l, oneOf(quoteAll("c.", l.Columns), p.moved[i]), message)
		}
	}
	for i, l := range t.parents {
		columns := t.key
		if columns == nil {
			columns = l.columns
		}
		if len(p.adopted[i]) > 0 {
			atEnd(l, oneOf(t.columnsSQL("c.", columns), p.adopted[i]),
				fmt.Sprintf("a row of %s has no parent row in %s.%s", t, l.ParentSchema, l.ParentTable))
		}
	}
	return after
}
