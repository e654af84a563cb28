package instance

import (
	"context"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// Definitions reads what decides whether a statement gives each server the same rows. It shows only what the account
// may see. It keeps the triggers, defaults and foreign keys that it has read, so use a new one after DDL.
type Definitions struct {
	Server Querier

	implicits map[lexer.TableName][]Implicit
	children  Children
}

// Order says what orders the rows of a table.
type Order uint8

// The orders.
const (
	// Unseen means that the table does not exist, or that the account may not see it.
	Unseen Order = iota
	// Unordered rows have the order in which the server has got them.
	Unordered
	// ByUniqueKey means that InnoDB uses a unique key of NOT NULL columns in place of a primary key. A key with the
	// AUTO_INCREMENT column does not count, because that column may have had NULLs before it got its numbers.
	ByUniqueKey
	ByPrimaryKey
)

// about returns the condition for a table, or for all tables of users, given the names of two columns.
func about(n lexer.TableName, schema, table string) string {
	if n.Table == "" {
		return schema + " NOT IN " + SystemSchemas
	}
	return schema + " = " + Literal(n.Schema) + " AND " + table + " = " + Literal(n.Table)
}

// Order returns the present order of a table.
func (d *Definitions) Order(ctx context.Context, n lexer.TableName) (Order, error) {
	where := " WHERE " + about(n, "table_schema", "table_name")
	parts, err := Rows(ctx, d.Server, "SELECT index_name AS name, column_name AS part, non_unique = 0 AND "+
		"nullable = '' AND sub_part IS NULL AND index_type = 'BTREE' AS orders "+
		"FROM information_schema.statistics"+where)
	if err != nil {
		return Unseen, err
	}
	if slices.ContainsFunc(parts, func(p map[string]string) bool { return p["name"] == "PRIMARY" }) {
		return ByPrimaryKey, nil
	}
	columns, err := Rows(ctx, d.Server,
		"SELECT column_name AS name, extra AS extra FROM information_schema.columns"+where)
	if err != nil || len(columns) == 0 {
		return Unseen, err
	}
	stored := map[string]bool{}
	for _, c := range columns {
		stored[c["name"]] = !strings.Contains(c["extra"], "auto_increment") && !strings.Contains(c["extra"], "VIRTUAL")
	}
	fails := map[string]bool{}
	for _, p := range parts {
		fails[p["name"]] = fails[p["name"]] || p["orders"] != "1" || !stored[p["part"]]
	}
	for _, failed := range fails {
		if !failed {
			return ByUniqueKey, nil
		}
	}
	return Unordered, nil
}

// Implicit is a trigger, or the default of a column if that is an expression. A replica runs it only for a change in
// statement format.
type Implicit struct {
	// Trigger is zero for a default.
	Trigger lexer.TableName
	// On has the changes that run it: insert, update or delete.
	On []string
	// Text is the body or the expression.
	Text string
}

// Implicits returns those of a table, or of all tables for a zero name.
func (d *Definitions) Implicits(ctx context.Context, n lexer.TableName) ([]Implicit, error) {
	all, known := d.implicits[n]
	if known {
		return all, nil
	}
	triggers, err := Rows(ctx, d.Server, "SELECT event_object_schema AS db, trigger_name AS name, "+
		"event_manipulation AS kind, action_statement AS body FROM information_schema.triggers WHERE "+
		about(n, "event_object_schema", "event_object_table"))
	if err != nil {
		return nil, err
	}
	defaults, err := Column(ctx, d.Server, "SELECT column_default FROM information_schema.columns "+
		"WHERE column_default LIKE '%(%' AND "+about(n, "table_schema", "table_name"))
	if err != nil {
		return nil, err
	}
	for _, t := range triggers {
		on := strings.Split(strings.ToLower(t["kind"]), ",") // MariaDB 12 has lists
		all = append(all, Implicit{lexer.TableName{Schema: t["db"], Table: t["name"]}, on, t["body"]})
	}
	for _, text := range defaults {
		text = strings.ReplaceAll(text, `\'`, "'") // as MySQL shows quotes
		all = append(all, Implicit{On: []string{"insert"}, Text: text})
	}
	const most = 10_000
	if d.implicits == nil || len(d.implicits) >= most {
		d.implicits = map[lexer.TableName][]Implicit{}
	}
	d.implicits[n] = all
	return all, nil
}

// Children returns the cascading foreign keys of all tables.
func (d *Definitions) Children(ctx context.Context) (Children, error) {
	if d.children == nil {
		found := Children{}
		if err := found.Read(ctx, d.Server); err != nil {
			return nil, err
		}
		d.children = found
	}
	return d.children, nil
}
