package search

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// maxViews limits the columns of the tables that a collector remembers.
const maxViews = 20_000

// maxOperands limits the values in the conditions for these tables.
const maxOperands = 200_000

// collector applies the filter to the events of one transaction after the other.
type collector struct {
	*run
	part *part
	rows rows.Reader
	// streams means that matching rows are returned at once, and not collected.
	streams bool
	// views has the tables since the last DDL. columns counts their columns.
	views    map[*rows.Table]*view
	columns  int
	operands int // the values in their conditions

	tx    *scan.Transaction
	found found // its memory is used again, unless it becomes a result
	count uint64
	shown int // rows that found will return
	// comment is the statement of the next rows events, if the source has logged it.
	comment struct {
		scan.Statement
		known, matches, listed bool
	}
}

// view is a table as the search sees it.
type view struct {
	name     lexer.TableName
	wanted   bool        // it passes Filter.Tables
	table    *rows.Table // completed by its definition, if possible
	asked    bool        // for the definition
	why      string      // there is no valid definition
	activity *activity
	rowFilter
}

func (c *collector) begin(tx *scan.Transaction) {
	c.tx, c.count, c.shown, c.comment.known = tx, 0, 0, false
	c.found.reset()
}

// result returns the matching changes of the transaction that has ended, or nil.
func (c *collector) result() *found {
	c.named.saw(c.tx)
	m := &c.found.match
	if c.tx.Outcome == scan.RolledBack { // rows of tables that cannot roll back are logged by themselves
		m.Tables, c.found.samples, c.count = nil, nil, 0
		m.Statements = slices.DeleteFunc(m.Statements, func(s Statement) bool { return s.Comment })
		for i := range m.Statements {
			m.Statements[i].RolledBack = true
		}
	}
	if len(m.Tables)+len(m.Statements) == 0 || c.count < c.minRows || !c.selected() {
		return nil
	}
	if len(c.connections) > 0 && c.tx.Connection == 0 {
		c.note(NoteNoConnection, lexer.TableName{}, true, func(tx string) string {
			return "the binlog does not say which connection wrote " + tx + ". MariaDB logs that from 11.5 on. " +
				"Select by time, statement or value instead"
		})
		return nil
	}
	m.Connection = c.tx.Connection
	f := c.found
	c.found = c.newFound()
	c.found.raw, f.raw = f.raw[:0], slices.Clone(f.raw)
	f.match.Position, f.match.End, f.match.Time, f.gtid = c.tx.Position, c.tx.End, c.tx.Time, c.tx.GTID
	return &f
}

// selected reports whether the transaction may pass the filters for GTID and connection.
func (c *collector) selected() bool {
	_, has := slices.BinarySearch(c.connections, c.tx.Connection)
	return (has || len(c.connections) == 0 || c.tx.Connection == 0) && c.named.has(c.tx)
}

func (c *collector) note(code string, about lexer.TableName, incomplete bool, text func(transaction string) string) {
	c.part.note(noteKey{code, about, incomplete}, c.tx, text)
}

// noted reports whether a note was returned already.
func (c *collector) noted(code string, about lexer.TableName, incomplete bool) bool {
	return c.notes[noteKey{code, about, incomplete}]
}

func (c *collector) event(e *scan.Event) error {
	switch {
	case e.Change != "":
		return c.changes(e)
	case e.Statement != nil && e.Statement.Comment:
		c.comment.Statement, c.comment.known, c.comment.listed = *e.Statement, true, false
		c.comment.matches = c.statement != nil && c.statement.rows && c.matchesText(e.Statement)
	case e.Statement != nil:
		c.executed(e)
	case e.Header.Type == binlog.TypeIncident:
		c.note(NoteGap, lexer.TableName{}, true, func(tx string) string {
			return "the source has logged an incident in " + tx + ": changes may be missing from its binlog there"
		})
	case e.Header.Type == binlog.TypeMariaPartialRowData:
		c.note(NoteUndecoded, lexer.TableName{}, true, func(tx string) string {
			return tx + " has a rows event in several pieces, which kingbus cannot decode. Read it with mariadb-binlog"
		})
	}
	return nil
}

// matchesText applies Filter.Statement.
func (c *collector) matchesText(s *scan.Statement) bool {
	matches := c.statement.matches(s)
	if !matches && c.statement.mayMatch(s) {
		c.note(NoteUndecoded, lexer.TableName{Table: "statement"}, true, func(tx string) string {
			return "a statement in " + tx + " is so long that only its beginning was compared with the pattern"
		})
	}
	return matches
}

