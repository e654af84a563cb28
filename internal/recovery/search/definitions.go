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
	// Name stands for all tables.
	altered map[lexer.TableName]alteration
	// kept has the DDL that has added or redefined columns, by table. keptColumns counts these columns.
	kept        map[lexer.TableName]map[binlog.Position]*scan.Alter
	keptColumns int
	used        map[lexer.TableName]bool // the tables whose definition the present part has used, in lower case
	misused     bool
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
		d.altered, d.kept = map[lexer.TableName]alteration{}, map[lexer.TableName]map[binlog.Position]*scan.Alter{}
	}
	d.used, d.misused = map[lexer.TableName]bool{}, false
}

// record remembers the effect of a statement, if it is DDL.
func (d *definitions) record(tx *scan.Transaction, e scan.Effect) {
	if e.Kind != scan.DDL {
		return
	}
	if e.Alter != nil && d.keptColumns < maxAltered {
		d.recordKept(tx.Position, e)
		return
	}
	if e.Unknown || len(d.altered) >= maxAltered {
		e.Tables = []lexer.TableName{{}}
	}
	for _, n := range e.Tables {
		touches := n == lexer.TableName{} || e.Touches(n.Schema, n.Table)
		n = folded(n.Schema, n.Table)
		if known, ok := d.altered[n]; !touches || ok && !tx.Position.After(known.at) {
			continue
		}
		d.altered[n] = alteration{tx.Position, nameOf(tx)}
		d.misused = d.misused || d.used[n] || n.Table == "" && len(d.used) > 0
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

// since returns the columns that the table of an event has got or had redefined after it.
func (d *definitions) since(e *scan.Event) (s schema.Since) {
	for at, a := range d.kept[folded(e.Table.Schema, e.Table.Name)] {
		if at.After(e.Position) {
			s.Added, s.Redefined = append(s.Added, a.Added...), append(s.Redefined, a.Redefined...)
			s.NewDefault = append(s.NewDefault, a.NewDefault...)
		}
	}
	return s
}

// lastAltered returns the newest DDL that may have changed a table, or the zero value.
func (d *definitions) lastAltered(t *rows.Table) (last alteration) {
	n := folded(t.Schema, t.Name)
	for _, key := range []lexer.TableName{n, {Schema: n.Schema}, {}} {
		if a, ok := d.altered[key]; ok && (last.name == "" || a.at.After(last.at)) {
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
	for _, i := range r.status.Imports {
		if i.Noticed.After(tx.Time) {
			return "the source has got transactions without a binlog since, which may have changed the table"
		}
	}
	return ""
}

// define returns the present definition of a table. If there is none, its err says why. After
// define, all DDL between the range and that definition is recorded.
func (r *run) define(t *rows.Table) (definition, error) {
	d, name := &r.defs, lexer.TableName{Schema: t.Schema, Table: t.Name}
	known, ok := d.tables[name]
	switch {
	case ok:
		return known, nil
	case r.Define == nil:
		return definition{err: errors.New("kingbus has no source to ask for the table's definition")}, nil
	case d.down != nil:
		return definition{err: d.down}, nil
	}
	known.table, known.err = r.Define(r.ctx, t.Schema, t.Name)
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
	known, err := r.define(e.Table)
	if err != nil {
		return nil, "", err
	}
	if last := r.defs.lastAltered(e.Table); last.name != "" && last.at.After(tx.Position) {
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
	r.defs.used[folded(t.Schema, t.Name)] = true // DDL later in the part can also explain a mismatch
	if mismatch := known.table.CompleteSince(t, r.defs.since(e)); mismatch != nil {
		why = mismatch.Error()
		return nil, why, nil
	}
	return t, "", nil
}
