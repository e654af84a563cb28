package search

import (
	"strconv"
	"strings"

	"kingbus/internal/mysql/rows"
)

// condition says that a column has a value.
type condition struct {
	column, value string
	null          bool
}

func parseConditions(texts []string) (where []condition, err error) {
	if len(texts) > maxPatterns {
		return nil, invalid("there are more than %d conditions", maxPatterns)
	}
	for _, text := range texts {
		column, value, found := strings.Cut(text, "=")
		column, quoted := unquoteName(strings.TrimSpace(column))
		value = strings.TrimSpace(value)
		if !found || column == "" || len(text) > maxPattern || !quoted && strings.ContainsAny(column, "<>!. ") ||
			strings.HasPrefix(value, "=") {
			return nil, invalid("%.80q is no condition: write COLUMN=VALUE, like id=42, @1=42, name='Ann' or "+
				"note=NULL. There are no other comparisons", text)
		}
		c := condition{column: column, value: value, null: strings.EqualFold(value, "NULL")}
		if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '\'' || value[0] == '"') {
			c.value = strings.ReplaceAll(value[1:n-1], value[:1]+value[:1], value[:1])
		} else if upper := strings.ToUpper(value); strings.Contains(upper, "=") &&
			(strings.Contains(upper, " AND ") || strings.Contains(upper, " OR ")) {
			return nil, invalid("%.80q has several conditions: give each by itself, or put the value in quotes", text)
		}
		where = append(where, c)
	}
	return where, nil
}

// test is a condition for one table.
type test struct {
	index  int
	column *rows.Column
	null   bool
	equals func(rows.Cell) bool
	// doubtful means that the binlog may not say enough about the column to compare its values.
	doubtful bool
}

// tests returns the conditions for a table, or the first column that the table lacks.
func tests(where []condition, t *rows.Table) (list []test, missing string) {
	for _, c := range where {
		i := t.Index(c.column)
		if i < 0 || t.Columns[i].Added {
			return nil, c.column
		}
		column := &t.Columns[i]
		list = append(list, test{i, column, c.null, column.Matcher(c.value), doubtful(column, c.value)})
	}
	return list, ""
}

// verdict says whether a row passes the conditions. Of the verdicts for two images, the higher counts.
type verdict int

const (
	fails   verdict = iota
	absent          // the image lacks a column
	inexact         // a value cannot be decoded
	passes
)

// judge tests the present row of r.
func judge(list []test, r *rows.Reader) verdict {
	switch r.Change {
	case rows.Insert:
		return judgeImage(list, &r.After, nil)
	case rows.Delete:
		return judgeImage(list, &r.Before, nil)
	}
	return max(judgeImage(list, &r.Before, nil), judgeImage(list, &r.After, &r.Before))
}

// judgeImage tests an image. A column that it lacks has the value in unchanged, which may be nil.
func judgeImage(list []test, image, unchanged *rows.Image) verdict {
	v := passes
	for i := range list {
		t := &list[i]
		cell := image.Cell(t.index)
		if cell.Absent && unchanged != nil {
			cell = unchanged.Cell(t.index)
		}
		switch {
		case cell.Absent:
			v = absent
		case cell.Cut || cell.Partial:
			v = min(v, inexact)
		case cell.Null != t.null:
			return fails
		case t.null || t.equals(cell):
		case t.doubtful && t.column.Value(cell).Inexact != "":
			v = min(v, inexact)
		default:
			return fails
		}
	}
	return v
}

// doubtful reports whether a value may equal a column's although the column's Matcher says no. That
// is so if the text of the column depends on its definition, which the binlog may lack.
func doubtful(c *rows.Column, value string) bool {
	switch c.Type {
	case rows.TypeTiny, rows.TypeShort, rows.TypeInt24, rows.TypeLong, rows.TypeLongLong:
		return false // they match with either sign
	case rows.TypeEnum, rows.TypeSet:
		_, err := strconv.ParseUint(value, 10, 64)
		return err != nil && len(c.Members) == 0
	}
	return true
}
