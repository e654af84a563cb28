package undo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kingbus/internal/mysql/rows"
)

// maxSamples limits the samples of a table, and maxSplit the split transactions that a warning names.
const maxSamples, maxSplit = 3, 5

// reverser is the last pass.
type reverser struct {
	*decoder
	*judge
	record record // the present event
	script *script
	// undoes and leaves say what has happened to the changes of the present transaction.
	undoes, leaves bool
	split          []string
	cascades       cascades
	samples        int
	census         census
	// laterSum is a sum of hashes, which is 0 if the changes that the follower has chosen cancel out.
	laterSum int64
}

func (j *job) reverse(ctx context.Context, w io.Writer) (err error) {
	r := &reverser{decoder: j.newDecoder()}
	r.tokens, r.writes = j.others || j.req.SkipChanged, true
	if r.script, err = newScript(ctx, j, w); err != nil {
		return err
	}
	defer r.script.close()
	if j.req.SkipChanged {
		j.memory.stretch = stretchMemory
	}
	if r.judge, err = j.newJudge(ctx, &r.script.survey); err != nil {
		return err
	}
	if err := j.records(ctx, func(rec record) error { return r.read(ctx, rec) }); err != nil {
		return err
	}
	r.endTransaction()
	if err := r.settleCascades(ctx, r.cascades); err != nil {
		return err
	}
	r.completePlan()
	if !j.plan.Complete {
		return nil
	}
	return r.script.finish(ctx)
}

func (r *reverser) completePlan() {
	p := &r.plan
	r.planGroups()
	slices.Reverse(p.Later)
	r.warnOfLater()
	p.LaterCancels = p.Changed > 0 && r.follower != nil && r.follower.changes > 0 && r.laterSum == 0
	if r.later.full {
		r.warn("the tables have more later changes than fit into %s, so some changed rows are not named. "+
			"The script compares all rows when it runs", r.ifNode("memory-limit", "the command's memory"))
	}
	for _, t := range r.chosen {
		if t.plan.Insert+t.plan.Update+t.plan.Delete == 0 {
			continue
		}
		for i, n := range t.updated {
			if n > 0 {
				t.plan.Columns = append(t.plan.Columns, ColumnPlan{t.def.Columns[i].Name, n})
			}
		}
		slices.Reverse(t.plan.Samples)
		t.planTriggers()
		p.Tables = append(p.Tables, t.plan)
	}
	if p.Split > 0 {
		r.warn("transactions that are undone only in part if the changed rows are skipped: %d, such as %s. "+
			"Check their rows if they belong together, like both sides of a transfer",
			p.Split, strings.Join(r.split, ", "))
	}
	p.Complete, p.Skips = len(p.Tables) > 0 && !r.discarded(), r.req.SkipChanged
}

// discarded reports whether nobody will get the script.
func (r *reverser) discarded() bool {
	return r.plan.Changed > 0 && !r.req.SkipChanged || r.cascades.why != "" || len(r.plan.Doubts) > 0
}

// read handles a record of the spool.
func (r *reverser) read(ctx context.Context, rec record) error {
	if err := r.memory.reserve(rowCopies, r.entries()); err != nil {
		return err
	}
	if rec.shape == nil {
		r.later.add(rec.effect())
		return nil
	}
	if rec.transaction != r.record.transaction {
		r.endTransaction()
	}
	r.record = rec
	changes, err := r.decode(rec)
	switch t := rec.shape.table; {
	case errors.Is(err, rows.ErrInexact) && r.req.PlainSQL:
		return &Refusal{
			fmt.Sprintf("plain SQL cannot restore a value of %s in %s exactly: %v", t, rec.transaction, err),
			"leave out --plain-sql, or " + r.useBackup(),
		}
	case err != nil:
		return r.rowsError(rec.transaction, t, err)
	}
	for i := len(changes) - 1; i >= 0; i-- {
		if err := r.undo(ctx, &changes[i]); err != nil {
			return err
		}
	}
	return r.report(Progress{PhaseWrite, r.later.done, r.rows})
}

