package undo

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/scan"
)

// event handles a rows event.
func (c *collector) event(ctx context.Context, e *scan.Event) error {
	name := scan.Name{Schema: e.Table.Schema, Table: e.Table.Name}
	if c.isChosen && c.selection.Changes(e.Table, e.Change) {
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
	if c.isChosen {
		n, _ := c.reader.Count(e.Data, e.Checksum, e.Table) // only for a warning
		c.keep(name.Schema+"."+name.Table, max(n, 1))
	}
	t := c.tables[name]
	if t == nil || c.unfit != nil {
		return nil
	}
	s, err := c.shapeOf(ctx, t, e)
	if err == nil {
		_, _, err = c.countRows(s, e, false)
	}
	if err != nil {
		c.unknownRows()
		return nil //nolint:nilerr // the script checks these rows
	}
	c.others = true
	return c.add(s, e, false)
}

func (c *collector) keep(table string, n uint64) {
	if _, known := c.kept[table]; n > 0 && (known || len(c.kept) < maxListed/2) {
		c.kept[table] += n
	}
}

func (c *collector) chosenEvent(ctx context.Context, t *table, e *scan.Event) error {
	if c.unfit == nil && c.define(ctx, t) == nil && t.def.Sequence {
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
		c.unfit = c.checkTable(t)
		for _, l := range slices.Concat(t.parents, t.children) {
			c.tableOf(scan.Name{Schema: l.Schema, Table: l.Table})
			c.tableOf(scan.Name{Schema: l.ParentSchema, Table: l.ParentTable})
		}
	}
	s, err := c.shapeOf(ctx, t, e)
	if err != nil {
		c.unfit = cmp.Or(c.unfit, c.definitionError(t, err))
		return nil
	}
	wanted, all, err := c.countRows(s, e, true)
	if errors.Is(err, errNotFull) {
		return c.refuse("%s lacks columns of %s, because binlog_row_image was not FULL", c.txName(), t)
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
	c.others = c.others || wanted < all
	c.keep(t.String(), all-wanted)
	return c.add(s, e, true)
}

var (
	errNotFull    = errors.New("the row images are not full")
	errUncompared = errors.New("a value cannot be compared with the condition")
)

// countRows checks that the second pass can read an event, and counts its rows.
func (c *collector) countRows(s *shape, e *scan.Event, chosen bool) (wanted, all uint64, err error) {
	r := &c.reader
	if err := r.Reset(e.Data, e.Checksum, s.layout); err != nil {
		return 0, 0, err
	}
	if !s.full(r.BeforeColumns) || !s.full(r.AfterColumns) {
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
		if !chosen {
			continue
		}
		matches, known := s.wants(r)
		if !known {
			return 0, 0, errUncompared
		}
		if matches {
			wanted++
		}
	}
	return wanted, all, r.Err()
}

// add appends an event to the spool. The record has the number of the shape in 2 bytes, 1 if the event is
// to be undone, the checksum algorithm, the length of the transaction's name in 2 bytes, that name, and the
// event.
func (c *collector) add(s *shape, e *scan.Event, chosen bool) error {
	c.spooled = true
	name := c.txName()
	c.head = append(binary.LittleEndian.AppendUint16(c.head[:0], uint16(s.number)), 0, byte(e.Checksum))
	if chosen {
		c.head[2] = 1
	}
	c.head = append(binary.LittleEndian.AppendUint16(c.head, uint16(len(name))), name...)
	return c.spool.add(c.head, e.Data)
}
