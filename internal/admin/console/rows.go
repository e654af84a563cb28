package console

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/search"
)

// rowsTable shows changed rows of one table.
type rowsTable struct {
	Columns []string
	Lines   []line
	// Inexact has the footnotes: why values may differ from what SELECT returns.
	Inexact []string
	// Linked is true if a line has a History.
	Linked bool
	// Cut is true if a changed value lacks its end.
	Cut bool

	name lexer.TableName
	key  []int
}

// line is a row before or after a change.
type line struct {
	Label string // inserted, deleted, before or after
	Cells []cell
	// History is the address of a search for all changes of the row, or "".
	History string
}

// cell is a value in a line.
type cell struct {
	viewer.Value
	Changed  bool
	Footnote int // its number, or 0
}

// add adds the lines of a row.
func (t *rowsTable) add(row viewer.Row) {
	switch {
	case row.Before == nil:
		t.addLine("inserted", row.After, nil)
	case row.After == nil:
		t.addLine("deleted", row.Before, nil)
	default:
		t.addLine("before", row.Before, row.Changed)
		t.addLine("after", row.After, row.Changed)
		before, after := t.Lines[len(t.Lines)-2].Cells, t.Lines[len(t.Lines)-1].Cells
		for _, i := range row.Changed {
			before[i].Text, after[i].Text = fromChange(before[i].Text, after[i].Text)
			t.Cut = t.Cut || before[i].Cut || after[i].Cut
		}
	}
}

// How many characters of a value are shown unless it has changed, and how many before the change of a longer one.
const shownLength, changeContext = 500, 40

// Shown returns the text on the page.
func (c cell) Shown() string {
	if c.Changed {
		return c.Text
	}
	return short(shownLength, c.Text)
}

// fromChange shortens the common beginning of two long texts, so that their first difference is in sight.
func fromChange(before, after string) (string, string) {
	a, b, same := []rune(before), []rune(after), 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	if before == after || max(len(a), len(b)) <= shownLength || same <= 3*changeContext {
		return before, after
	}
	head := string(a[:changeContext]) + " […] "
	return head + string(a[same-changeContext:]), head + string(b[same-changeContext:])
}

func (t *rowsTable) addLine(label string, values []viewer.Value, changed []int) {
	values = readable(values)
	l := line{Label: label, History: t.history(values)}
	if n := len(t.Lines); label == "after" && l.History == t.Lines[n-1].History {
		l.History = "" // the key has not changed
	}
	for _, v := range values {
		why := v.Inexact
		if v.Partial && why == "" {
			why = "the binlog has only the changes of this JSON document"
		}
		if why != "" && !slices.Contains(t.Inexact, why) {
			t.Inexact = append(t.Inexact, why)
		}
		l.Cells = append(l.Cells, cell{Value: v, Footnote: 1 + slices.Index(t.Inexact, why)})
	}
	for _, i := range changed {
		l.Cells[i].Changed = true
	}
	t.Lines, t.Linked = append(t.Lines, l), t.Linked || l.History != ""
}

// readable returns values with the text of binary strings instead of their hexadecimal digits.
func readable(values []viewer.Value) []viewer.Value {
	values = slices.Clone(values)
	for i, v := range values {
		if !v.Readable {
			continue
		}
		values[i].Readable = false
		text, ok := rows.ReadableHex(strings.TrimSuffix(strings.TrimPrefix(v.Text, "0x"), "…"), v.Cut)
		if v.Cut {
			text += "…"
		}
		if ok {
			values[i].Text = text
		}
	}
	return values
}

// maxLinked limits the bytes of a key in a link.
const maxLinked = 300

// plainName matches the names and values that need no quotes in a filter.
var plainName = regexp.MustCompile(`^\w+$`)

// history returns the address of a search for the key of a row. It returns "" if the key is not
// exactly known, or if a field of the form cannot hold it.
func (t *rowsTable) history(values []viewer.Value) string {
	table := quoted(t.name.Schema, "`") + "." + quoted(t.name.Table, "`")
	var where []string
	for _, i := range t.key {
		v := values[i]
		if v != (viewer.Value{Text: v.Text}) {
			return ""
		}
		column, value := quoted(t.Columns[i], "`"), quoted(v.Text, "'")
		if strings.ContainsAny(column, "=…") {
			column = fmt.Sprintf("@%d", i+1)
		}
		if strings.EqualFold(value, "NULL") {
			value = "'" + value + "'"
		}
		where = append(where, column+"="+value)
	}
	if all := strings.Join(where, ""); all == "" || len(all) > maxLinked || !printable(table+all) {
		return ""
	}
	return searchPath + "?" + url.Values{"table": {table}, "where": where}.Encode()
}

// quoted returns a name or a value as a filter needs it.
func quoted(text, quote string) string {
	if plainName.MatchString(text) {
		return text
	}
	return quote + strings.ReplaceAll(text, quote, quote+quote) + quote
}

// foundRows returns the rows that a search has found in a table.
func foundRows(found search.Table) *rowsTable {
	t := &rowsTable{Columns: found.Columns, key: found.Key}
	t.name = lexer.TableName{Schema: found.Schema, Table: found.Name}
	for _, row := range found.Rows {
		t.add(viewer.Row{Before: foundValues(row.Before), After: foundValues(row.After), Changed: row.Changed})
	}
	return t
}

func foundValues(found []search.Value) (out []viewer.Value) {
	for _, v := range found {
		shown := viewer.Value{
			Text: v.Text, Null: v.Null, Absent: v.Absent, Unread: v.Cut && v.Text == "", Cut: v.Cut,
			Partial: v.Partial, Inexact: v.Inexact,
		}
		if v.Cut {
			shown.Text += "…"
		}
		out = append(out, shown)
	}
	return out
}