func (r *reverser) endTransaction() {
	r.census.end(r.record.transaction, r.record.connection)
	if r.undoes && r.leaves {
		r.plan.Split++
		if len(r.split) < maxSplit {
			r.split = append(r.split, r.record.transaction)
		}
	}
	r.undoes, r.leaves = false, false
}

// undo passes a change to the script, unless it stays.
func (r *reverser) undo(ctx context.Context, c *change) error {
	v := r.decide(c, r.record.transaction)
	if !c.chosen {
		return nil
	}
	if r.plan.Transactions > 1 && len(r.req.Transactions) == 0 && r.inversion == nil && !c.later && !c.shape.cascaded {
		r.census.add(c)
	}
	if c.later {
		before, after := c.keys()
		r.laterSum += int64(after)*c.after.hash - int64(before)*c.before.hash
	}
	r.checkCascades(c)
	if v.why == "" {
		r.count(c)
	} else {
		r.leaveOut(c, v.why, v.by)
	}
	if r.discarded() {
		return nil
	}
	return r.script.add(ctx, c, r.record.transaction, v)
}

// count adds a change that is undone to the plan.
func (r *reverser) count(c *change) {
	r.undoes = true
	if c.later {
		r.listLater(c)
	}
	t := c.shape.table
	n := &t.plan.Update
	switch c.kind {
	case rows.Insert:
		n = &t.plan.Delete
	case rows.Delete:
		n = &t.plan.Insert
	case rows.Update:
		for _, i := range c.columns.written {
			t.updated[i]++
		}
		if _, key := c.keys(); c.byColumn() && r.later.counts[key.as(tokenWritten)].added != 0 {
			t.plan.WrittenSince++
			c.stamped = nil
		}
	}
	*n++
	if (*n == 1 || len(t.plan.Samples) < maxSamples) && r.samples < maxListed && !c.later { // each action has a sample
		r.samples++
		t.plan.Samples = append(t.plan.Samples, c.sample(r.reread(c)))
	}
}

func (r *reverser) leaveOut(c *change, why, by string) {
	if t := c.shape.table; c.kind == rows.Update && t.key != nil && t.identity == nil && !r.leaves && !r.req.WholeRows {
		r.warn("updates of %s are undone as whole rows, because of its keys or generated columns. So a later change "+
			"of any column is a conflict. --plain-sql may avoid that", t)
	}
	r.leaves = true
	r.plan.Changed++
	s := c.shape
	if len(r.plan.ChangedRows) < maxListed {
		r.plan.ChangedRows = append(r.plan.ChangedRows, ChangedRow{s.String(), s.label(r.reread(c)), why, by})
	}
}

// reread returns a reader at the row of a change. Few rows are shown, so changes do not keep their cells.
func (r *reverser) reread(c *change) *rows.Reader {
	r.open(c.shape, r.record.data, r.record.checksum)
	for range c.index + 1 {
		r.next() // decode has read these rows
	}
	return &r.reader
}

// checkCascades notes a change that may have changed child rows without a trace in the binlog.
func (r *reverser) checkCascades(c *change) {
	r.noteMoved(c)
	for i := range only(c.before.children, c.after.children) {
		l := c.shape.children[i]
		if c.cascadesLogged() || !l.acts(c.kind) {
			continue
		}
		r.cascades.first = r.record.transaction
		if slices.Contains(r.cascades.links, l) {
			continue
		}
		r.cascades.links = append(r.cascades.links, l)
		switch {
		case r.req.IgnoreCascades && l.follows(c):
			r.warn("the script fails if rows of %s.%s have followed a changed key through the foreign key %s. "+
				"Then leave out --ignore-cascades, and the command prints what to do", l.Schema, l.Table, l.Name)
		case r.req.IgnoreCascades:
			r.warn("the script does not restore the rows of %s.%s that the foreign key %s has changed",
				l.Schema, l.Table, l.Name)
		case r.cascades.why == "":
			r.cascades.why = fmt.Sprintf("in %s, the foreign key %s may have deleted or changed rows of %s.%s, and "+
				"the binlog lacks these rows", r.record.transaction, l.Name, l.Schema, l.Table)
		}
	}
}
