package undo

import (
	"strconv"
	"strings"

	"kingbus/internal/mysql/rows"
)

// plainStatements returns the statements that undo some changes. They set every column that is not
// generated, so the server fills in no default and no present time.
func plainStatements(changes []change) (statements []string) {
	for len(changes) > 0 {
		c, n := &changes[0], 1
		s := c.shape
		var text string
		switch c.kind {
		case rows.Insert:
			text = "DELETE FROM " + s.sql() + c.whereAfter()
		case rows.Update:
			text = "UPDATE " + s.sql() + " SET " + pairs(
				s.columnsSQL("", s.stored),
				c.before.values,
				",",
			) + c.whereAfter()
		case rows.Delete:
			for n < len(changes) && changes[n].shape == s && changes[n].kind == rows.Delete {
				n++
			}
			lists := make([]string, n)
			for i := range lists {
				lists[i] = "(" + strings.Join(changes[i].before.values, ",") + ")"
			}
			text = "INSERT INTO " + s.sql() + " (" + strings.Join(s.columnsSQL("", s.stored), ",") + ") VALUES " +
				strings.Join(lists, ",")
		}
		statements, changes = append(statements, safe(text)), changes[n:]
	}
	return statements
}

// whereAfter returns the clauses that find the row as the change has left it.
func (c *change) whereAfter() string {
	s := c.shape
	if s.key == nil {
		return " WHERE " + s.digestSQL + " = " + strconv.FormatUint(c.after.digest, 10) + " LIMIT 1"
	}
	return " WHERE " + pairs(s.columnsSQL("", s.key), c.after.key, " AND ")
}
