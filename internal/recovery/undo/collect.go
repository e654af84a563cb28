package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/version"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// collector is the first pass. It copies the rows events to undo into the spool. Its watcher gets all later ones
// of the same tables, their parents and their children.
type collector struct {
	*job
	in      *scan.Reader
	reader  rows.Reader
	watcher *watcher
	// next is where the next chosen transaction begins, or zero. beginnings has the others.
	next       binlog.Position
	first      binlog.Position
	beginnings *cursor
	progress   Progress
	status     stream.Status
	abandoned  history.Abandonment

	tx       *scan.Transaction
	name     string // its GTID or position; "" until it is needed
	isChosen bool
	spooled  bool
	// passes says that the statement of the next rows events passes the filter. known says that this is certain.
	passes, known bool
	// prepared has the XA transactions with rows in the spool that have not ended, by their XID.
	prepared map[string]preparedXA
	// mayCascade says that foreign keys may have added changes to the chosen ones without a trace.
	mayCascade bool
	// firstUnlogged is the first such transaction in a survey. inCascade says that the present event is no part of
	// the binlog. events counts the rows events of the present transaction.
	firstUnlogged binlog.Position
	inCascade     bool
	events        int
	// unfit is the first refusal of a table. A later DDL statement is the better explanation.
	unfit error
	// kept counts the rows of the chosen transactions that the filters leave out, by table.
	kept   map[string]uint64
	splits splits
	// vacated has the names that tables have lost since: see replacesTable.
	vacated map[lexer.TableName]bool
	// statements counts later transactions whose rows are unknown. statement names the first one.
	statements uint64
	statement  string
	// lifetime is that of the first chosen transaction.
	lifetime lifetime
}

type preparedXA struct {
	name   string
	chosen bool
}

func (j *job) collect(ctx context.Context, beginnings *spool) (err error) {
	c := &collector{
		job: j, beginnings: beginnings.cursor(), prepared: map[string]preparedXA{}, kept: map[string]uint64{},
		watcher: j.newWatcher(), vacated: map[lexer.TableName]bool{},
	}
	if err := c.advance(); err != nil {
		return err
	}
	if c.next.File == "" {
		return j.nothingMatches(ctx, "no transaction matches",
			"check the names of the tables, and look for the mistake with "+j.searchWith("")+" and fewer filters")
	}
	if c.in, err = scan.Open(ctx, &scan.Sieve{Binlog: j.Search.Binlog, Needs: c.needs}, c.next); err != nil {
		return err
	}
	defer c.in.Close()
	c.first = c.next
	c.status = j.Search.Binlog.Status()
	c.abandoned.List = c.status.Histories
	c.progress = Progress{Phase: PhaseRead, Total: scan.Range{From: c.next, To: c.status.End}.Size(c.status.Files)}
	c.in.MaxEvent, c.reader.MaxInflated = j.maxEvent(), j.maxEvent()
	c.in.Memory = j.memory.hold.Another()
	c.in.Pace(func(bytes int) error {
		c.progress.Done = min(c.progress.Done+uint64(bytes), c.progress.Total)
		return j.report(c.progress)
	})
	for {
		if c.tx, err = c.in.Next(); errors.Is(err, io.EOF) || err == nil && c.missed() {
			if err := c.finish(ctx); err != nil {
				return err
			}
			return c.watcher.finish(ctx)
		}
		if err == nil {
			err = c.transaction(ctx)
		}
		if err == nil && c.isChosen && c.next.File == "" { // all definitions are read
			c.in.Until, err = j.end(ctx)
		}
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
	}
}

// advance sets next.
func (c *collector) advance() error {
	record, err := c.beginnings.previous()
	switch {
	case errors.Is(err, io.EOF):
		c.next = binlog.Position{}
	case err != nil:
		return err
	default:
		c.next = beginningOf(record)
	}
	return nil
}

// missed reports whether the reader has passed a chosen position at which no transaction begins.
func (c *collector) missed() bool { return c.next.File != "" && c.tx.Position.After(c.next) }

// txName returns the GTID or the position of the present transaction.
func (c *collector) txName() string {
	switch {
	case c.name != "":
	case c.tx.GTID.IsZero():
		c.name = c.tx.Position.String()
	default:
		c.name = c.tx.GTID.String()
	}
	return c.name
}

