package search

import (
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

const (
	// maxAltered limits how many tables with DDL are remembered. Beyond that, DDL counts for all tables.
	maxAltered = 50_000
	// maxDefined limits the columns in the definitions that are kept.
	maxDefined = 20_000
)

// definitions gives names to the columns that the binlog has only numbered. The present definition of
// a table is valid for a transaction if all later DDL has kept its columns: see scan.Alter.
//
// The search has seen the DDL in the newer parts. What follows its range is read when a definition
// is. DDL later in the present part is not known in time: misused then asks to read the part again.
type definitions struct {
	tables  map[lexer.TableName]definition
	columns int   // in tables
	down    error // why the source cannot be asked, or nil
	// altered has the newest DDL that has not kept the columns, by table or schema, in lower case. The zero
	// Name stands for all tables. reshaped is the same without the statements that only rename tables.
	altered, reshaped map[lexer.TableName]alteration
	// kept has the DDL that has added or redefined columns, by table. keptColumns counts these columns.
	kept        map[lexer.TableName]map[binlog.Position]*scan.Alter
	keptColumns int
	used        map[lexer.TableName]bool // the tables whose definition the present part has used, in lower case
	misused     bool
	applied     bool // a definition has named the columns of some rows
}

type definition struct {
	table *schema.Table
	err   error
}

// alteration is a transaction with DDL.
type alteration struct {
	at   binlog.Position
	name string
}

func folded(schema, table string) lexer.TableName {
	return lexer.TableName{Schema: strings.ToLower(schema), Table: strings.ToLower(table)}
}

// begin prepares for a part.
func (d *definitions) begin() {
	if d.altered == nil {
		d.altered, d.reshaped = map[lexer.TableName]alteration{}, map[lexer.TableName]alteration{}
		d.kept = map[lexer.TableName]map[binlog.Position]*scan.Alter{}
	}
	d.used, d.misused = map[lexer.TableName]bool{}, false
}

// record remembers the effect of a statement, if it is DDL.
func (d *definitions) record(tx *scan.Transaction, e scan.Effect) {
	if e.Kind != scan.DDL {
		return
	}
	if d.altered == nil {
		d.begin()
	}
	if e.Alter != nil && d.keptColumns < maxAltered {
		d.recordKept(tx.Position, e)
		return
	}
	if e.Unknown || len(d.altered) >= maxAltered {
		e.Tables = []lexer.TableName{{}}
	}
	lists := []map[lexer.TableName]alteration{d.altered, d.reshaped}
	if e.OnlyRenames && !e.Unknown && len(e.Moves) == 1 { // with more, it may be a swap
		lists = lists[:1]
	}
	for _, n := range e.Tables {
		touches := n == lexer.TableName{} || e.Touches(n.Schema, n.Table)
		n = folded(n.Schema, n.Table)
		for _, list := range lists {
			if known, ok := list[n]; touches && (!ok || tx.Position.After(known.at)) {
				list[n] = alteration{tx.Position, nameOf(tx)}
				d.misused = d.misused || d.used[n] || n.Table == "" && len(d.used) > 0
			}
		}
	}
}

// recordKept remembers DDL that has kept the columns.
func (d *definitions) recordKept(at binlog.Position, e scan.Effect) {
	columns := len(e.Alter.Added) + len(e.Alter.Redefined) + len(e.Alter.NewDefault)
	for _, n := range e.Tables {
		n = folded(n.Schema, n.Table)
		if columns == 0 || d.kept[n][at] != nil {
			continue
		}
		if d.kept[n] == nil {
			d.kept[n] = map[binlog.Position]*scan.Alter{}
		}
		d.kept[n][at], d.keptColumns, d.misused = e.Alter, d.keptColumns+columns, d.misused || d.used[n]
	}
}

// since returns the columns that the table of an event has got or had redefined after it, also under later names.
func (d *definitions) since(e *scan.Event, later ...lexer.TableName) (s schema.Since) {
	for _, n := range append([]lexer.TableName{{Schema: e.Table.Schema, Table: e.Table.Name}}, later...) {
		for at, a := range d.kept[folded(n.Schema, n.Table)] {
			if at.After(e.Position) {
				s.Added, s.Redefined = append(s.Added, a.Added...), append(s.Redefined, a.Redefined...)
				s.NewDefault = append(s.NewDefault, a.NewDefault...)
			}
		}
	}
	return s
}

// lastAltered returns the newest DDL that may have changed a table, or the zero value. The statements that have given
// it its later names do not count.
func (d *definitions) lastAltered(t *rows.Table, l lineage) alteration {
	own := lexer.TableName{Schema: t.Schema, Table: t.Name}
	if len(l.names) == 0 {
		return newestIn(d.altered, own)
	}
	if last := newestIn(d.altered, l.names[len(l.names)-1]); last.at != l.last {
		return last
	}
	last := newestIn(d.reshaped, own)
	for _, n := range l.names {
		if a := newestIn(d.reshaped, n); a.name != "" && (last.name == "" || a.at.After(last.at)) {
			last = a
		}
	}
	return last
}

// newestIn returns the newest DDL of a list that concerns a table, or the zero value.
func newestIn(list map[lexer.TableName]alteration, n lexer.TableName) (last alteration) {
	n = folded(n.Schema, n.Table)
	for _, key := range []lexer.TableName{n, {Schema: n.Schema}, {}} {
		if a, ok := list[key]; ok && (last.name == "" || a.at.After(last.at)) {
			last = a
		}
	}
	return last
}

// hiddenDDL says why the binlog may lack DDL between a transaction and the present tables, or returns "".
func (r *run) hiddenDDL(tx *scan.Transaction) string {
	for _, h := range r.status.Histories {
		if h.End.After(tx.Position) && (h.WithoutGTIDs || !h.Missing.IsEmpty() || h.Abandoned.Contains(tx.GTID)) {
			return fmt.Sprintf("history %d has begun since, in which the table may be different", h.Number)
		}
	}
	if r.status.Gaps.Between(tx.Position, r.status.End) {
		return "the source has purged binlog since that kingbus had not read, which may have changed the table"
	}
	for _, i := range r.status.Imports {
		if i.Noticed.After(tx.Time) {
			return "the source has got transactions without a binlog since, which may have changed the table"
		}
	}
	return ""
}

// define returns the present definition of a table. If there is none, its err says why. After
// define, all DDL between the range and that definition is recorded.
func (r *run) define(name lexer.TableName) (definition, error) {
	d := &r.defs
	known, ok := d.tables[name]
	switch {
	case ok:
		return known, nil
	case r.Define == nil:
		return definition{err: errors.New("kingbus has no source to ask for the table's definition")}, nil
	case d.down != nil:
		return definition{err: d.down}, nil
	}
	known.table, known.err = r.Define(r.ctx, name.Schema, name.Table)
	if known.err == nil && r.CatchUp != nil {
		known.err = r.CatchUp(r.ctx)
	}
	switch {
	case errors.Is(known.err, schema.ErrNotFound):
		known.err = errors.New("the source has no such table now, or kingbus's account there lacks REFERENCES or " +
			"SELECT on it")
	case known.err != nil:
		d.down = fmt.Errorf("the table's present definition cannot be had: %w", known.err)
		return definition{err: d.down}, nil
	default:
		d.columns += len(known.table.Columns)
		if err := r.readLater(); err != nil {
			return known, err
		}
	}
	d.columns++
	if d.tables == nil || d.columns > maxDefined {
		d.tables, d.columns = map[lexer.TableName]definition{}, 0
	}
	d.tables[name] = known
	return known, nil
}

// complete returns a copy of the table of an event with all that its present definition adds. If that
// is not valid for the transaction, it returns nil and the reason.
func (r *run) complete(tx *scan.Transaction, e *scan.Event) (_ *rows.Table, why string, _ error) {
	names := []lexer.TableName{{Schema: e.Table.Schema, Table: e.Table.Name}}
	later := r.renames.formerAt(tx.Position)[folded(e.Table.Schema, e.Table.Name)]
	names = append(names, later.names...)
	known, err := r.define(names[len(names)-1])
	if err != nil {
		return nil, "", err
	}
	if last := r.defs.lastAltered(e.Table, later); last.name != "" && last.at.After(tx.Position) {
		return nil, "the DDL in " + last.name + " may have changed the table since", nil
	}
	if why := r.hiddenDDL(tx); why != "" {
		return nil, why, nil
	}
	if known.err != nil {
		return nil, known.err.Error(), nil
	}
	t, err := rows.ParseTable(e.TableMap, e.Checksum, e.Table.MariaDB)
	if err != nil {
		return nil, "", err
	}
	for _, n := range names { // DDL later in the part can also explain a mismatch
		r.defs.used[folded(n.Schema, n.Table)] = true
	}
	if mismatch := known.table.CompleteSince(t, r.defs.since(e, later.names...)); mismatch != nil {
		why = mismatch.Error()
		return nil, why, nil
	}
	r.defs.applied = r.defs.applied || !e.Table.Named()
	return t, "", nil
}
