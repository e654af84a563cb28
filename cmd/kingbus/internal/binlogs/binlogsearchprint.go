package binlogs

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/search"
	"kingbus/internal/settings/config"
)

// How many characters of a text the table shows. --json has more.
const (
	statementWidth = 200
	valueWidth     = 100
)

// searchOutput prints the lines of a search as they arrive.
type searchOutput struct {
	cli.Process
	asJSON bool
	rows   bool // rows were requested
	shown  *cli.Progress
	table  string // of the last line with rows
	width  int    // of the column with the transactions
	headed bool   // the heading was printed
	// bursts waits for the summary. around says that they were requested, and undo returns the command for one.
	bursts []*search.Burst
	around bool
	undo   func(args ...string) string
}

func (o *searchOutput) line(l search.Line) error {
	if p := l.Progress; p != nil {
		o.shown.Show("searching", p.Done, p.Total)
		return nil
	}
	o.shown.End()
	if n := l.Note; n != nil {
		label := "note"
		if n.Incomplete {
			label = "warning"
		}
		fmt.Fprintf(o.Stderr, "%s: %s\n", label, cli.Printable(n.Text))
	}
	var text string
	switch {
	case o.asJSON:
		return json.NewEncoder(printableJSON{o.Stdout}).Encode(l)
	case l.Match != nil:
		text, o.table = o.match(l.Match), ""
	case l.Rows != nil:
		text = o.moreRows(*l.Rows)
	case l.Around != nil:
		o.bursts = append(o.bursts, l.Around)
	case l.Done != nil:
		fmt.Fprintln(o.Stderr, summaryText(l.Done))
		return o.printBursts()
	}
	_, err := io.WriteString(o.Stdout, text)
	return err
}

// printableJSON is a writer that escapes the characters in JSON that could drive a terminal.
type printableJSON struct{ io.Writer }

// Write takes a line from an encoder, which has escaped the characters below a space.
func (w printableJSON) Write(line []byte) (int, error) {
	var out []byte
	done := 0
	for i := 0; i < len(line); i++ {
		const ones = 0x0101010101010101
		for ; i+8 < len(line); i += 8 { // skips eight characters at a time, unless one is above ~
			if word := binary.LittleEndian.Uint64(line[i:]); (word|(word+ones))&(0x80*ones) != 0 {
				break
			}
		}
		if line[i] <= '~' {
			continue
		}
		r, size := utf8.DecodeRune(line[i:])
		if !strconv.IsPrint(r) {
			out, done = append(out, line[done:i]...), i+size
			for _, unit := range utf16.AppendRune(nil, r) {
				out = fmt.Appendf(out, `\u%04x`, unit)
			}
		}
		i += size - 1
	}
	if done == 0 {
		return w.Writer.Write(line)
	}
	_, err := w.Writer.Write(append(out, line[done:]...))
	return len(line), err
}

func summaryText(s *search.Summary) string {
	found := fmt.Sprintf("%d transactions match", s.Matches)
	switch s.Matches {
	case 0:
		found = "no transaction matches"
	case 1:
		found = "1 transaction matches"
	}
	text := fmt.Sprintf("%s in %s of binlog, from %s to %s", found, config.FormatSize(s.Bytes), s.From, s.To)
	if times := s.Times(time.RFC3339); times != "" {
		text += " (" + times + ")"
	}
	if s.Next != nil {
		text += fmt.Sprintf(". That is the limit: for older ones, add --before %s or --limit 0", s.Next)
	}
	return cli.Printable(text)
}

// matchName returns the name by which other commands find a transaction.
func matchName(m *search.Match) string { return cli.Printable(cmp.Or(m.GTID, m.Position.String())) }

// connectionText returns the ID of a connection, or "-" if the binlog lacks it.
func connectionText(id uint32) string {
	if id == 0 {
		return "-"
	}
	return strconv.FormatUint(uint64(id), 10)
}