func (c *collector) transaction(ctx context.Context) error {
	c.name, c.isChosen, c.spooled = "", c.next == c.tx.Position, false
	if c.abandoned.Has(c.tx.Position.File, c.tx.GTID) {
		if c.isChosen {
			return &Refusal{
				"only an earlier history has " + c.txName() + ", so the source lacks its changes",
				"leave it out: there is nothing to undo",
			}
		}
		return nil
	}
	c.writer, c.events = c.tx.ServerID, 0
	if c.isChosen {
		c.count()
		if err := c.advance(); err != nil {
			return err
		}
	}
	c.passes, c.known = c.selection.Statement(nil)
	for {
		e, err := c.in.Event()
		switch {
		case errors.Is(err, io.EOF):
			c.endSplit()
			if err := c.watcher.end(c.tx.Outcome == scan.Committed); err != nil {
				return err
			}
			if err := c.outcome(); err != nil {
				return err
			}
			return c.follower.end(c.tx, c.txName)
		case err != nil:
		case e.Statement != nil && e.Statement.Comment:
			c.passes, c.known = c.selection.Statement(e.Statement)
		case e.Statement != nil:
			err = c.query(ctx, e.Statement)
		case e.Change != "" && !e.Undone:
			c.events++
			err = c.event(ctx, e)
		case e.Header.Type == binlog.TypeIncident || e.Header.Type == binlog.TypeMariaPartialRowData:
			err = c.unreadable(e)
		}
		if err != nil {
			return err
		}
	}
}

// count adds the present transaction to the plan.
func (c *collector) count() {
	c.plan.Transactions++
	c.checkLifetime()
	c.plan.Last = Transaction{c.txName(), c.tx.Time}
	if c.plan.Transactions == 1 {
		format, err := binlog.ParseFormatDescription(c.in.Format())
		c.mariaDB = err == nil && binlog.IsMariaDB(format.Server())
		c.signals = c.mariaDB && c.inversion == nil && version.Of(format.Server()).AtLeast(10, 4, 0)
		c.restorable = !c.tx.GTID.IsZero() && c.Origin != FromFiles
		c.plan.First, c.plan.Restore = c.plan.Last, c.restoreCommand(c.tx)
	}
}

// unreadable handles an event that stands for changes whose rows cannot be read.
func (c *collector) unreadable(e *scan.Event) error {
	if c.isChosen {
		return c.refuse("%s has an event of the type %s, so its rows cannot be read", c.txName(), e.Header.Type)
	}
	c.unknownRows()
	return nil
}

// outcome handles the end of a transaction.
func (c *collector) outcome() error {
	switch xa, known := c.prepared[c.tx.XID]; c.tx.Outcome {
	case scan.Committed:
	case scan.RolledBack:
		if c.isChosen {
			return c.refuse("%s was rolled back, except in tables that cannot roll back", c.txName())
		}
		if c.spooled {
			c.void[c.txName()] = true
		}
	case scan.Prepared:
		if c.spooled {
			c.prepared[c.tx.XID] = preparedXA{c.txName(), c.isChosen}
		}
	case scan.XACommit:
		delete(c.prepared, c.tx.XID)
	case scan.XARollback:
		if xa.chosen {
			return &Refusal{xa.name + " was rolled back by " + c.txName(), "leave it out: there is nothing to undo"}
		}
		if known {
			c.void[xa.name] = true
		}
		delete(c.prepared, c.tx.XID)
	}
	return nil
}

