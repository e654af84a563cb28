package undo

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
)

// reverser is the second pass.
type reverser struct {
	*job
	reader  rows.Reader
	decoder decoder
	changes []change // of one event
	// event is that event. Few rows need a label, so it is read again for them.
	event    []byte
	checksum binlog.Checksum
	needs    []need
	later    *later // nil if all changes in the spool are undone
	script   *script
	done     uint64
}

func (j *job) reverse(ctx context.Context, w io.Writer) (err error) {
	r := &reverser{job: j, decoder: decoder{seed: maphash.MakeSeed(), tokens: j.others, values: j.req.PlainSQL}}
	r.reader.MaxInflated = j.maxEvent()
	if j.others {
		r.later = newLater(j.rows, j.memory)
		if err := r.each(ctx, true, r.watch); err != nil {
			return err
		}
	}
	if r.script, err = newScript(j, w); err != nil {
		return err
	}
	defer r.script.close()
	if err := r.each(ctx, false, r.undo); err != nil {
		return err
	}
	if j.others && r.later.full {
		j.warn("the tables have more later changes than this node's memory-limit can hold, so changed rows may " +
			"be neither named nor left out. The script checks all rows when it runs")
	}
	var undone uint64
	for _, t := range j.chosen {
		n := t.plan.Insert + t.plan.Update + t.plan.Delete
		if n > 0 {
			j.plan.Tables, undone = append(j.plan.Tables, t.plan), undone+n
		}
		if t.key == nil && n > 0 {
			j.warn("%s has no key, so the script cannot tell that it has run before. Run it only once: a second "+
				"run can insert rows again, or change equal rows", t)
		}
	}
	if j.plan.Complete = undone > 0 && !r.discarded(); !j.plan.Complete {
		return nil
	}
	return r.script.finish(ctx)
}

// discarded reports whether nobody will get the script.
func (r *reverser) discarded() bool { return r.plan.Changed > 0 && !r.req.SkipChanged }

// each calls f with the committed changes in the spool and their transactions, the newest first.
func (r *reverser) each(ctx context.Context, onlyChosen bool, f func(c *change, transaction string) error) error {
	var transaction string
	return r.spool.backwards(ctx, func(record []byte) error {
		in := binlog.Reader{Rest: record}
		s, chosen, checksum := r.shapes[in.Uint(2)], in.Uint(1) == 1, binlog.Checksum(in.Uint(1))
		if name := in.Bytes(in.Uint(2)); string(name) != transaction {
			transaction = string(name)
		}
		if r.void[transaction] || onlyChosen && !chosen {
			return nil
		}
		err := r.decode(s, in.Rest, checksum, chosen)
		switch {
		case err != nil && !chosen:
			r.warn("some later changes of %s cannot be decoded. The script checks all rows when it runs", s.table)
			return nil
		case errors.Is(err, rows.ErrInexact) && r.req.PlainSQL:
			return &Refusal{
				fmt.Sprintf("plain SQL cannot restore a value of %s in %s exactly: %v", s.table, transaction, err),
				"leave out --plain-sql, or " + r.useBackup(),
			}
		case err != nil:
			return r.rowsError(transaction, s.table, err)
		}
		for i := range slices.Backward(r.changes) {
			if err := f(&r.changes[i], transaction); err != nil {
				return err
			}
		}
		return r.report(Progress{PhaseWrite, r.done, r.rows})
	})
}

// decode sets r.changes to the rows of an event.
func (r *reverser) decode(s *shape, event []byte, checksum binlog.Checksum, chosen bool) error {
	r.changes, r.event, r.checksum = r.changes[:0], event, checksum
	if err := r.reader.Reset(event, checksum, s.layout); err != nil {
		return err
	}
	in := &r.reader
	from := &origin{s, in.Flags, in.Version, string(in.BeforeColumns), string(in.AfterColumns)}
	for r.reader.Next() {
		c, err := r.decoder.change(from, &r.reader, chosen)
		if err != nil {
			return err
		}
		c.index = len(r.changes)
		r.changes = append(r.changes, c)
		if len(r.changes) > max(r.memory/(4*changeSize), defaultEventRows) {
			return rows.ErrTooLarge
		}
	}
	return r.reader.Err()
}

const (
	// changeSize is about the least memory of a change, in bytes.
	changeSize = 512
	// defaultEventRows is the most rows that an event of the default size of 8 KiB can have.
	defaultEventRows = 8 << 10
)

func (r *reverser) watch(c *change, _ string) error {
	if c.chosen {
		r.needs = c.needs(r.needs[:0])
		r.later.watch(r.needs)
	}
	return nil
}

// undo passes a change to the script, unless it stays.
func (r *reverser) undo(c *change, transaction string) error {
	if !c.chosen {
		r.later.stays(c, transaction)
		return nil
	}
	r.done++
	if err := r.checkCascades(c, transaction); err != nil {
		return err
	}
	if r.later != nil {
		r.needs = c.needs(r.needs[:0])
		if why, by := r.later.conflict(r.needs); why != "" {
			r.later.skip(c, by)
			return r.leaveOut(c, why, by)
		}
	}
	switch p := &c.shape.plan; c.kind {
	case rows.Insert:
		p.Delete++
	case rows.Update:
		p.Update++
	case rows.Delete:
		p.Insert++
	}
	if r.discarded() {
		return nil
	}
	return r.script.add(c)
}

func (r *reverser) leaveOut(c *change, why, by string) error {
	r.plan.Changed++
	if len(r.plan.ChangedRows) == maxListed {
		return nil
	}
	in := &r.reader
	err := in.Reset(r.event, r.checksum, c.shape.layout)
	for i := 0; i <= c.index && err == nil; i++ {
		in.Next() // decode has read these rows
		err = in.Resolve()
	}
	if err != nil {
		return err
	}
	row := &in.After
	if c.kind == rows.Delete {
		row = &in.Before
	}
	r.plan.ChangedRows = append(r.plan.ChangedRows, ChangedRow{c.shape.String(), c.shape.label(row), why, by})
	return nil
}

// checkCascades refuses a change that may have changed child rows without a trace in the binlog.
func (r *reverser) checkCascades(c *change, transaction string) error {
	if c.cascadesLogged() {
		return nil
	}
	for i, before := range c.before.children {
		l := c.shape.children[i]
		if !l.acts(c.kind) || before.token == 0 || before.token == at(c.after.children, i).token {
			continue
		}
		if r.req.IgnoreCascades {
			r.warn("the script does not restore the rows of %s.%s that the foreign key %s has changed",
				l.Schema, l.Table, l.Name)
			continue
		}
		return r.refuseCascade("in %s, the foreign key %s may have deleted or changed rows of %s.%s, and the binlog "+
			"lacks these rows", transaction, l.Name, l.Schema, l.Table)
	}
	return nil
}

func (j *job) refuseCascade(format string, args ...any) error {
	return &Refusal{
		fmt.Sprintf(format, args...),
		"to get back only the rows that the binlog has, give --ignore-cascades. For all rows, " + j.useBackup(),
	}
}
