package cascade

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/scan"
)

// A statement names at most so many parents, in about so many bytes. With 1,000 entries in a list, MariaDB would
// stop using ranges.
const statementParents, statementBytes = 499, 1 << 20

// spread applies a cause on the scratch server, and passes on the rows that its cascades change.
//
// It works in the order of InnoDB: first the parent, and then its children. So a cycle ends at a row that is gone.
func (f *finder) spread(ctx context.Context, cause undo.Cause, each func(*scan.Event) error) error {
	e := cause.Event
	n := f.keys[lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}]
	if n == nil {
		return refuse("run the command again, and name the transactions by their GTIDs",
			"%s.%s was not among the tables when the backup was restored", e.Table.Schema, e.Table.Name)
	}
	p := pathsFrom(n, e.Change)
	if a, b := p.rivals(); a != nil {
		return refuse(otherWays, "the foreign keys %s and %s share a column of %s that is set to NULL. So their "+
			"result depends on the order in which the server has run them", a.Name, b.Name, a.child)
	}
	// A cascade into the same table may have changed the later rows of the event, so each needs its own turn.
	return split(n, cause, p.updates(n), func(part *scan.Event, wanted bool) error {
		if err := f.follower.apply(ctx, part); err != nil || !wanted {
			return err
		}
		s := &spreading{finder: f}
		s.add(changed{node: n, kind: e.Change, events: func(each func(*scan.Event) error) error { return each(part) }})
		if err := s.run(ctx); err != nil {
			return err
		}
		// The deepest rows come first. No row is both updated and deleted, but a row can have several updates. So
		// those of one table keep their order.
		slices.SortStableFunc(s.updates, func(a, b changed) int { return cmp.Compare(b.node.rank, a.node.rank) })
		slices.Reverse(s.deletes)
		for _, c := range slices.Concat(s.updates, s.deletes) {
			if err := c.events(each); err != nil {
				return err
			}
		}
		return nil
	})
}

// split cuts a cause into events whose rows are all wanted, or all not. With single, each wanted row is alone. Wanted
// rows get the flag that turns foreign keys off. The server runs the cascades of the others by itself.
func split(n *node, cause undo.Cause, single bool, each func(part *scan.Event, wanted bool) error) error {
	r, _, err := n.open(cause.Event)
	if err != nil {
		return err
	}
	var images []byte
	for i := 0; r.Next(); i++ {
		if err := r.Resolve(); err != nil {
			return err
		}
		images = append(append(images, r.Before.Raw...), r.After.Raw...)
		wanted := cause.Wanted[i]
		if i+1 < len(cause.Wanted) && cause.Wanted[i+1] == wanted && (!single || !wanted) {
			continue
		}
		if err := each(withRows(cause.Event, r, images, wanted), wanted); err != nil {
			return err
		}
		images = images[:0]
	}
	return r.Err()
}

// withRows returns a plain delete or update like an event, with other row images.
func withRows(like *scan.Event, r *rows.Reader, images []byte, unchecked bool) *scan.Event {
	const tableIDSize, shortCount = 6, 250
	h, flags := like.Header, r.Flags
	if unchecked {
		flags |= rows.FlagNoForeignKeyChecks
	}
	data := binary.LittleEndian.AppendUint16(bytes.Clone(like.Data[:binlog.HeaderSize+tableIDSize]), flags)
	h.Type = binlog.TypeWriteRowsV1
	if r.Version == 2 {
		h.Type, data = binlog.TypeWriteRows, append(data, 2, 0) // no extra data
	}
	h.Type++ // in both versions, the types of updates and deletes follow that of inserts
	if r.Change == rows.Delete {
		h.Type++
	}
	if columns := len(like.Table.Columns); columns <= shortCount {
		data = append(data, byte(columns))
	} else {
		data = binary.LittleEndian.AppendUint16(append(data, 252), uint16(columns))
	}
	data = slices.Concat(data, r.BeforeColumns, r.AfterColumns, images, make([]byte, like.Checksum.Size()))
	h.Length = uint32(len(data))
	h.Put(data)
	if like.Checksum == binlog.ChecksumCRC32 {
		binlog.UpdateChecksum(data)
	}
	return &scan.Event{
		Position: like.Position, Header: h, Checksum: like.Checksum, Data: data, Table: like.Table,
		TableMap: like.TableMap, Change: like.Change,
	}
}

// open begins to read a rows event of a table.
func (n *node) open(e *scan.Event) (*rows.Reader, *rows.Table, error) {
	layout, err := rows.ParseTable(e.TableMap, e.Checksum, e.Table.MariaDB)
	if err == nil {
		err = n.Complete(layout)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", n, err)
	}
	r := &rows.Reader{MaxInflated: binlog.MaxEventSize}
	return r, layout, r.Reset(e.Data, e.Checksum, layout)
}

// changed stands for rows of a table that were deleted or updated. They stay in the binlog of the scratch server, so
// memory does not limit their number.
type changed struct {
	node   *node
	kind   rows.Change
	events func(each func(*scan.Event) error) error
}

// task is the work of a foreign key for some parents.
type task struct {
	link    *link
	parents changed
}

func (t task) deletes() bool { return t.parents.kind == rows.Delete && t.link.OnDelete == cascade }