// match returns the lines of a transaction: one for each table and kind of change, and for each statement.
func (o *searchOutput) match(m *search.Match) string {
	var out strings.Builder
	when, name, connection := cli.TimeText(m.Time), matchName(m), connectionText(m.Connection)
	row := func(when, name, connection, kind, rows, what string) {
		fmt.Fprintf(&out, "%-20s  %-*s  %-10s  %-8s  %8s  %s\n", when, o.width, name, connection, kind, rows, what)
	}
	if !o.headed {
		o.headed, o.width = true, max(o.width, len(name), len("TRANSACTION"))
		row("COMMITTED", "TRANSACTION", "CONNECTION", "KIND", "ROWS", "TABLE OR STATEMENT")
	}
	change := func(kind, rows, what string) {
		row(when, name, connection, cli.Printable(kind), rows, cli.Printable(what))
		when, name, connection = "", "", ""
	}
	for _, t := range m.Tables {
		counts := []uint64{t.Inserted, t.Updated, t.Deleted}
		for i, kind := range []string{"insert", "update", "delete"} {
			if counts[i] > 0 {
				change(kind, strconv.FormatUint(counts[i], 10), t.Schema+"."+t.Name)
			}
		}
		if t.Count() == 0 {
			change("?", "?", t.Schema+"."+t.Name)
		}
		if o.rows {
			writeRows(&out, t)
		}
	}
	for _, s := range m.Statements {
		text := clipped(strings.Join(strings.Fields(s.Text), " "), statementWidth, s.Cut)
		if s.Comment {
			change("", "", text)
		} else {
			change(s.Kind, "-", cmp.Or(text, strings.Join(s.Tables, ", "), "-"))
		}
		if s.RolledBack {
			change("", "", "(rolled back, except in tables that cannot roll back)")
		}
	}
	if m.More {
		change("", "", "(further tables or statements are left out)")
	}
	if m.Prepared {
		change("", "", "(an XA transaction that is prepared, and not committed yet)")
	}
	if m.Abandoned {
		change("", "", "(abandoned: only an earlier history has this transaction)")
	}
	return out.String()
}

// moreRows returns the lines of rows that follow their transaction, under the name of their table.
func (o *searchOutput) moreRows(t search.Table) string {
	var out strings.Builder
	if name := t.Schema + "." + t.Name; name != o.table {
		o.table = name
		fmt.Fprintf(&out, "  %s:\n", cli.Printable(name))
	}
	writeRows(&out, t)
	return out.String()
}

// writeRows writes a line for each row. An update shows the key, and the columns that it has changed.
func writeRows(out io.Writer, t search.Table) {
	for _, r := range t.Rows {
		var cells []string
		for i, name := range t.Columns {
			before, after := valueAt(r.Before, i), valueAt(r.After, i)
			switch {
			case slices.Contains(r.Changed, i):
				cells = append(cells, name+": "+cmp.Or(before, "?")+" -> "+after)
			case before == "" && after == "":
			case r.Kind != "update" || len(t.Key) == 0 || slices.Contains(t.Key, i):
				cells = append(cells, name+"="+cmp.Or(before, after))
			}
		}
		fmt.Fprintf(out, "    %s  %s\n", cli.Printable(r.Kind), cli.Printable(strings.Join(cells, ", ")))
	}
	if n := uint64(len(t.Rows)); n > 0 && n < t.Count() {
		fmt.Fprintf(out, "    and %d more\n", t.Count()-n)
	}
}

// valueAt returns a value for people, or "" if the image lacks it.
func valueAt(image []search.Value, i int) string {
	if i >= len(image) || image[i].Absent {
		return ""
	}
	v := image[i]
	if v.Null {
		return "NULL"
	}
	text := clipped(v.Text, valueWidth, v.Cut)
	if text == "" || strings.Trim(text, "0123456789.-") != "" {
		quoted := strings.ReplaceAll(strconv.Quote(text), `\"`, `"`)
		text = "'" + strings.ReplaceAll(quoted[1:len(quoted)-1], "'", "''") + "'"
	}
	if v.Inexact != "" {
		text += " (" + v.Inexact + ")"
	}
	return text
}

// clipped returns at most width characters of a text, and marks the end if something is missing.
func clipped(text string, width int, cut bool) string {
	for at := range text {
		if width == 0 {
			text, cut = text[:at], true
			break
		}
		width--
	}
	if cut {
		text += "…"
	}
	return text
}
