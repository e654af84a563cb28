package viewer

import (
	"context"
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/scan"
)

// Event is an event of a transaction.
type Event struct {
	Position uint64 `json:"position"`
	Type     string `json:"type"`
	Bytes    uint32 `json:"bytes"`
	// Time is when the source wrote the event, by its clock.
	Time time.Time `json:"time"`
	// GTID is set for the event that names the transaction.
	GTID string `json:"gtid,omitempty"`
	// Info is what SHOW BINLOG EVENTS shows, without passwords and their hashes.
	Info string `json:"info,omitempty"`
	// Table is schema.table for an event with rows, and Change what happens to them: insert, update or
	// delete.
	Table  string      `json:"table,omitempty"`
	Change rows.Change `json:"change,omitempty"`
	// Columns has the names of the columns, or @1, @2 and so on if the source does not write them
	// (binlog_row_metadata).
	Columns []string `json:"columns,omitempty"`
	Rows    []Row    `json:"rows,omitempty"`
	// Partial is true if the event has more rows than these.
	Partial bool `json:"partial,omitempty"`
}

// Row has the values before and after a change, one for each column.
type Row struct {
	Before []Value `json:"before,omitempty"`
	After  []Value `json:"after,omitempty"`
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
}

// Events returns the events of the transaction that begins at a position. partial is true if the
// transaction has more events than these. Errors: those of Binlog.SeekPosition.
func Events(ctx context.Context, b Binlog, at binlog.Position) (list []Event, partial bool, err error) {
	w, err := open(ctx, b, at)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = w.r.Close() }() // always nil
	room := budget{rows: maxRows, values: maxValues, text: maxText}
	read := uint64(0)
	err = w.transaction(func(e event) bool {
		list = append(list, describe(&w.tables, e, &room))
		read += uint64(e.header.Length)
		return len(list) < maxEvents && read < maxOne
	})
	if errors.Is(err, errStopped) {
		return list, true, nil
	}
	return list, w.skipped, err
}

// budget is what may still be added to an answer.
type budget struct{ rows, values, text int }

// spent reports whether there is no room for another row.
func (b *budget) spent() bool { return b.rows <= 0 || b.values <= 0 || b.text <= 0 }

// take counts a value, and returns as much of its text as there is room for.
func (b *budget) take(text string) string {
	text = short(text, min(max(b.text, minValue), maxValue))
	b.values--
	b.text -= escapedSize(text)
	return text
}

// escapedSize returns how many bytes a text needs at most in JSON or HTML.
func escapedSize(text string) int {
	n := len(text)
	for _, r := range text {
		if r < ' ' || strings.ContainsRune("\"&'+<>\\\u2028\u2029", r) {
			n += len(`\u003c`) - 1
		}
	}
	return n
}

func describe(tables *tables, e event, room *budget) Event {
	out := Event{Position: e.at.Pos, Type: e.header.Type.String(), Bytes: e.header.Length}
	out.Time, out.GTID = time.Unix(int64(e.header.Timestamp), 0).UTC(), gtidOf(e)
	out.Info = room.take(scan.HideSecrets(binlog.Info(e.data[:min(len(e.data), binlog.MaxWhole)], e.checksum)))
	out.Change = rows.ChangeOf(e.header.Type)
	of := tables.of(e)
	if out.Change == "" || of == nil {
		return out
	}
	out.Info, out.Table = "", of.Schema+"."+of.Name
	if out.Partial = room.spent(); out.Partial {
		return out
	}
	for i, c := range of.Columns {
		out.Columns = append(out.Columns, room.take(c.Label(i)))
	}
	err := rows.Parse(e.data, e.checksum, of, func(r rows.Row) bool {
		if out.Partial = room.spent(); out.Partial {
			return false
		}
		room.rows--
		out.Rows = append(out.Rows, Row{texts(r.Before, room), texts(r.After, room)})
		return true
	})
	out.Partial = out.Partial || err != nil
	return out
}

func texts(values []rows.Value, room *budget) (out []Value) {
	for _, v := range values {
		out = append(out, Value{Text: room.take(v.Text), Null: v.Null, Absent: v.Absent, Unread: v.Cut})
	}
	return out
}

// short cuts a text that has more than most bytes.
func short(s string, most int) string {
	if len(s) <= most {
		return strings.ToValidUTF8(s, "\uFFFD")
	}
	n := most
	for n > most-utf8.UTFMax && !utf8.RuneStart(s[n]) {
		n--
	}
	return strings.ToValidUTF8(s[:n], "\uFFFD") + "…"
}

// gtidOf returns the GTID in an event, or "".
func gtidOf(e event) string {
	switch {
	case e.header.Type.IsGTID():
		if g, err := binlog.ParseGTID(e.data, e.checksum); err == nil {
			return g.GTID.String()
		}
	case e.header.Type == binlog.TypeMariaGTID:
		if g, err := binlog.ParseMariaGTID(e.data, e.checksum); err == nil {
			return g.GTID.String()
		}
	}
	return ""
}

// statementOf returns the statement in an event, unless it only begins or ends a transaction.
func statementOf(e event) string {
	switch e.header.Type {
	case binlog.TypeQuery:
		q, err := binlog.ParseQuery(e.data[:min(len(e.data), binlog.MaxWhole)], e.checksum)
		if text := strings.TrimSpace(string(q.Text)); err == nil && text != "BEGIN" && text != "COMMIT" &&
			text != "ROLLBACK" {
			return text
		}
	case binlog.TypeMariaQueryCompressed, binlog.TypeRowsQuery, binlog.TypeMariaAnnotateRows,
		binlog.TypeXAPrepare, binlog.TypeIncident:
		text := binlog.Info(e.data[:min(len(e.data), binlog.MaxWhole)], e.checksum)
		return strings.TrimPrefix(text, "# ")
	}
	return ""
}