// spreading runs the cascades of some rows of one table.
type spreading struct {
	*finder
	tasks []task
	// deletes and updates have the results of the statements, in their order.
	deletes, updates []changed
}

// add adds the tasks for the children of some rows. All deletes precede the updates, and a table follows its parents.
// The reverse of that order never leaves a child without its parent, except in a cycle.
func (s *spreading) add(parents changed) {
	order := func(t task) int {
		if t.deletes() {
			return t.link.child.rank
		}
		return t.link.child.rank + len(s.keys)
	}
	for _, l := range parents.node.children {
		if acts(l.rule(parents.kind)) {
			t := task{l, parents}
			at := sort.Search(len(s.tasks), func(i int) bool { return order(s.tasks[i]) > order(t) })
			s.tasks = slices.Insert(s.tasks, at, t)
		}
	}
}

// run does the tasks, and those that they add.
func (s *spreading) run(ctx context.Context) error {
	for len(s.tasks) > 0 {
		t := s.tasks[0]
		s.tasks = s.tasks[1:]
		if err := s.do(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// do runs the statements of a task.
func (s *spreading) do(ctx context.Context, t task) error {
	var action string
	var parents [][]string
	var doubts []string
	size := 0
	flush := func() error {
		err := s.checkDoubtful(ctx, t, doubts)
		if err == nil && len(parents) > 0 {
			err = s.change(ctx, t, action+" WHERE "+oneOf(t.link.Columns, parents))
		}
		parents, doubts, size = nil, nil, 0
		return err
	}
	err := t.parents.events(func(e *scan.Event) error {
		r, layout, err := t.parents.node.open(e)
		for err == nil && r.Next() {
			var next string
			var values []string
			if next, values, err = t.forRow(r, layout); err != nil || next == "" {
				continue
			}
			if next != action || len(parents) == statementParents || size > statementBytes {
				err = flush()
			}
			action, parents, size = next, append(parents, values), size+len(strings.Join(values, ""))
			if condition := t.link.doubtful(&r.Before, layout, values); condition != "" {
				doubts = append(doubts, condition)
			}
		}
		if err != nil {
			return err
		}
		return r.Err()
	})
	if err != nil {
		return err
	}
	return flush()
}

// forRow returns the beginning of the statement for the children of the present row, and the values by which they
// refer to it. The statement is "" if they are not affected.
func (t task) forRow(r *rows.Reader, layout *rows.Table) (action string, values []string, _ error) {
	l := t.link
	var differing []string
	moves := false
	for n, i := range l.referred {
		before, after := r.Before.Cell(i), rows.Cell{Null: true}
		if before.Null {
			return "", nil, nil
		}
		if r.Change == rows.Update {
			after = r.After.Cell(i)
		}
		if after.Null || !bytes.Equal(before.Raw, after.Raw) { // InnoDB also compares bytes
			differing, moves = append(differing, l.Columns[n]), moves || !after.Null
		}
		literal, err := layout.Columns[i].AppendLiteral(nil, before)
		if err != nil {
			return "", nil, fmt.Errorf("%s: %w", t.parents.node, err)
		}
		values = append(values, string(literal))
	}
	switch {
	case len(differing) == 0:
		return "", nil, nil
	case t.deletes():
		return "DELETE FROM " + l.child.sql(), values, nil
	case l.rule(r.Change) == setNull:
		return l.child.setNull(l.Columns), values, nil
	case moves: // the survey has not refused it, so the foreign key is gone, and no child follows a reverse UPDATE
		return "", nil, refuse(otherWays,
			"rows of %s have followed a changed key of %s through the foreign key %s", l.child, t.parents.node, l.Name)
	}
	return l.child.setNull(differing), values, nil
}

// setNull returns the beginning of an UPDATE. Like a cascade, it keeps the columns with ON UPDATE CURRENT_TIMESTAMP.
func (n *node) setNull(columns []string) string {
	var list []string
	for _, c := range n.Columns {
		name := lexer.QuoteName(c.Name)
		if overlap(columns, []string{c.Name}) {
			list = append(list, name+" = NULL")
		} else if c.OnUpdate {
			list = append(list, name+" = "+name)
		}
	}
	return "UPDATE " + n.sql() + " SET " + strings.Join(list, ", ")
}

// oneOf returns the condition that some columns have one of several lists of values.
func oneOf(columns []string, lists [][]string) string {
	terms := make([]string, len(lists))
	for i, values := range lists {
		pairs := make([]string, len(columns))
		for n, name := range columns {
			pairs[n] = lexer.QuoteName(name) + " = " + values[n]
		}
		terms[i] = strings.Join(pairs, " AND ")
	}
	return strings.Join(terms, " OR ")
}

// change runs a statement of a task, and adds the tasks for the children of its rows.
func (s *spreading) change(ctx context.Context, t task, sql string) error {
	logged, count, err := s.journal.exec(ctx, sql)
	if err != nil || count == 0 {
		return err
	}
	s.found += count
	s.request.Progress("finding the rows of the cascades", "rows", s.found, 0)
	c := changed{t.link.child, rows.Update, func(each func(*scan.Event) error) error {
		return s.journal.read(ctx, logged, each)
	}}
	if t.deletes() {
		c.kind = rows.Delete
		s.deletes = append(s.deletes, c)
	} else {
		s.updates = append(s.updates, c)
	}
	s.add(c)
	return nil
}