// executed handles a statement that is in the binlog instead of rows.
func (c *collector) executed(e *scan.Event) {
	effect := e.Statement.Effect()
	c.record(c.tx, effect)
	if effect.Kind == scan.DDL {
		c.views = nil
	}
	for _, n := range effect.Tables {
		c.hints.saw(n).changes |= bitOf(effect.Kind)
	}
	touches := c.touches(effect, c.tx.Position)
	wanted := touches && (c.hasKind(effect.Kind) || effect.Unknown && effect.Kind.ChangesRows() && c.wantsRows())
	switch {
	case !c.selected():
	case !wanted && effect.Removes && c.hasKind(scan.Delete) && touches:
		c.noteRemoval(effect)
	case c.statement != nil && (wanted || effect.Kind.ChangesRows()) && !c.matchesText(e.Statement):
	case !wanted && effect.Kind.ChangesRows() && c.wantsRows():
		c.note(NoteNoRows, lexer.TableName{}, false, func(tx string) string {
			return tx + " is in statement format. The search cannot see what such statements change through " +
				"triggers, views and functions. Set binlog_format=ROW at the source"
		})
	case !wanted:
	case !c.needsRows():
		c.found.addStatement(e.Statement, effect, e.Undone, c.values)
	case effect.Kind.ChangesRows() || effect.Removes:
		c.note(NoteNoRows, lexer.TableName{Table: string(effect.Kind)}, true, func(tx string) string {
			return fmt.Sprintf(
				"%s may have changed rows, but the binlog has only its statement. Values and numbers of "+
					"rows cannot be compared. To list such statements, search for the kind %s without them",
				tx,
				effect.Kind,
			)
		})
	}
}

// noteRemoval names a statement that removes rows, in a search for deletes.
func (c *collector) noteRemoval(effect scan.Effect) {
	what, of := "DDL", "a table"
	if effect.Kind == scan.Truncate {
		what = "TRUNCATE"
	}
	for _, n := range effect.Tables {
		if c.wants(n, c.tx.Position) {
			of = n.Schema + "." + cmp.Or(n.Table, "*")
		}
	}
	c.note(NoteRemoved, lexer.TableName{Table: what}, false, func(tx string) string {
		return fmt.Sprintf("the %s in %s may have removed rows of %s, and the binlog lacks them. To list all such "+
			"statements, search for the kind %s", what, tx, of, effect.Kind)
	})
}

// wantsRows reports whether Filter.Kinds allows a change of rows.
func (c *collector) wantsRows() bool {
	return len(c.kinds) == 0 || slices.ContainsFunc(c.kinds, scan.Kind.ChangesRows)
}

// changes handles a rows event.
func (c *collector) changes(e *scan.Event) error {
	v := c.view(e.Table)
	if !c.selected() {
		return nil
	}
	v.activity.add(c.tx, e)
	if e.Undone || !v.wanted || !c.hasKind(scan.Kind(e.Change)) || !c.hasStatement() {
		return nil
	}
	if len(c.where) > 0 || c.values && c.shown < c.req.Rows {
		needed := !v.table.Named() || v.table.MariaDB || slices.ContainsFunc(v.tests, test.lacksCollation)
		if err := c.name(v, e, needed); err != nil {
			return err
		}
		if !c.explain(v) {
			return nil
		}
	}
	n, err := c.countRows(v, e)
	if errors.Is(err, rows.ErrNeedsDefinition) && !v.asked {
		if err := c.name(v, e, true); err != nil {
			return err
		}
		n, err = c.countRows(v, e)
	}
	if err != nil {
		c.undecoded(v, err)
	}
	if n == 0 && (err == nil || len(c.where) > 0) {
		return nil
	}
	if c.streams {
		return c.stream(v, e)
	}
	c.count += n
	show := 0
	if c.values {
		show = int(min(n, uint64(c.req.Rows-c.shown)))
	}
	c.shown += show
	c.found.addRows(v, e, n, show)
	if c.comment.known && !c.comment.listed && c.values {
		c.comment.listed = true
		c.found.addStatement(&c.comment.Statement, scan.Effect{Kind: scan.Kind(e.Change)}, false, true)
	}
	return nil
}

// hasStatement applies Filter.Statement to a rows event.
func (c *collector) hasStatement() bool {
	if c.statement == nil || c.comment.known {
		return c.statement == nil || c.comment.matches
	}
	if c.statement.rows {
		c.note(NoteNoStatement, lexer.TableName{}, true, func(tx string) string {
			return "the binlog has the rows of " + tx + " without their statement. Search by table and kind, or set " +
				"binlog_rows_query_log_events=ON at the source (MariaDB: binlog_annotate_row_events)"
		})
	}
	return false
}

func (c *collector) view(t *rows.Table) *view {
	v := c.views[t]
	if v == nil {
		if c.columns += 1 + len(t.Columns); c.views == nil || c.columns > maxViews || c.operands > maxOperands {
			c.views, c.columns, c.operands = map[*rows.Table]*view{}, 0, 0
		}
		name := lexer.TableName{Schema: t.Schema, Table: t.Name}
		v = &view{name: name, wanted: c.wants(name, c.tx.Position), table: t}
		v.activity = c.hints.saw(v.name)
		if v.wanted {
			c.setFilter(v)
		}
		c.views[t] = v
	}
	return v
}

