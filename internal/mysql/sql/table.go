package sql

import (
	"reflect"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// source is the table that a SELECT reads.
type source struct {
	name  lexer.TableName
	alias string
	rows  *ResultSet
}

// is reports whether a column's qualifier means this table.
func (t *source) is(qualifier string) bool {
	if t.alias != "" {
		return qualifier == t.alias
	}
	return strings.EqualFold(qualifier, t.name.Table)
}

// selectTable executes a SELECT with a table.
func (s *Session) selectTable(ev *evaluation, q *Select) (*ResultSet, error) {
	name := *q.From
	if name.Schema == "" {
		name.Schema = s.env.Database()
	}
	if name.Schema == "" {
		return nil, Errorf(1046, "3D000", "No database selected")
	}
	table, err := s.env.Table(name)
	switch {
	case err != nil:
		return nil, err
	case table == nil:
		return nil, Errorf(1146, "42S02", "Table '%s.%s' doesn't exist", clip(name.Schema, 256), clip(name.Table, 256))
	case q.rest != nil:
		return nil, q.rest
	}
	ev.table, ev.columns = &source{name, q.Alias, table}, table.Columns
	rows, err := ev.where(q.Where, table.Rows)
	if err != nil {
		return nil, err
	}
	items, err := ev.items(q.Items)
	if err != nil {
		return nil, err
	}
	groups, err := ev.groups(q.Group, items, rows)
	if err != nil {
		return nil, err
	}
	rs := &ResultSet{}
	for _, g := range groups {
		ev.row, ev.group, ev.clause = g.row, g.rows, "field list"
		out := make([]Value, 0, len(items))
		for _, item := range items {
			v, err := ev.eval(item.Expr)
			if err != nil {
				return nil, err
			}
			out = append(out, v)
		}
		rs.Rows = append(rs.Rows, out)
	}
	if rs.Columns, err = ev.describe(items, rs.Rows); err != nil {
		return nil, err
	}
	if len(q.Order) > 0 && len(groups) > 0 {
		columns, err := ev.orderColumns(q.Order, items)
		if err != nil {
			return nil, err
		}
		var keys [][]Value
		for i, g := range groups {
			ev.row, ev.group = g.row, g.rows
			key, err := ev.order(q.Order, columns, rs.Rows[i])
			if err != nil {
				return nil, err
			}
			keys = append(keys, key)
		}
		if err := ev.spend(len(rs.Rows) * 256); err != nil {
			return nil, err
		}
		rs.sort(q.Order, keys)
	}
	if q.Distinct {
		rs.distinct()
	}
	rs.Rows = q.Limit.apply(rs.Rows)
	s.Localize(rs)
	return rs, nil
}

// group is what one row of the result is computed from.
type group struct {
	row  []Value   // for columns outside of aggregates
	rows [][]Value // for aggregates
}

// groups forms the groups of GROUP BY. Without it, each row is a group, or with aggregates, all rows
// together.
func (ev *evaluation) groups(by []Expr, items []SelectItem, rows [][]Value) (out []group, err error) {
	switch {
	case len(by) > 0:
		return ev.groupBy(by, items, rows)
	case slices.ContainsFunc(items, func(i SelectItem) bool { return aggregated(i.Expr) }):
		if ev.fullGroupBy() {
			err = ev.noBareColumns(items)
		}
		one := group{make([]Value, len(ev.columns)), rows}
		if len(rows) > 0 {
			one.row = rows[0]
		}
		return []group{one}, err
	}
	for _, row := range rows {
		out = append(out, group{row: row})
	}
	return out, nil
}

// groupBy forms groups of rows for which all expressions have the same values. An expression can also
// be the number or the name of a column of the result.
func (ev *evaluation) groupBy(by []Expr, items []SelectItem, rows [][]Value) (out []group, err error) {
	by = slices.Clone(by)
	ev.clause = "group statement"
	selected := 0
	for _, item := range items {
		selected += countNodes(item.Expr)
	}
	for i, e := range by {
		name := items[0].Name
		if n, ok := e.(*Literal); ok && (n.Value.kind == KindInt || n.Value.kind == KindUint) {
			at, ok := n.Value.Uint64()
			if !ok || at == 0 || at > uint64(len(items)) {
				return nil, Errorf(1054, "42S22", "Unknown column '%s' in 'group statement'", clip(n.Value.Text(), 64))
			}
			by[i] = items[at-1].Expr
		} else if c, ok := e.(*ColumnRef); ok && c.Table == "" {
			at := slices.IndexFunc(items, func(i SelectItem) bool { return strings.EqualFold(i.Name, c.Name) })
			if _, err := ev.find(c); err != nil && at < 0 {
				return nil, err
			} else if err != nil {
				by[i], name = items[at].Expr, items[at].Name
			}
		}
		if err := ev.spendComparisons(selected * countNodes(by[i])); err != nil { // those of ungrouped
			return nil, err
		}
		if aggregated(by[i]) {
			return nil, Errorf(1056, "42000", "Can't group on '%s'", clip(name, 64))
		}
	}
	for i, item := range items {
		if c := ungrouped(item.Expr, by); c != nil && ev.fullGroupBy() {
			return nil, Errorf(1055, "42000", "Expression #%d of SELECT list is not in GROUP BY clause and contains "+
				"nonaggregated column '%s' which is not functionally dependent on columns in GROUP BY clause; "+
				"this is incompatible with sql_mode=only_full_group_by", i+1, clip(c.Name, 64))
		}
	}
	index := map[string]int{}
	for _, row := range rows {
		ev.row = row
		values, err := ev.list(by)
		if err != nil {
			return nil, err
		}
		key := rowKey(values)
		at, there := index[key]
		if !there {
			at = len(out)
			index[key], out = at, append(out, group{row: row})
		}
		out[at].rows = append(out[at].rows, row)
	}
	return out, nil
}

// countNodes returns the number of operators and operands in an expression.
func countNodes(e Expr) int {
	n := 1
	for _, x := range children(e) {
		n += countNodes(x)
	}
	return n
}

// spendComparisons counts the work of comparing names or nodes of expressions. Four comparisons are
// one step.
func (ev *evaluation) spendComparisons(n int) error { return ev.spend(n * 256 / 4) }

// fullGroupBy reports whether the session's sql_mode refuses columns that are neither grouped nor
// aggregated. Otherwise, they have the value of any row.
func (ev *evaluation) fullGroupBy() bool {
	mode, _ := ev.s.SystemVariable(ScopeSession, "sql_mode")
	return strings.Contains(strings.ToUpper(mode.Text()), "ONLY_FULL_GROUP_BY")
}

// ungrouped returns a column of an expression that is in no aggregate and in no expression of GROUP
// BY, or nil.
func ungrouped(e Expr, by []Expr) *ColumnRef {
	if _, is := isAggregate(e); is || slices.ContainsFunc(by, func(g Expr) bool { return sameExpr(e, g) }) {
		return nil
	}
	if c, ok := e.(*ColumnRef); ok {
		return c
	}
	for _, x := range children(e) {
		if c := ungrouped(x, by); c != nil {
			return c
		}
	}
	return nil
}

func sameExpr(a, b Expr) bool {
	switch a := a.(type) {
	case *ColumnRef:
		b, ok := b.(*ColumnRef)
		return ok && strings.EqualFold(a.Name, b.Name) // there is only one table
	case *Op:
		b, ok := b.(*Op)
		return ok && a.Name == b.Name && slices.EqualFunc(a.Args, b.Args, sameExpr)
	case *Call:
		b, ok := b.(*Call)
		return ok && a.Schema == b.Schema && strings.EqualFold(a.Name, b.Name) &&
			slices.EqualFunc(a.Args, b.Args, sameExpr)
	}
	return reflect.DeepEqual(a, b)
}

// noBareColumns returns an error if a SELECT with aggregates has columns outside of them.
func (ev *evaluation) noBareColumns(items []SelectItem) error {
	for i, item := range items {
		c := bareColumn(item.Expr)
		if c == nil {
			continue
		}
		at, err := ev.find(c)
		if err != nil {
			return err
		}
		return Errorf(1140, "42000", "In aggregated query without GROUP BY, expression #%d of SELECT list contains "+
			"nonaggregated column '%s.%s.%s'; this is incompatible with sql_mode=only_full_group_by",
			i+1, ev.table.name.Schema, ev.table.name.Table, ev.columns[at].Name)
	}
	return nil
}

// where returns the rows for which the condition is true.
func (ev *evaluation) where(filter Expr, rows [][]Value) (kept [][]Value, err error) {
	if filter == nil {
		return rows, nil
	}
	ev.clause = "where clause"
	if len(rows) == 0 { // evaluated even without rows, so that unknown columns cause an error
		ev.row = make([]Value, len(ev.columns))
		_, err := ev.eval(filter)
		return nil, err
	}
	for _, row := range rows {
		ev.row = row
		v, err := ev.eval(filter)
		if err != nil {
			return nil, err
		}
		if v.isTrue() {
			kept = append(kept, row)
		}
	}
	return kept, nil
}

// items replaces each * with the columns of the table.
func (ev *evaluation) items(list []SelectItem) (out []SelectItem, err error) {
	for _, item := range list {
		if item.Expr != nil {
			out = append(out, item)
			continue
		}
		if item.Table != "" && !ev.table.is(item.Table) {
			return nil, Errorf(1051, "42S02", "Unknown table '%s'", clip(item.Table, 256))
		}
		for _, c := range ev.columns {
			out = append(out, SelectItem{Expr: &ColumnRef{Name: c.Name}, Name: c.Name})
		}
	}
	return out, nil
}

// describe returns the columns of the result. Columns of the table keep their description. For
// other expressions, settle converts the values of all rows to one type.
func (ev *evaluation) describe(items []SelectItem, rows [][]Value) ([]Column, error) {
	if len(rows) == 0 { // evaluated even without rows, so that unknown columns cause an error
		ev.row, ev.clause = make([]Value, len(ev.columns)), "field list"
		for _, item := range items {
			if _, err := ev.eval(item.Expr); err != nil {
				return nil, err
			}
		}
	}
	var out []Column
	for i, item := range items {
		if ref, ok := item.Expr.(*ColumnRef); ok {
			at, err := ev.find(ref)
			if err != nil {
				return nil, err
			}
			c := ev.columns[at]
			c.Name = item.Name
			out = append(out, c)
			continue
		}
		c := ev.column(item.Name, item.Expr, ev.settle(item.Expr, rows, i))
		if a, is := isAggregate(item.Expr); is &&
			(strings.EqualFold(a.Name, "MIN") || strings.EqualFold(a.Name, "MAX")) {
			if ref, ok := a.Args[0].(*ColumnRef); ok {
				at, err := ev.find(ref)
				if err != nil {
					return nil, err
				}
				c = ev.columns[at]
				c.Name, c.Nullable, c.Stored, c.Flags = item.Name, true, false, 0
				if !c.Binary() {
					c.Decimals = 31
				}
			}
		}
		out = append(out, c)
	}
	return out, nil
}

// orderColumns returns the column of the result that each part of ORDER BY means, by its name or its
// number. For other expressions, it returns -1.
func (ev *evaluation) orderColumns(by []Order, items []SelectItem) (columns []int, err error) {
	for _, o := range by {
		at := -1
		switch e := o.By.(type) {
		case *Literal:
			if e.Value.kind != KindInt && e.Value.kind != KindUint { // a constant has no effect on the order
				break
			}
			n, ok := e.Value.Uint64()
			if !ok || n == 0 || n > uint64(len(items)) {
				return nil, Errorf(1054, "42S22", "Unknown column '%s' in 'order clause'", clip(e.Value.Text(), 64))
			}
			at = int(n) - 1
		case *ColumnRef:
			if err := ev.spendComparisons(len(items)); err != nil {
				return nil, err
			}
			at = slices.IndexFunc(
				items,
				func(i SelectItem) bool { return e.Table == "" && strings.EqualFold(i.Name, e.Name) },
			)
		}
		columns = append(columns, at)
	}
	return columns, nil
}

// order returns the values by which a row is sorted. columns is the result of orderColumns.
func (ev *evaluation) order(by []Order, columns []int, row []Value) (key []Value, err error) {
	ev.clause = "order clause"
	if err := ev.spendComparisons(len(by)); err != nil {
		return nil, err
	}
	for i, o := range by {
		var v Value
		if at := columns[i]; at >= 0 {
			v = row[at]
		} else if v, err = ev.eval(o.By); err != nil {
			return nil, err
		}
		key = append(key, v)
	}
	return key, nil
}

// sort sorts the rows. NULL comes first.
func (rs *ResultSet) sort(by []Order, keys [][]Value) {
	index := make([]int, len(keys))
	for i := range index {
		index[i] = i
	}
	slices.SortStableFunc(index, func(a, b int) int {
		for i, o := range by {
			x, y := keys[a][i], keys[b][i]
			c := 0
			switch {
			case x.IsNull() && y.IsNull():
			case x.IsNull():
				c = -1
			case y.IsNull():
				c = 1
			default:
				c = compare(x, y)
			}
			if o.Descending {
				c = -c
			}
			if c != 0 {
				return c
			}
		}
		return 0
	})
	rows := make([][]Value, len(index))
	for i, from := range index {
		rows[i] = rs.Rows[from]
	}
	rs.Rows = rows
}

// distinct keeps the first of several equal rows.
func (rs *ResultSet) distinct() {
	seen := map[string]bool{}
	rs.Rows = slices.DeleteFunc(rs.Rows, func(row []Value) bool {
		key := rowKey(row)
		again := seen[key]
		seen[key] = true
		return again
	})
}

// rowKey returns a text that is the same for equal rows.
func rowKey(row []Value) string {
	var key strings.Builder
	for _, v := range row {
		key.WriteByte(byte(v.kind))
		key.WriteString(v.Text())
		key.WriteByte(0)
	}
	return key.String()
}

// isAggregate reports whether an expression is COUNT, MIN, MAX or SUM.
func isAggregate(e Expr) (*Call, bool) {
	c, ok := e.(*Call)
	if !ok || c.Schema != "" {
		return nil, false
	}
	switch strings.ToUpper(c.Name) {
	case "COUNT", "MIN", "MAX", "SUM":
		return c, true
	}
	return nil, false
}

// children returns the operands of an expression.
func children(e Expr) []Expr {
	switch e := e.(type) {
	case *Op:
		return e.Args
	case *Call:
		return e.Args
	case *Assign:
		return []Expr{e.X}
	}
	return nil
}

// aggregated reports whether an expression contains an aggregate.
func aggregated(e Expr) bool {
	if _, is := isAggregate(e); is {
		return true
	}
	return slices.ContainsFunc(children(e), aggregated)
}

// bareColumn returns a column that is not inside an aggregate, or nil.
func bareColumn(e Expr) *ColumnRef {
	if c, ok := e.(*ColumnRef); ok {
		return c
	}
	if _, is := isAggregate(e); is {
		return nil
	}
	for _, x := range children(e) {
		if c := bareColumn(x); c != nil {
			return c
		}
	}
	return nil
}

// aggregate evaluates COUNT, MIN, MAX or SUM over the group.
func (ev *evaluation) aggregate(c *Call) (Value, error) {
	if len(c.Args) != 1 {
		return Null, lexer.SyntaxError(c.Name+"()", 0)
	}
	if ev.inAggregate || ev.clause == "where clause" {
		return Null, Errorf(1111, "HY000", "Invalid use of group function")
	}
	ev.inAggregate = true
	defer func(row []Value) { ev.inAggregate, ev.row = false, row }(ev.row)
	var values []Value
	for _, row := range ev.group {
		ev.row = row
		v, err := ev.eval(c.Args[0])
		if err != nil {
			return Null, err
		}
		if !v.IsNull() {
			values = append(values, v)
		}
	}
	name := strings.ToUpper(c.Name)
	if name == "COUNT" {
		return Int(int64(len(values))), nil
	}
	result, common := Null, typical(ev.possible(c.Args[0], values))
	for _, v := range values {
		v = v.as(common)
		switch {
		case name == "SUM":
			if result.IsNull() {
				result = Int(0) // so that the result is a number even if there is only one row, with a text
			}
			var err error
			if result, err = arithmetic("+", result, v); err != nil {
				return Null, err
			}
		case result.IsNull():
			result = v
		case (compare(v, result) < 0) == (name == "MIN") && compare(v, result) != 0:
			result = v
		}
	}
	return result, nil
}
