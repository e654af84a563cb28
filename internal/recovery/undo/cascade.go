package undo

import (
	"context"
	"errors"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

// Cascades knows the rows that foreign keys have changed outside of the binlog. Package cascade implements it.
type Cascades interface {
	// Rows calls each with rows events that have the same effect as the cascades of a cause, in an order in which
	// they could have preceded it. An event is valid during the call. The causes must come in the binlog's order.
	Rows(ctx context.Context, cause Cause, each func(*scan.Event) error) error
}

// Cause is a rows event to undo that may have cascaded.
type Cause struct {
	Event *scan.Event
	// Transaction is where its transaction begins. Number counts the rows events of that transaction up to this
	// one, without those that a savepoint has undone.
	Transaction binlog.Position
	Number      int
	// Wanted says for each row of the event whether its cascades are needed.
	Wanted []bool
}

// Reach says where the cascades of a request may have changed rows.
type Reach struct {
	// Tables has the tables of the causes, and their descendants by the present foreign keys. It is empty if
	// nothing can have cascaded.
	Tables []lexer.TableName
	// Unknown means that later DDL may have removed foreign keys, so that further tables can be affected.
	Unknown bool
	// First is where the transaction of the first cause begins.
	First binlog.Position
}

// Survey is a dry Run that returns what Cascades has to know. Its errors, and the conflicts in its plan, are those
// that do not depend on the rows of cascades. So nobody has to fetch a backup to learn of them.
func (u *Undoer) Survey(ctx context.Context, req Request, emit func(Line) error) (Reach, error) {
	var reach Reach
	req.DryRun = true
	if err := req.Check(); err != nil {
		return reach, err
	}
	req.SkipChanged = req.SkipChanged || req.Batch > 0
	j := u.newJob(req, func(l Line) error {
		if l.Progress != nil && l.Progress.Phase == PhaseWrite { // nothing is written yet
			return nil
		}
		return emit(l)
	})
	j.reach = &reach
	err := j.run(ctx)
	for _, t := range j.chosen {
		if err == nil && reach.Unknown {
			err = j.addDescendants(ctx, t, &reach.Tables)
		}
	}
	return reach, err
}

// WithCascades returns an Undoer whose scripts also undo the cascades that Survey has found.
func (u *Undoer) WithCascades(c Cascades, r Reach) *Undoer {
	with := *u
	with.supply, with.surveyed = c, r
	return &with
}

// cover adds the rows of the cascades of a chosen event to the spool, and returns the shape with which the event
// follows them. In a survey, it only notes where they can be.
func (c *collector) cover(ctx context.Context, s *shape, e *scan.Event, picks []byte) (*shape, error) {
	needed := c.reach != nil || c.supply != nil
	if !needed || s.cascaded || c.unfit != nil || e.Change == rows.Insert ||
		!rows.HidesCascades(e.Data, s.layout.MariaDB) {
		return s, nil
	}
	cause := Cause{Event: e, Transaction: c.tx.Position, Number: c.events}
	changes, err := c.watcher.decode(record{shape: s, checksum: e.Checksum, data: e.Data, picks: picks})
	if err != nil {
		return nil, c.rowsError(c.txName(), s.table, err)
	}
	for i := range changes {
		cause.Wanted = append(cause.Wanted, changes[i].chosen && (c.surveyed.Unknown || changes[i].mayCascade()))
	}
	switch wanted := slices.Contains(cause.Wanted, true); {
	case c.reach != nil:
		return s, c.noteCause(ctx, s.table, wanted)
	case !wanted:
		return s, nil
	}
	c.inCascade = true
	defer func() { c.inCascade = false }()
	return c.marked(s, false), c.supply.Rows(ctx, cause, func(child *scan.Event) error {
		child.Position = e.Position // DDL after this place counts as later
		c.follower.beginCascade(picks)
		name := lexer.TableName{Schema: child.Table.Schema, Table: child.Table.Name}
		return c.chosenEvent(ctx, c.tableOf(name), child)
	})
}

// mayCascade reports whether a present foreign key acts on the children of a change.
func (c *change) mayCascade() bool {
	for i := range only(c.before.children, c.after.children) {
		if c.shape.children[i].acts(c.kind) {
			return true
		}
	}
	return false
}

// cascadesLogged reports whether the spool has all changes that foreign keys have added to this one.
func (c *change) cascadesLogged() bool {
	return c.chosen && c.shape.covered || c.origin.cascadesLogged()
}

// marked returns the variant of a shape for changes whose cascades are in the spool. If they come from a cascade
// themselves, no filter applies to them.
func (j *job) marked(s *shape, cascaded bool) *shape {
	if s.marks == nil {
		s.marks = map[bool]*shape{}
	}
	if s.marks[cascaded] == nil {
		m := *s
		m.number, m.covered, m.cascaded = len(j.shapes), true, cascaded
		if cascaded {
			m.wants = func(*rows.Reader) (matches, known bool) { return true, true }
		}
		s.marks[cascaded], j.shapes = &m, append(j.shapes, &m)
	}
	return s.marks[cascaded]
}

// noteCause adds a delete or an update to the survey. acts says that a present foreign key acts on it.
func (c *collector) noteCause(ctx context.Context, t *table, acts bool) error {
	if c.firstUnlogged.File == "" {
		c.firstUnlogged = c.tx.Position
	}
	if !acts {
		return nil
	}
	if c.reach.First.File == "" {
		c.reach.First = c.tx.Position
	}
	return c.addDescendants(ctx, t, &c.reach.Tables)
}

// addDescendants adds a table to a list, and all tables that its cascades can reach.
func (j *job) addDescendants(ctx context.Context, t *table, list *[]lexer.TableName) error {
	if slices.Contains(*list, t.TableName) {
		return nil
	}
	*list = append(*list, t.TableName)
	if err := j.define(ctx, t); err != nil {
		return j.definitionError(t, err)
	}
	for _, l := range t.children {
		if l.acts(rows.Delete) || l.acts(rows.Update) {
			if err := j.addDescendants(ctx, j.tableOf(l.Child()), list); err != nil {
				return err
			}
		}
	}
	return nil
}

// coversDDL notes a later statement after which the present foreign keys may not be those of the mistake. It reports
// whether the script gets the rows of the cascades all the same, because the backup has the old keys.
func (c *collector) coversDDL(effect scan.Effect) bool {
	if c.reach == nil || c.firstUnlogged.File == "" {
		return c.surveyed.Unknown
	}
	// Any rename counts: a copy without the foreign key may have replaced a child, which the survey then does not know.
	if effect.DropsConstraint || len(effect.Moves) > 0 {
		c.reach.Unknown, c.reach.First = true, c.firstUnlogged
	}
	return true
}

// unlogged is the refusal for cascades that a backup can supply.
type unlogged struct {
	*Offer
	transaction string // the first one that may have cascaded
}

func (u *unlogged) Unwrap() error { return u.Offer }

// CascadedIn returns the name of the first transaction that may have cascaded, if an error of Run is the refusal
// that WithCascades avoids. Otherwise, it returns "".
func CascadedIn(err error) string {
	if u := (*unlogged)(nil); errors.As(err, &u) {
		return u.transaction
	}
	return ""
}

// Describe serves an undo in a command that has no account at the source. It returns the definitions of a table, and
// of those that its cascades can reach. There are none if the source lacks the table. For an empty name, it catches up
// with the source instead. The set has the transactions of the binlog.
func (u *Undoer) Describe(
	ctx context.Context, as Account, name lexer.TableName,
) (all []*schema.Table, executed gtid.Set, err error) {
	var names []lexer.TableName
	j := u.newJob(Request{Account: as}, func(Line) error { return nil })
	t := j.tableOf(name)
	if name.Table != "" {
		err = j.addDescendants(schema.WithSharedScans(ctx), t, &names)
	} else if err = j.catchUp(ctx); err != nil {
		err = &Refusal{"it is unknown what the source has committed: " + err.Error(), j.whenCaughtUp()}
	}
	if errors.Is(t.err, schema.ErrNotFound) {
		names, err = nil, nil
	}
	for _, n := range names {
		all = append(all, j.tables[n].def)
	}
	return all, u.Search.Binlog.Brief().Executed, err
}
