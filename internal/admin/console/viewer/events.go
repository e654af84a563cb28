package viewer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Details has the events of a transaction.
type Details struct {
	Transaction Summary `json:"transaction"`
	// End is where the transaction ends. It is missing if the transaction is too large to find that out.
	End    binlog.Position `json:"end,omitzero"`
	Events []Event         `json:"events"`
	// Partial is true if there are more events than these.
	Partial bool `json:"partial,omitempty"`
	// Notes says why columns have numbers, and why rows cannot be read.
	Notes []string `json:"notes,omitempty"`
	// NamesLate is true if columns have numbers only because the time was over. A search has no such limit.
	NamesLate bool `json:"names_late,omitempty"`
	// NoUndo says why `kingbus undo` refuses the transaction, if these events show that. The command can
	// find further reasons.
	NoUndo string `json:"no_undo,omitempty"`
}

// Event is an event of a transaction.
type Event struct {
	Position uint64 `json:"position"`
	Type     string `json:"type"`
	Bytes    uint32 `json:"bytes"`
	// Time is the time in the event's header: usually when its statement began, by the source's clock.
	Time time.Time `json:"time"`
	// GTID is set for the event that names the transaction.
	GTID string `json:"gtid,omitempty"`
	// Info is what SHOW BINLOG EVENTS shows, without passwords and their hashes.
	Info string `json:"info,omitempty"`
	// Table is schema.table for an event with rows, and Change what happens to them: insert, update or
	// delete.
	Table  string      `json:"table,omitempty"`
	Change rows.Change `json:"change,omitempty"`
	// Columns has the names of the columns. They are @1, @2 and so on if the source does not write them
	// (binlog_row_metadata), and the table's present definition cannot be used.
	Columns []string `json:"columns,omitempty"`
	// Key has the indexes of the primary key in Columns, if it is known.
	Key  []int `json:"key,omitempty"`
	Rows []Row `json:"rows,omitempty"`
	// Partial is true if the event has more rows than these.
	Partial bool `json:"partial,omitempty"`
	// RolledBack is true if a later ROLLBACK or ROLLBACK TO SAVEPOINT undoes the rows.
	RolledBack bool `json:"rolled_back,omitempty"`

	// Name is Table in its two parts.
	Name lexer.TableName `json:"-"`
}

// Row has the values before and after a change, one for each column.
type Row struct {
	Before []Value `json:"before,omitempty"`
	After  []Value `json:"after,omitempty"`
	// Changed has the indexes of the columns that an update has changed.
	Changed []int `json:"changed,omitempty"`
}

// Value is the value of a column.
type Value struct {
	// Text is the value, or its beginning. A TIMESTAMP is in UTC.
	Text string `json:"text,omitempty"`
	Null bool   `json:"null,omitempty"`
	// Absent is true if the source did not log the column (binlog_row_image).
	Absent bool `json:"absent,omitempty"`
	// Unread is true if the row is so large that it was not read up to the end of this value.
	Unread bool `json:"unread,omitempty"`
	// Cut is true if Text is only the beginning of the value. It then ends with an ellipsis.
	Cut bool `json:"cut,omitempty"`
	// Partial is true if Text lists the changes of a JSON document.
	Partial bool `json:"partial,omitempty"`
	// Inexact says why Text may differ from what SELECT returns.
	Inexact string `json:"inexact,omitempty"`

	// Readable says that Text is a binary string with readable text, in hexadecimal: see rows.Column.Readable.
	Readable bool `json:"-"`
}

// maxNotes limits Details.Notes.
const maxNotes = 20

// Events returns the events of the transaction that begins at a position. values says whether the client
// may read data. If not, statements and rows are missing.
// Errors: stream.ErrEnd, and those of scan.Open and scan.Reader.
func (v Viewer) Events(ctx context.Context, at binlog.Position, values bool) (Details, error) {
	r, err := v.open(ctx, at)
	if err != nil {
		return Details{}, err
	}
	defer r.close()
	d := describer{reader: r, values: values, room: space{rows: maxRows, values: maxValues, text: maxText}}
	d.Transaction, err = r.transaction(d.event)
	if errors.Is(err, io.EOF) {
		err = stream.ErrEnd
	}
	if err != nil {
		return Details{}, err
	}
	d.conclude()
	return d.Details, nil
}

// describer collects the Details of a transaction.
type describer struct {
	Details
	reader *reader
	values bool
	room   space
}

func (d *describer) event(e *scan.Event) {
	if d.NoUndo == "" && !e.Undone {
		d.NoUndo = d.preventsUndo(e)
	}
	if len(d.Events) == maxEvents {
		d.Partial = true
		return
	}
	out := Event{
		Position: e.Position.Pos, Type: e.Header.Type.String(), Bytes: e.Header.Length,
		Time: time.Unix(int64(e.Header.Timestamp), 0).UTC(), Change: e.Change,
	}
	names := e.Header.Type.IsGTID() || e.Header.Type == binlog.TypeMariaGTID
	switch id := d.reader.tx.GTID; {
	case e.Change != "":
		d.addRows(&out, e)
	case names && !id.IsZero():
		out.GTID = id.String()
	}
	if e.Change == "" && d.values {
		out.Info = d.room.take(info(e))
	}
	d.Events = append(d.Events, out)
}

