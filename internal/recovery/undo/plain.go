package undo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
)

// plainStatements returns the statements that undo the changes of a step.
func plainStatements(changes []change) (statements []string) {
	for len(changes) > 0 {
		c, n := &changes[0], 1
		if c.kind == rows.Delete {
			n = oneEvent(changes)
			lists := make([]string, n)
			for i := range lists {
				lists[i] = changes[i].valuesSQL()
			}
			statements = append(statements, safe(c.shape.insertSQL()+strings.Join(lists, ",")))
		} else {
			statements = append(statements, safe(c.plainChange("")))
		}
		changes = changes[n:]
	}
	return statements
}

// plainStatements returns the statements that undo the members in @kingbus_do.
func (g *group) plainStatements() (statements []string) {
	var lists []string
	for _, m := range g.members {
		if m.kind == rows.Delete {
			lists = append(lists, fmt.Sprintf("IF(@kingbus_do&%d,%s,NULL)", m.bit, literal(m.valuesSQL())))
			continue
		}
		text := m.plainChange(fmt.Sprintf("@kingbus_same&%d", m.bit))
		statements = append(statements, safe(fmt.Sprintf("%s AND @kingbus_do&%d", text, m.bit)))
	}
	if lists == nil {
		return statements
	}
	insert := "CONCAT(" + literal(g.shape.insertSQL()) + ",CONCAT_WS(','," + strings.Join(lists, ",") + "))"
	return []string{prepareIf("@kingbus_do", insert), "EXECUTE kingbus"}
}

// insertSQL returns an INSERT without its values. It names each column that the rows have and that is not generated.
func (s *shape) insertSQL() string {
	return "INSERT INTO " + s.Quoted() + " (" + strings.Join(s.columnsSQL("", s.stored), ",") + ") VALUES "
}

func (c *change) valuesSQL() string { return "(" + strings.Join(c.values, ",") + ")" }

// plainChange returns the statement that undoes an insert or an update. same is the condition for restoring stamps.
// The statement sets every ON UPDATE column, so the server fills in no present time.
func (c *change) plainChange(same string) string {
	s := c.shape
	if c.kind == rows.Insert {
		return "DELETE FROM " + s.Quoted() + c.whereAfter()
	}
	written := s.stored
	if c.byColumn() {
		written = c.columns.written
	}
	var list []string
	for i := range s.def.Columns {
		column := &s.def.Columns[i]
		name := lexer.QuoteName(column.Name)
		switch n, found := slices.BinarySearch(written, i); {
		case found && (!c.byColumn() || slices.Contains(c.columns.restored, i)):
			list = append(list, name+"="+c.values[n])
		case found && c.stamped != nil:
			list = append(list, fmt.Sprintf("%s=IF(%s,%s,%[1]s)", name, same, c.values[n]))
		case column.OnUpdate:
			list = append(list, name+"="+name)
		}
	}
	return "UPDATE " + s.Quoted() + " SET " + strings.Join(list, ",") + c.whereAfter()
}

// whereAfter returns the clauses that find the row as the change has left it.
func (c *change) whereAfter() string {
	s := c.shape
	if s.key == nil {
		return " WHERE " + s.digestSQL + " = " + strconv.FormatUint(c.after.digest, 10) + " LIMIT 1"
	}
	return " WHERE " + pairs(s.columnsSQL("", s.key), c.after.key)
}
