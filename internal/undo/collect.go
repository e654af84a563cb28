package undo

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"time"

	"kingbus/internal/history"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/scan"
	"kingbus/internal/stream"
)

// collector is the first pass. It copies two kinds of rows events into the spool: those to undo, and all
// later ones of the same tables, their parents and their children.
type collector struct {
	*job
	in     *scan.Reader
	reader rows.Reader
	// next is where the next chosen transaction begins, or zero. beginnings has the others.
	next       binlog.Position
	first      binlog.Position
	beginnings *cursor
	progress   Progress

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
	// unfit is the first refusal of a table. A later DDL statement is the better explanation.
	unfit error
	// kept counts the rows of the chosen transactions that the filters leave out, by table.
	kept map[string]uint64
	// statements counts later transactions whose rows are unknown. statement names the first one.
	statements uint64
	statement  string
	head       []byte
}

type preparedXA struct {
	name   string
	chosen bool
}

func (j *job) collect(ctx context.Context, beginnings *spool) (err error) {
	c := &collector{
		job: j, beginnings: beginnings.cursor(), prepared: map[string]preparedXA{}, kept: map[string]uint64{},
	}
	if err := c.advance(); err != nil {
		return err
	}
	if c.next.File == "" {
		return &Refusal{
			"no transaction matches",
			"check the names of the tables, and look for the mistake with `kingbus binlog search` and fewer filters",
		}
	}
	if c.in, err = scan.Open(ctx, j.Search.Binlog, c.next); err != nil {
		return err
	}
	defer c.in.Close()
	c.first = c.next
	j.status = j.Search.Binlog.Status()
	c.progress = Progress{Phase: PhaseRead, Total: scan.Range{From: c.next, To: j.status.End}.Size(j.status.Files)}
	c.in.MaxEvent, c.reader.MaxInflated = j.maxEvent(), j.maxEvent()
	c.in.Memory = j.buffers
	c.in.Pace(func(bytes int) error {
		c.progress.Done = min(c.progress.Done+uint64(bytes), c.progress.Total)
		return j.report(c.progress)
	})
	for {
		if c.tx, err = c.in.Next(); errors.Is(err, io.EOF) || err == nil && c.missed() {
			return c.finish()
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
	if c.isAbandoned(c.tx) {
		if c.isChosen {
			return &Refusal{
				"only an earlier history has " + c.txName() + ", so the source lacks its changes",
				"leave it out: there is nothing to undo",
			}
		}
		return nil
	}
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
			return c.outcome()
		case err != nil:
		case e.Statement != nil && e.Statement.Comment:
			c.passes, c.known = c.selection.Statement(e.Statement)
		case e.Statement != nil:
			err = c.query(e.Statement)
		case e.Change != "" && !e.Undone:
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
	c.plan.Last = Transaction{c.txName(), c.tx.Time}
	if c.plan.Transactions > 1 {
		return
	}
	moment := "--before-gtid " + c.txName()
	if c.tx.GTID.IsZero() {
		moment = "--to " + c.tx.Time.Format(time.RFC3339Nano)
	}
	c.plan.First, c.plan.Restore = c.plan.Last, "kingbus restore "+moment+" --server HOST --user NAME"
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

// dropsForeignKey matches statements after which a foreign key may be missing in the definitions.
var dropsForeignKey = regexp.MustCompile(`(?i)\bDROP\s+(FOREIGN|CONSTRAINT)\b`)

// query handles a statement.
func (c *collector) query(s *scan.Statement) error {
	effect := s.Effect()
	switch {
	case effect.Kind == scan.Other && c.isChosen:
		c.warn("the script does not undo %.100q in %s", s.Masked(), c.txName())
		return nil
	case effect.Kind == scan.Other:
		return nil
	case c.isChosen && effect.Kind.ChangesRows():
		return c.refuse("%s is in statement format, so the binlog lacks its old rows: %.100q", c.txName(), s.Masked())
	case c.isChosen && c.selection.Touches(effect):
		why := fmt.Sprintf("%s is DDL or TRUNCATE, so the binlog lacks its old rows: %.100q", c.txName(), s.Masked())
		if len(c.req.Transactions) == 0 {
			return &Refusal{
				why,
				"if that is not the mistake, exclude it with --kind or --since. Otherwise, " + c.useBackup(),
			}
		}
		return &Refusal{why, c.useBackup()}
	case c.isChosen:
		c.warn("the filters leave out %.100q in %s", s.Masked(), c.txName())
	}
	i := slices.IndexFunc(c.chosen, func(t *table) bool { return effect.Touches(t.Schema, t.Table) })
	switch {
	case i >= 0 && effect.Kind.ChangesRows():
		c.unknownRows()
	case i >= 0:
		return c.refuse("%s was altered since, by %s: %.100q", c.chosen[i], c.txName(), s.Masked())
	case effect.Kind == scan.DDL && c.mayCascade && dropsForeignKey.MatchString(s.Text):
		const text = "%s has dropped a constraint since: %.100q. If that was a cascading foreign key, the binlog " +
			"lacks the rows that it has changed"
		if !c.req.IgnoreCascades {
			return c.refuseCascade(text, c.txName(), s.Masked())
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

// event handles a rows event.
func (c *collector) event(ctx context.Context, e *scan.Event) error {
	name := scan.Name{Schema: e.Table.Schema, Table: e.Table.Name}
	if c.isChosen && c.selection.Changes(e.Table, e.Change) {
		if !c.known {
			return &Refusal{
				"the binlog lacks all or a part of a statement in " + c.txName(), "select the rows by table and kind",
			}
		}
		if c.passes {
			return c.chosenEvent(ctx, c.tableOf(name), e)
		}
	}
	if c.isChosen {
		n, _ := rows.Count(e.Data, e.Checksum, e.Table) // only for a warning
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
		matches, known := s.wants(r)
		if chosen && !known {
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

func (c *collector) finish() error {
	if c.next.File != "" {
		return &Refusal{
			fmt.Sprintf("no transaction begins at %s", c.next),
			"take its GTID or position from `kingbus binlog search`",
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
		return &Refusal{
			"the transactions have no row changes that match", "look at them with `kingbus binlog search`",
		}
	}
	for _, table := range slices.Sorted(maps.Keys(c.kept)) {
		c.warn("the filters leave out %d row changes of %s in the same transactions. To undo them too, name the "+
			"transactions without filters", c.kept[table], table)
	}
	if c.hasGap() {
		c.warn("the source has later transactions that kingbus lacks, so later changes cannot all be named. " +
			"Do not run the script if they have renamed or reordered columns")
	}
	if c.statements > 0 {
		c.warn("%s and maybe other later transactions lack full row images, so the rows that they have "+
			"changed cannot be named. The script checks all rows when it runs", c.statement)
	}
	return nil
}

// hasGap reports whether the source got transactions after the first chosen one that are in no binlog file.
func (c *collector) hasGap() bool {
	imported := func(i stream.Import) bool { return i.Noticed.After(c.plan.First.Committed) }
	missed := func(h history.History) bool { return !h.Missing.IsEmpty() && !c.first.After(h.End) }
	return slices.ContainsFunc(c.status.Imports, imported) || slices.ContainsFunc(c.status.Histories, missed)
}
