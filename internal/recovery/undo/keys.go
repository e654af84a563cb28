package undo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/search"
)

// movedKeys describes the updates of keys that child rows have followed outside of the binlog. The script cannot
// undo them, because it runs no cascades. An ordinary UPDATE can.
type movedKeys struct {
	count uint64
	// table, link and transaction are those of the newest update.
	table       *table
	link        *link
	transaction string
	// columns has those columns of link that each of the updates in table has changed.
	columns []int
	// changed has the columns that any of the updates has changed.
	changed map[*table][]int
	// rows has the newest updates, and reverse the statements that undo them.
	rows    []keyChange
	reverse []string
}

// follows reports whether child rows follow a change without a trace in the binlog.
func (l *link) follows(c *change) bool {
	return c.kind == rows.Update && l.OnUpdate == "CASCADE" && !c.cascadesLogged()
}

// noteMoved notes a change if child rows may have followed it.
func (r *reverser) noteMoved(c *change) {
	m := &r.cascades.moved
	for i := range only(c.before.children, c.after.children) {
		l := c.shape.children[i]
		if !l.follows(c) {
			continue
		}
		if m.count == 0 {
			m.table, m.link, m.transaction = c.shape.table, l, r.record.transaction
			m.columns, m.changed = slices.Clone(l.columns), map[*table][]int{}
		}
		if c.shape.table == m.table {
			m.columns = slices.DeleteFunc(m.columns, func(i int) bool { return !slices.Contains(c.columns.written, i) })
		}
		m.count++
		m.changed[c.shape.table] = appendNew(m.changed[c.shape.table], c.columns.written...)
		if len(m.reverse) < maxSamples {
			in := r.reread(c)
			m.rows, m.reverse = append(m.rows, c.keyChange(in)), append(m.reverse, c.reverseKey(l, in))
		}
		return
	}
}

// keyChange describes the update of the present row.
func (c *change) keyChange(in *rows.Reader) keyChange {
	k := keyChange{table: c.shape.table, changed: c.columns.written, old: map[int]string{}}
	for _, l := range c.shape.children {
		for _, i := range l.columns {
			k.old[i] = wholeText(&c.shape.layout.Columns[i], in.Before.Cell(i))
		}
	}
	return k
}

// reverseKey returns the UPDATE that gives the present row its old values in all columns to which children refer.
func (c *change) reverseKey(l *link, in *rows.Reader) string {
	s := c.shape
	list := func(m *rows.Image, columns []int) []string {
		out := s.columnsSQL("", columns)
		for n, i := range columns {
			out[n] += " = " + wholeText(&s.layout.Columns[i], m.Cell(i))
		}
		return out
	}
	referred := slices.DeleteFunc(slices.Clone(c.columns.written), func(i int) bool {
		return !slices.ContainsFunc(s.children, func(l *link) bool { return slices.Contains(l.columns, i) })
	})
	if len(referred) == 0 { // the key is generated
		referred = c.columns.written
	}
	key := s.key
	if key == nil {
		key = l.columns
	}
	return "UPDATE " + s.Quoted() + " SET " + strings.Join(list(&in.Before, referred), ", ") +
		" WHERE " + strings.Join(list(&in.After, key), " AND ") + ";"
}

// refuseMoved returns the refusal for moved keys. It does not offer IgnoreCascades, whose script would fail at the
// first child row.
func (j *job) refuseMoved(ctx context.Context, m *movedKeys, backup string) error {
	why := fmt.Sprintf("%s has changed a key of %s. Child rows in %s.%s have followed it through the foreign key %s, "+
		"and the binlog lacks these rows", m.transaction, m.table, m.link.Schema, m.link.Table, m.link.Name)
	next := "run the reverse UPDATE at the source, so that the child rows follow again: " + strings.Join(m.reverse, " ")
	if more := m.count - uint64(len(m.reverse)); more > 0 {
		next += fmt.Sprintf(" and so on for %d more rows, the last change first.", more)
	}
	nulled, repair := j.nulledAdvice(ctx, m)
	next += repair + " Set back other changed columns, too: " + j.searchMoved(m) +
		" lists the old and new values. Undo other changes with --table or --kind"
	if nulled == "" {
		return &Refusal{why, next + ". Otherwise, " + backup}
	}
	return &Refusal{
		why + ". ON UPDATE SET NULL may also have removed the old key from rows of " + nulled,
		"first get a copy of the old tables, because only a backup has the values that were set to NULL. For that, " +
			backup + ". Note the rows of " + nulled + " that were given a new key since, because the next step sets " +
			"them to NULL, too. Then " + next,
	}
}

// searchMoved returns the search that lists the updates, however many other ones have followed.
func (j *job) searchMoved(m *movedKeys) string {
	t, filter := m.table, " --kind update"
	if len(m.columns) > 0 {
		filter = " --where " + input.Shell(search.Changed(t.def.Columns[m.columns[0]].Name))
	}
	return j.searchWith(" --table " + input.Shell(readableName(t.Schema)+"."+readableName(t.Table)) + filter +
		" --since " + j.plan.First.Committed.UTC().Format(time.RFC3339) + " --limit 0 --rows all")
}