// info returns the text of an event without rows.
func info(e *scan.Event) string {
	text := scan.HideSecrets(binlog.Info(head(e), e.Checksum))
	if e.Statement == nil {
		return text
	}
	// Only the statement knows its character set and its sql_mode.
	masked := e.Statement.Masked()
	switch schema := e.Statement.Schema; {
	case strings.Contains(text, masked[:min(len(masked), maxValue)]):
		return text
	case schema != "":
		return "use " + lexer.QuoteName(schema) + "; " + masked
	}
	return masked
}

// addRows adds the table, the columns and the rows to a rows event.
func (d *describer) addRows(out *Event, e *scan.Event) {
	out.Name = lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}
	out.Table, out.RolledBack = e.Table.Schema+"."+e.Table.Name, e.Undone
	if out.Partial = d.room.spent(); out.Partial {
		return
	}
	named := d.name(e)
	of := named.Table.WithoutFractions(e.Data, e.Checksum)
	for i := range of.Columns {
		out.Columns = append(out.Columns, d.room.take(of.Columns[i].Label(i)))
	}
	out.Key = of.Key
	if !d.values {
		return
	}
	r := &d.reader.rows
	err := r.Reset(e.Data, e.Checksum, of)
	for err == nil && r.Next() {
		if out.Partial = d.room.spent() || d.reader.ctx.Err() != nil; out.Partial {
			return
		}
		out.Rows = append(out.Rows, d.row(of))
	}
	if err = cmp.Or(err, r.Err()); err != nil {
		out.Partial = true
		d.note(unreadable(e, err, named.Why))
	}
}

// name returns the table of a rows event with all that is known about it. MariaDB's events lack the
// types UUID and INET6, even if they have names.
func (d *describer) name(e *scan.Event) search.Naming {
	if !d.values || e.Table.Named() && !e.Table.MariaDB {
		return search.Naming{Table: e.Table}
	}
	n, t := d.reader.name(e), e.Table
	if n.Altered && !e.Undone && d.NoUndo == "" {
		d.NoUndo = fmt.Sprintf("DDL may have changed %s.%s since", t.Schema, t.Name)
	}
	if !n.Table.Named() {
		d.NamesLate = d.NamesLate || n.Late && !n.Altered
		d.note(fmt.Sprintf("the columns of %s.%s have numbers: the source has not logged their names "+
			"(binlog_row_metadata=FULL), and %s", t.Schema, t.Name, n.Why))
	}
	return n
}

func (d *describer) note(text string) {
	if text = short(text, maxValue); len(d.Notes) < maxNotes && !slices.Contains(d.Notes, text) {
		d.Notes = append(d.Notes, text)
	}
}

// row decodes the present row.
func (d *describer) row(of *rows.Table) Row {
	r := &d.reader.rows
	_ = r.Resolve() // if it fails, the values list the changes of the JSON documents
	d.room.rows--
	row := Row{
		Before: d.image(of, &r.Before),
		After:  d.image(of, &r.After),
	}
	row.Changed = r.Changed()
	d.room.values -= len(row.Changed)
	return row
}

func (d *describer) image(of *rows.Table, m *rows.Image) []Value {
	values := of.Values(m, maxValue)
	out := texts(values, &d.room)
	for i := range out {
		_, out[i].Readable = of.Columns[i].Readable(values[i], maxValue)
	}
	return out
}

func texts(values []rows.Value, room *space) (out []Value) {
	for _, v := range values {
		text := room.take(v.Text)
		room.text -= len(v.Inexact)
		out = append(out, Value{
			Text: text, Null: v.Null, Absent: v.Absent, Unread: v.Cut, Cut: text != v.Text, Partial: v.Partial,
			Inexact: v.Inexact,
		})
	}
	return out
}

// preventsUndo returns why the binlog lacks the state before an event, or "".
func (d *describer) preventsUndo(e *scan.Event) string {
	if r := &d.reader.rows; e.Change != "" && r.Reset(e.Data, e.Checksum, e.Table) == nil && !r.Full() {
		return "its rows lack columns, because binlog_row_image was not FULL"
	}
	if e.Statement == nil || e.Statement.Comment {
		return ""
	}
	switch kind := e.Statement.Effect().Kind; {
	case kind.ChangesRows():
		return "it is in statement format, so the binlog lacks the old rows"
	case kind == scan.Truncate:
		return "the binlog lacks the rows that TRUNCATE has removed"
	case kind == scan.DDL:
		return "it has DDL"
	}
	return "it has a statement that changes no rows"
}

// conclude sets what is known only after the last event.
func (d *describer) conclude() {
	t := &d.Transaction
	d.reader.identify(t)
	d.End, d.Partial = d.reader.end, d.Partial || d.reader.unread
	if !d.values {
		t.Statement = ""
	}
	switch {
	case t.Outcome == Rollback:
		d.NoUndo = cmp.Or(d.NoUndo, "it was rolled back")
		for i := range d.Events {
			d.Events[i].RolledBack = d.Events[i].Change != ""
		}
	case t.Outcome == XACommit:
		d.NoUndo = "its rows are in the earlier transaction that ends with XA PREPARE"
	case len(t.Tables) == 0 && !t.Partial:
		d.NoUndo = cmp.Or(d.NoUndo, "it has changed no rows")
	}
}
