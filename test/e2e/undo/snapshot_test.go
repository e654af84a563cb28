package undo

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// storedRow has every bit of a row, as text.
type storedRow struct {
	table  *table
	n      string
	key    string // in hexadecimal
	parent string // the key of the parent in hexadecimal, or NULL
	values string
}

// snapshot has the rows of some tables, in a fixed order.
type snapshot []storedRow

// exact returns an expression that differs for all values of a column. The session's time zone is UTC.
func (p *plan) exact(name, sql string) string {
	switch sql[:strings.IndexAny(sql+" ", " (")] {
	case "FLOAT", "DOUBLE": // the text of a FLOAT has only six digits
		return fmt.Sprintf("CAST(CAST(%s AS DOUBLE) AS CHAR)", name)
	case "ENUM", "SET":
		return fmt.Sprintf("CAST(%s AS UNSIGNED)", name)
	case "JSON":
		if p.maria {
			break
		}
		// The text does not show types: a date looks like a string. JSON_SEARCH lists the real strings.
		parts := "%[1]s, JSON_TYPE(%[1]s), JSON_SEARCH(%[1]s, 'all', '%%')"
		if !p.plain { // SQL cannot say with how many leading zeros a decimal is stored
			parts += ", JSON_STORAGE_SIZE(JSON_EXTRACT(%[1]s, '$'))"
		}
		return fmt.Sprintf("CONCAT_WS(' ', "+parts+")", name)
	}
	return fmt.Sprintf("HEX(CAST(%s AS BINARY))", name)
}

// keyBytes returns an expression for storedRow.key.
func keyBytes(column string) string { return "HEX(CAST(" + column + " AS BINARY))" }

func (p *plan) snapshot(t *testing.T, q querier) (out snapshot) {
	t.Helper()
	for _, table := range p.allTables() {
		list := []string{"n", keyBytes(table.key), "NULL"}
		if table.parent != nil {
			list[2] = keyBytes("p")
		}
		for _, c := range table.columns {
			list = append(list, p.exact(c.name, c.sql))
		}
		for _, row := range query(t, q, "SELECT "+strings.Join(list, ", ")+" FROM "+table.name) {
			var values strings.Builder
			for i, c := range table.columns {
				fmt.Fprintf(&values, "\t%q=%s", c.name, row[3+i])
			}
			out = append(out, storedRow{table, row[0], row[1], row[2], values.String()})
		}
	}
	return out.sorted()
}

func (s snapshot) sorted() snapshot {
	slices.SortFunc(
		s,
		func(a, b storedRow) int { return strings.Compare(a.table.name+a.values, b.table.name+b.values) },
	)
	return s
}

// minus returns the rows of s that other lacks. It counts duplicates.
func (s snapshot) minus(other snapshot) (out snapshot) {
	count := map[storedRow]int{}
	for _, r := range other {
		count[r]++
	}
	for _, r := range s {
		count[r]--
		if count[r] < 0 {
			out = append(out, r)
		}
	}
	return out
}

func (s snapshot) filter(keep func(storedRow) bool) snapshot {
	return slices.DeleteFunc(slices.Clone(s), func(r storedRow) bool { return !keep(r) })
}

func (s snapshot) String() string {
	var b strings.Builder
	for _, r := range s {
		fmt.Fprintf(&b, "\n  %q:%.3000s", r.table.name, r.values)
	}
	return b.String()
}

func sameRows(t *testing.T, what string, got, want snapshot) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s has these wrong rows:%v\nIt lacks these rows:%v", what, got.minus(want), want.minus(got))
	}
}

func (r storedRow) isNull(column string) bool { return r.value(column) == "NULL" }

func (r storedRow) value(column string) string {
	_, rest, _ := strings.Cut(r.values, fmt.Sprintf("\t%q=", column))
	value, _, _ := strings.Cut(rest, "\t")
	return value
}