// query handles a statement.
func (c *collector) query(ctx context.Context, s *scan.Statement) error {
	effect := s.Effect()
	if c.copier != nil {
		c.copier.forget(effect)
	}
	switch {
	case effect.Kind == scan.Other && c.isChosen:
		c.warn("the script does not undo %.100q in %s", s.Masked(), c.txName())
		return nil
	case effect.Kind == scan.Other:
		return nil
	case c.isChosen && effect.Kind.ChangesRows():
		why := fmt.Sprintf("%s is in statement format, so the binlog lacks its old rows: %.100q",
			c.txName(), s.Masked())
		for _, name := range effect.Tables {
			_ = c.define(ctx, c.tableOf(name)) // only so that the advice can name the child tables
		}
		return &Refusal{why, c.useBackup(effect.Tables...) + needsRowFormat}
	case c.isChosen && harmlessDDL(effect):
		c.warn("the script does not undo %.100q in %s", s.Masked(), c.txName())
	case c.isChosen && c.selection.Touches(effect):
		why := fmt.Sprintf("%s is DDL or TRUNCATE, so the binlog lacks its old rows: %.100q", c.txName(), s.Masked())
		backup := c.useBackup(effect.Tables...)
		if len(c.req.Transactions) == 0 {
			return &Refusal{
				why,
				"if that is not the mistake, exclude it with --kind or --since. Otherwise, " + backup,
			}
		}
		return &Refusal{why, backup}
	case c.isChosen:
		c.warn("the filters leave out %.100q in %s", s.Masked(), c.txName())
	}
	i := slices.IndexFunc(c.chosen, func(t *table) bool { return effect.Touches(t.Schema, t.Table) })
	switch {
	case i >= 0 && effect.Kind.ChangesRows():
		c.unknownRows()
	case i >= 0:
		if err := c.altered(c.chosen[i], s, effect); err != nil {
			return err
		}
	}
	c.doubtTrigger(effect)
	if !c.coversDDL(effect) && c.mayCascade && (effect.DropsConstraint || c.replacesTable(effect)) {
		text := "%s has replaced a table since: %.100q. If the old table had"
		if effect.DropsConstraint {
			text = "%s has dropped a constraint since: %.100q. If that was"
		}
		text += " a cascading foreign key, the binlog lacks the rows that it has changed"
		if !c.req.IgnoreCascades {
			return c.refuseCascade(fmt.Sprintf(text, c.txName(), s.Masked()), c.plan.First.Name, nil)
		}
		c.warn(text, c.txName(), s.Masked())
	}
	return nil
}

// unknownRows notes that the present transaction has later changes that cannot be compared.
func (c *collector) unknownRows() {
	c.statements++
	if c.statement == "" {
		c.statement = c.txName()
	}
}

func (c *collector) finish(ctx context.Context) error {
	if c.next.File != "" {
		return &Refusal{
			fmt.Sprintf("no transaction begins at %s", c.next),
			"take its GTID or position from " + c.searchWith(""),
		}
	}
	if c.unfit != nil {
		return c.unfit
	}
	for _, xid := range slices.Sorted(maps.Keys(c.prepared)) {
		xa := c.prepared[xid]
		if xa.chosen {
			return &Refusal{xa.name + " is prepared, but not committed", "undo it with XA ROLLBACK " + xid}
		}
		c.void[xa.name] = true
	}
	if c.rows == 0 {
		return c.nothingMatches(ctx, "the transactions have no row changes that match",
			"look at them with "+c.searchWith(""))
	}
	if err := c.checkFollowed(); err != nil {
		return err
	}
	for _, table := range slices.Sorted(maps.Keys(c.kept)) {
		c.warn("the filters leave out %d row changes of %s in the same transactions. To undo them too, name the "+
			"transactions without filters", c.kept[table], table)
	}
	c.doubtSplits()
	c.doubtUnread(ctx)
	if c.statements > 0 {
		c.warn("%s and maybe other later transactions lack full row images, so the rows that they have "+
			"changed cannot be named. The script checks all rows when it runs", c.statement)
	}
	return nil
}

// doubtUnread adds a doubt for each reason why later transactions may be missing. The script checks its rows when it
// runs, but it cannot notice that two columns of one type have changed places.
func (c *collector) doubtUnread(ctx context.Context) {
	if c.inversion != nil { // the caller has given all transactions
		return
	}
	reasons := c.unread(ctx)
	if c.hasGap() {
		reasons = append(reasons, "the source may have later transactions that this binlog lacks")
	}
	for _, why := range reasons {
		c.doubt(DoubtGap, "%s. So later changes cannot all be named. If later DDL has renamed or reordered columns, "+
			"the script writes values into the wrong ones", why)
	}
}

// hasGap reports whether the source got transactions after the first chosen one that are in no binlog file.
func (c *collector) hasGap() bool {
	imported := func(i stream.Import) bool { return i.Noticed.After(c.plan.First.Committed) }
	missed := func(h history.History) bool { return !h.Missing.IsEmpty() && !c.first.After(h.End) }
	return slices.ContainsFunc(c.status.Imports, imported) || slices.ContainsFunc(c.status.Histories, missed) ||
		c.status.Gaps.Between(c.first, c.status.End)
}