// setFilter prepares the conditions for the table of a view. A value needs about as much memory as a column.
func (c *collector) setFilter(v *view) {
	v.rowFilter = newRowFilter(c.where, v.table)
	for _, t := range v.tests {
		c.operands += len(t.values)
		if t.op == opLike { // each character has a table
			c.operands += len(t.values[0])
		}
	}
}

// name completes a view by the table's definition, if that is needed and was not tried before.
func (c *collector) name(v *view, e *scan.Event, needed bool) error {
	if v.asked || !needed {
		return nil
	}
	t, why, err := c.complete(c.tx, e)
	v.asked, v.why = true, why
	if t != nil {
		v.table = t
		c.setFilter(v)
	}
	return err
}

// explain notes what is unknown about the columns of a table, and reports whether its rows can match.
func (c *collector) explain(v *view) bool {
	named := v.table.Named()
	switch {
	case !named && !c.noted(NoteNumbers, v.name, v.missing != ""):
		c.note(NoteNumbers, v.name, v.missing != "", v.numbers)
	case !named || v.missing == "":
	case len(c.tables) > 0 && !c.noted(NoteNoColumn, v.name, false):
		c.note(NoteNoColumn, v.name, false, v.lacks)
		fallthrough
	default:
		c.lacking = v.missing
	}
	if named && len(c.filter.where) > 0 {
		c.hints.saw(v.name).judge(c.tx.Position, v.missing == "")
	}
	c.tested = c.tested || v.missing == "" || !named
	c.hints.misfit = cmp.Or(c.hints.misfit, v.misfit)
	c.hints.fits = c.hints.fits || v.missing == "" && v.misfit == ""
	return v.missing == ""
}

func (v *view) numbers(tx string) string {
	text := fmt.Sprintf("the columns of %s.%s have numbers in %s: the source has not logged their names "+
		"(binlog_row_metadata=FULL), and %s", v.name.Schema, v.name.Table, tx, v.why)
	if v.missing != "" {
		text += fmt.Sprintf(". So %s cannot be compared: give the column's number instead, like @1", v.missing)
	}
	return text
}

func (v *view) lacks(tx string) string {
	var names []string
	for _, column := range v.table.Columns {
		names = append(names, strings.ToLower(column.Name))
	}
	return fmt.Sprintf("%s.%s has no column %s in %s%s", v.name.Schema, v.name.Table, v.missing, tx,
		input.Suggest(strings.ToLower(v.missing), names))
}

// countRows returns how many rows of an event pass Filter.Where.
func (c *collector) countRows(v *view, e *scan.Event) (n uint64, err error) {
	r := &c.rows
	r.MaxInflated = c.memory.event
	if err := r.Reset(e.Data, e.Checksum, v.table); err != nil {
		return 0, err
	}
	for r.Next() {
		switch v.judge(r) {
		case passes:
			n++
		case absent:
			c.note(NoteRowImage, v.name, true, v.absent)
		case inexact:
			c.note(NoteUndecoded, v.name, true, v.inexact)
		case uncollated:
			c.note(NoteCollation, v.name, true, func(string) string { return uncollatedText(v.table) })
		case otherCase:
			c.note(NoteCase, v.name, false, func(string) string { return v.otherCaseText(v.table) })
		case fails:
		}
	}
	return n, r.Err()
}

func (v *view) absent(tx string) string {
	return fmt.Sprintf("rows of %s.%s in %s lack a column of the condition, because binlog_row_image was not FULL. "+
		"Search by the primary key", v.name.Schema, v.name.Table, tx)
}

func (v *view) inexact(tx string) string {
	return fmt.Sprintf("values of %s.%s in %s cannot be decoded exactly, so they could not be compared. "+
		"Search by another column", v.name.Schema, v.name.Table, tx)
}

// undecoded notes that not all rows of an event were read.
func (c *collector) undecoded(v *view, err error) {
	limit := c.memory.event
	c.note(NoteUndecoded, v.name, c.needsRows() || c.req.AllRows, func(tx string) string {
		text := fmt.Sprintf("not all rows of %s.%s in %s could be read and counted: %v", v.name.Schema, v.name.Table,
			tx, err)
		switch {
		case errors.Is(err, rows.ErrNeedsDefinition):
			text += "; " + v.why
		case errors.Is(err, rows.ErrCut), errors.Is(err, rows.ErrTooLarge):
			text += fmt.Sprintf(". This search decodes %d KiB of an event: read the rest with mysqlbinlog", limit>>10)
		}
		return text
	})
}
