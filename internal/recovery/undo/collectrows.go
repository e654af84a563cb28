package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// event handles a rows event.
func (c *collector) event(ctx context.Context, e *scan.Event) error {
	name := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}
	wanted := c.isChosen && c.selection.Changes(e.Table, e.Change)
	followed := c.follower.begin(c.tables[name], wanted && c.passes)
	if (wanted || c.tables[name] != nil) && e.Table.MariaDB && e.Change == rows.Update && !e.Cut() {
		e = c.filled(e)
	}
	if wanted {
		if !c.known {
			return &Refusal{
				"the binlog lacks all or a part of a statement in " + c.txName(), "select the rows by table and kind",
			}
		}
		if c.passes && c.copier != nil {
			c.spooled = true
			return c.copier.event(ctx, c.tx, c.txName(), e)
		}
		if c.passes {
			return c.chosenEvent(ctx, c.tableOf(name), e)
		}
	}
	if followed {
		return c.chosenEvent(ctx, c.tables[name], e)
	}
	if c.isChosen && name.Table != progressTable {
		n, _ := c.reader.Count(e.Data, e.Checksum, e.Table) // only for a warning
		c.keep(name.Schema+"."+name.Table, max(n, 1))
	}
	t := c.tables[name]
	if t == nil || c.unfit != nil {
		return nil
	}
	s, err := c.shapeOf(ctx, t, e)
	if err != nil {
		c.unknownRows()
		return nil //nolint:nilerr // the script checks these rows
	}
	return c.otherEvent(ctx, s, e)
}

// filled returns an update with whole images, if its own ones only lack the unchanged values.
func (c *collector) filled(e *scan.Event) *scan.Event {
	data, err := rows.Filled(e.Data, e.Checksum, e.Table, c.maxEvent())
	if err != nil || &data[0] == &e.Data[0] { // whoever reads the rows reports the error
		return e
	}
	whole := *e
	whole.Data = data
	whole.Header, _ = binlog.ParseHeader(data) // Filled has written it
	return &whole
}

// otherEvent handles an event whose changes stay.
func (c *collector) otherEvent(ctx context.Context, s *shape, e *scan.Event) error {
	c.spooled = true
	known, err := c.watcher.addOther(ctx, s, e, c.txName)
	if !known {
		c.unknownRows()
	}
	return err
}

func (c *collector) keep(table string, n uint64) {
	if _, known := c.kept[table]; c.isChosen && n > 0 && (known || len(c.kept) < maxListed/2) {
		c.kept[table] += n
	}
	if n > 0 {
		c.splits.left = table
	}
}

func (c *collector) chosenEvent(ctx context.Context, t *table, e *scan.Event) error {
	if c.unfit == nil && c.define(ctx, t) == nil && t.def.Sequence {
		if c.inversion != nil {
			return c.refuse("%s has changed the sequence %s, which cannot roll back", c.txName(), t)
		}
		c.warn("the sequence %s keeps its value", t)
		return nil
	}
	first := !t.chosen
	if first {
		t.chosen, c.chosen = true, append(c.chosen, t)
	}
	if c.unfit != nil {
		return nil
	}
	if c.format == nil {
		c.format, c.serverID = c.in.Format(), e.Header.ServerID
	}
	// The definition can explain why an event does not fit it.
	if c.define(ctx, t) == nil && first {
		c.unfit = cmp.Or(c.checkMigration(t), c.checkTable(t))
		for _, l := range slices.Concat(t.parents, t.children) {
			c.tableOf(l.Child())
			c.tableOf(l.Parent())
		}
	}
	s, err := c.shapeOf(ctx, t, e)
	if err != nil {
		c.unfit = cmp.Or(c.unfit, c.definitionError(t, err))
		return nil
	}
	if c.inCascade {
		s = c.marked(s, true)
	}
	if t.common == nil {
		t.common, t.identity, t.updated = s.stored, c.identityOf(s), make([]uint64, len(t.def.Columns))
	}
	wanted, all, err := c.countRows(s, e)
	if errors.Is(err, errNotFull) {
		if since, _ := c.names(ctx).Since(e); slices.ContainsFunc(s.stored, func(i int) bool {
			added := func(name string) bool { return strings.EqualFold(name, t.def.Columns[i].Name) }
			return slices.ContainsFunc(since.Added, added)
		}) { // the event has as many columns as the table, because MariaDB had a hidden one for a unique key
			return c.refuseAltered("%s was altered since: it has got a column, and has lost a hidden one", t)
		}
		why := fmt.Sprintf("%s lacks columns of %s, because binlog_row_image was not FULL", c.txName(), t)
		if c.follower != nil && !c.follower.selected {
			return &Refusal{why + ". It may have changed the same rows later", withoutFollowing}
		}
		return &Refusal{why, c.useBackup(t.TableName) + needsFullImage}
	}
	if err != nil {
		return c.rowsError(c.txName(), t, err)
	}
	if wanted > 0 {
		c.unfit = cmp.Or(c.unfit, c.checkAdded(s, e.Change))
	}
	c.rows += wanted
	from := origin{shape: s, flags: c.reader.Flags}
	c.mayCascade = c.mayCascade || wanted > 0 && e.Change != rows.Insert && !from.cascadesLogged()
	c.keep(t.String(), all-wanted)
	if wanted == 0 {
		return c.otherEvent(ctx, s, e)
	}
	c.spooled, c.others, t.written = true, c.others || wanted < all, t.written || e.Change != rows.Delete
	t.deleted = t.deleted || e.Change == rows.Delete
	c.memory.largest = max(c.memory.largest, len(e.Data), c.reader.Size())
	picks, err := c.follower.picked()
	if err == nil {
		s, err = c.cover(ctx, s, e, picks)
	}
	if err != nil {
		return err
	}
	return c.watcher.addChosen(record{
		shape: s, checksum: e.Checksum, connection: c.tx.Connection, transaction: c.txName(),
		data: e.Data, picks: picks,
	})
}

var (
	errNotFull    = errors.New("the row images are not full")
	errUncompared = errors.New("a value cannot be compared with the condition")
)

// countRows checks that the last pass can read an event, and counts its rows.
func (c *collector) countRows(s *shape, e *scan.Event) (wanted, all uint64, err error) {
	r := &c.reader
	if err := r.Reset(e.Data, e.Checksum, s.layout); err != nil {
		return 0, 0, err
	}
	if !s.whole(r) {
		return 0, 0, errNotFull
	}
	if e.Cut() {
		return 0, 0, rows.ErrCut
	}
	for r.Next() {
		if err := r.Resolve(); err != nil {
			return 0, 0, cmp.Or(r.Err(), err)
		}
		all++
		matches, known := c.follower.wants(s, r)
		if !known {
			return 0, 0, errUncompared
		}
		if matches {
			wanted++
		}
	}
	return wanted, all, r.Err()
}
