package cascade

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
)

// InnoDB finds the children of a cascade by their stored bytes, and our statements find them with SQL's =. Where the
// two can differ, the scratch server looks for a child that is in doubt. Such a child causes a refusal.

// match says how a column of a foreign key compares with that of its parent.
type match int

const (
	// matchExact means that InnoDB and SQL agree.
	matchExact match = iota
	// matchPadded means that the collation counts spaces at the end. InnoDB may see those that fill a CHAR, and SQL
	// never does.
	matchPadded
	// matchUnknown means that equal bytes are different values, as in a YEAR and a TINYINT.
	matchUnknown
)

func matchOf(parent, child *schema.Column) match {
	switch {
	case encoding(parent) != encoding(child):
		return matchUnknown
	case (parent.DataType == "char" || child.DataType == "char") && !charset.NewCollation(child.Collation).Pads():
		return matchPadded
	}
	return matchExact
}

// encoding is equal for columns in which the same bytes have the same literal.
func encoding(c *schema.Column) string {
	switch c.DataType {
	case "char", "varchar":
		return c.Collation
	case "binary", "varbinary":
		return "binary"
	case "tinyint", "smallint", "mediumint", "int", "bigint", "enum", "set":
		return "integer"
	case "decimal":
		return fmt.Sprint("decimal ", c.Scale)
	}
	return c.DataType
}

// padded is longer than any CHAR.
const padded = "RPAD(%s, 256, ' ')"

// doubtful returns the condition for the children that only InnoDB or only SQL may take for those of a parent row,
// or "". values has the literals of that row.
func (l *link) doubtful(parent *rows.Image, layout *rows.Table, values []string) string {
	if slices.Max(l.matches) == matchExact {
		return ""
	}
	var possible, certain []string
	for n, value := range values {
		column, name := &l.child.Columns[l.referring[n]], lexer.QuoteName(l.Columns[n])
		equal := name + " = " + value
		switch l.matches[n] {
		case matchExact:
			possible = append(possible, equal)
		case matchUnknown:
			possible, certain = append(possible, name+" IS NOT NULL"), append(certain, "FALSE")
		case matchPadded:
			p, least := &layout.Columns[l.referred[n]], value
			text := p.Value(parent.Cell(l.referred[n])).Text
			if bare := strings.TrimRightFunc(text, unicode.IsSpace); bare != text {
				least = fmt.Sprintf("LEFT(%s, %d)", value, utf8.RuneCountInString(bare))
			}
			most := fmt.Sprintf(padded, value)
			equalPadded := fmt.Sprintf(padded, name) + " = " + most
			// The range lets the server use the index.
			possible = append(possible, "("+equal+" OR "+name+" BETWEEN "+least+" AND "+most+" AND "+equalPadded+")")
			certain = append(certain, equal, equalPadded)
			if length, fixed := strings.CutPrefix(column.Type, "char"); fixed && p.Type != rows.TypeString {
				certain = append(certain, "CHAR_LENGTH("+name+") = "+length) // a VARCHAR misses a CHAR with padding
			}
		}
	}
	return strings.Join(possible, " AND ") + " AND NOT (" + strings.Join(certain, " AND ") + ")"
}

// checkDoubtful returns a refusal if a child fulfils one of the conditions of doubtful.
func (s *spreading) checkDoubtful(ctx context.Context, t task, conditions []string) error {
	if len(conditions) == 0 {
		return nil
	}
	l := t.link
	found, err := s.journal.conn.Exec(ctx, "SELECT 1 INTO @found FROM "+l.child.sql()+" WHERE "+
		strings.Join(conditions, " OR ")+" LIMIT 1")
	if err != nil || found.Affected == 0 {
		return err
	}
	why := "some of its values differ in the spaces at their end, or in those that fill a CHAR"
	if slices.Contains(l.matches, matchUnknown) {
		why = "its columns have different types in the two tables"
	}
	return refuse(otherWays, "the rows of the cascades would not be exact, because it is unknown which rows of %s the "+
		"foreign key %s has taken for children of %s: %s", l.child, l.Name, t.parents.node, why)
}
