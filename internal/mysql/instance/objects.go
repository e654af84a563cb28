package instance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file reads the objects that MissingAt compares.

// ObjectGrants returns the privileges that show the names of all routines and triggers, besides those in
// ManagingGrants. MariaDB shows its routines to an account that may read mysql.proc.
func (s State) ObjectGrants() string {
	if s.MariaDB() {
		return "TRIGGER"
	}
	return "TRIGGER, SHOW_ROUTINE"
}

// object is a table or a view, or else a stored program.
type object struct {
	Table
	// kind is "" for a table or a view, or else a word such as "procedure". on is the table of a trigger.
	kind, on string
}

func (o object) String() string { return strings.TrimPrefix(o.kind+" "+o.Schema+"."+o.Name, " ") }

func compareObjects(a, b object) int {
	return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Name, b.Name))
}

// program is a kind of stored programs.
type program struct {
	// view is its plural, and its name in information_schema. The other texts are expressions for that view.
	view, schema, name, kind, on string
	privilege                    string
}

var programs = []program{
	{"routines", "routine_schema", "routine_name", "routine_type", "''", "SHOW_ROUTINE"},
	{"triggers", "event_object_schema", "trigger_name", "'trigger'", "event_object_table", "TRIGGER"},
	{"events", "event_schema", "event_name", "'event'", "''", "EVENT"},
}

// visible reports whether the view shows all programs to an account. Otherwise, it omits some without an error.
func (p program) visible(s State) bool {
	has := func(privilege string) bool {
		return len(s.Grants.Missing(privilege))+len(s.Grants.Revoked(privilege)) == 0
	}
	switch {
	case p.view != "routines":
		return has(p.privilege)
	case s.MariaDB():
		return s.Grants.OnTable("SELECT", "mysql", "proc")
	}
	return has(p.privilege) || has("SELECT")
}

// list returns the sorted programs of users. With only, it may leave out the others.
func (p program) list(ctx context.Context, c Conn, timed string, only []object) ([]object, error) {
	where := p.schema + " NOT IN " + SystemSchemas
	if only != nil {
		var schemas []string
		for _, o := range only {
			schemas = append(schemas, Literal(o.Schema))
		}
		where = p.schema + " IN (" + strings.Join(slices.Compact(schemas), ", ") + ")"
	}
	if p.view == "events" { // a server drops an expired event when it starts, without the binlog
		where += " AND (on_completion = 'PRESERVE' OR IFNULL(execute_at, ends) IS NULL OR " +
			"IFNULL(CONVERT_TZ(IFNULL(execute_at, ends), time_zone, '+00:00'), IFNULL(execute_at, ends)) " +
			"> UTC_TIMESTAMP())"
	}
	rows, err := listRows(ctx, c, 4, fmt.Sprintf("%s%s, %s, %s, %s FROM information_schema.%s WHERE %s",
		timed, p.schema, p.name, p.kind, p.on, p.view, where))
	var all []object
	for _, row := range rows {
		if !transient.MatchString(row[1]) && !transient.MatchString(row[3]) {
			all = append(all, object{Table{Schema: row[0], Name: row[1]}, strings.ToLower(row[2]), row[3]})
		}
	}
	slices.SortFunc(all, compareObjects)
	return all, err
}

// listRows returns up to mostTables rows with a number of columns. NULL is "".
func listRows(ctx context.Context, c Conn, columns int, sql string) (rows [][]string, _ error) {
	res, err := c.Query(ctx, fmt.Sprintf("%s LIMIT %d", sql, mostTables+1))
	if err != nil {
		return nil, err
	}
	if len(res.Rows) > mostTables {
		return nil, fmt.Errorf("a server has more than %d tables, or objects of another kind", mostTables)
	}
	for _, row := range res.Rows {
		values := make([]string, columns)
		for i := range min(columns, len(row)) {
			values[i] = string(row[i])
		}
		rows = append(rows, values)
	}
	return rows, nil
}

// listTables returns sorted tables and views, without the transient ones. It asks for nothing but names, for which a
// MariaDB opens no file.
func listTables(ctx context.Context, c Conn, where string) (tables []object, _ error) {
	rows, err := listRows(ctx, c, 2,
		timedSelect(ctx, c)+"table_schema, table_name FROM information_schema.tables WHERE "+where)
	for _, row := range rows {
		if !transient.MatchString(row[1]) {
			tables = append(tables, object{Table: Table{Schema: row[0], Name: row[1]}})
		}
	}
	slices.SortFunc(tables, compareObjects)
	return tables, err
}

// among returns a condition that holds for some tables, and perhaps for others with their names. Both flavours
// evaluate this form before they open a table.
func among(schemaColumn string, tables []object) string {
	var schemas, names []string
	for _, t := range tables {
		schemas, names = append(schemas, Literal(t.Schema)), append(names, Literal(t.Name))
	}
	return schemaColumn + " IN (" + strings.Join(slices.Compact(schemas), ", ") + ") AND table_name IN (" +
		strings.Join(names, ", ") + ")"
}

// parts is what MissingAt compares of one object. A stored program has none.
type parts struct {
	// columns has the plainType of each column, by its name in lower case.
	columns map[string]string
	// keys are the unique and foreign keys, and indexes the others. They are described without their names, which
	// servers and tools can choose differently.
	keys, indexes map[string]bool
}

func (p *parts) equal(other *parts) bool {
	return p == other || p != nil && other != nil && maps.Equal(p.columns, other.columns) &&
		maps.Equal(p.keys, other.keys) && maps.Equal(p.indexes, other.indexes)
}

// described has the objects that a server has, by definitions.key.
type described map[object]*parts

// describe reads some objects. children are the tables among them that may have foreign keys.
func (d *definitions) describe(ctx context.Context, c Conn, objects, children []object) (described, error) {
	all := described{}
	tables := slices.DeleteFunc(slices.Clone(objects), func(o object) bool { return o.kind != "" })
	others := slices.DeleteFunc(slices.Clone(objects), func(o object) bool { return o.kind == "" })
	for _, p := range d.programs {
		if len(others) == 0 {
			break
		}
		listed, err := p.list(ctx, c, timedSelect(ctx, c), others)
		if err != nil {
			return nil, err
		}
		for _, o := range listed {
			all[d.key(o)] = &parts{}
		}
	}
	if len(tables) == 0 {
		return all, nil
	}
	if err := d.readColumns(ctx, c, tables, all); err != nil {
		return nil, err
	}
	if err := d.readIndexes(ctx, c, tables, all); err != nil || len(children) == 0 {
		return all, err
	}
	return all, d.readForeignKeys(ctx, c, children, all)
}

// generatedKey is the column of MySQL's generated primary key. A variable can hide it, and a replica can add its own.
const generatedKey = "my_row_id"

func (d *definitions) tableIn(row []string) object {
	return d.key(object{Table: Table{Schema: row[0], Name: row[1]}})
}

func (d *definitions) readColumns(ctx context.Context, c Conn, tables []object, into described) error {
	rows, err := listRows(ctx, c, 4, timedSelect(ctx, c)+"table_schema, table_name, column_name, "+
		"LEFT(column_type, 64) FROM information_schema.columns WHERE "+among("table_schema", tables))
	for _, row := range rows {
		t := d.tableIn(row)
		if into[t] == nil {
			into[t] = &parts{map[string]string{}, map[string]bool{}, map[string]bool{}}
		}
		if row[2] != generatedKey {
			into[t].columns[strings.ToLower(row[2])] = plainType(row[3])
		}
	}
	return err
}

// eachKey calls f with the rows of each key. They begin with its schema, its table and its name.
func (d *definitions) eachKey(rows [][]string, in described, f func(*parts, [][]string)) {
	byKey := map[[3]string][][]string{}
	for _, row := range rows {
		byKey[[3]string(row)] = append(byKey[[3]string(row)], row)
	}
	for _, key := range byKey {
		if p := in[d.tableIn(key[0])]; p != nil {
			f(p, key)
		}
	}
}

func (d *definitions) readIndexes(ctx context.Context, c Conn, tables []object, into described) error {
	rows, err := listRows(ctx, c, 6, timedSelect(ctx, c)+"table_schema, table_name, index_name, column_name, "+
		"non_unique, sub_part FROM information_schema.statistics WHERE "+among("table_schema", tables)+
		" ORDER BY seq_in_index")
	d.eachKey(rows, into, func(p *parts, key [][]string) {
		var columns []string
		unique := key[0][4] == "0"
		for _, row := range key {
			name := cmp.Or(strings.ToLower(row[3]), "an expression") // each version spells it in its own way
			if unique && row[5] != "" {
				name += "(" + row[5] + ")"
			}
			if name != generatedKey && name != "row_end" { // only some versions of MariaDB show the latter
				columns = append(columns, name)
			}
		}
		switch list := "(" + strings.Join(columns, ", ") + ")"; {
		case len(columns) == 0:
		case unique:
			p.keys["unique key "+list] = true
		default:
			p.indexes[list] = true
		}
	})
	return err
}

func (d *definitions) readForeignKeys(ctx context.Context, c Conn, tables []object, into described) error {
	rows, err := listRows(ctx, c, 7, timedSelect(ctx, c)+"table_schema, table_name, constraint_name, column_name, "+
		"referenced_table_schema, referenced_table_name, referenced_column_name "+
		"FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL AND "+
		among("table_schema", tables)+" ORDER BY ordinal_position")
	var ruled [][]string
	if err == nil && len(rows) > 0 && !d.noRules {
		ruled, err = listRows(ctx, c, 5, timedSelect(ctx, c)+"constraint_schema, table_name, constraint_name, "+
			"delete_rule, update_rule FROM information_schema.referential_constraints WHERE "+
			among("constraint_schema", tables))
	}
	rules := map[[3]string]string{}
	for _, row := range ruled {
		for i, event := range []string{" ON DELETE ", " ON UPDATE "} {
			if rule := row[3+i]; rule != "RESTRICT" && rule != "NO ACTION" { // versions differ in their default
				rules[[3]string(row)] += event + rule
			}
		}
	}
	d.eachKey(rows, into, func(p *parts, key [][]string) {
		var own, parents []string
		for _, row := range key {
			own, parents = append(own, strings.ToLower(row[3])), append(parents, strings.ToLower(row[6]))
		}
		p.keys[fmt.Sprintf("foreign key (%s) to %s (%s)%s", strings.Join(own, ", "), d.tableIn(key[0][4:]),
			strings.Join(parents, ", "), rules[[3]string(key[0])])] = true
	})
	return err
}

var plainFile = regexp.MustCompile(`^\w+/\w+$`)

// childless returns a function that reports whether a table is known to have no foreign key at both servers. To list
// the keys of a table, a MariaDB must open it, which would flush its table cache. InnoDB's own list needs PROCESS.
func (d *definitions) childless(ctx context.Context) func(object) bool {
	children := map[string]bool{}
	for _, c := range []Conn{d.source, d.replica} {
		if !c.MariaDB() || d.noProcess {
			return func(object) bool { return false }
		}
		rows, err := listRows(ctx, c, 1, timedSelect(ctx, c)+"for_name FROM information_schema.innodb_sys_foreign")
		if err != nil { // the slow way gives the same result
			return func(object) bool { return false }
		}
		for _, row := range rows {
			children[strings.ToLower(row[0])] = true
		}
	}
	return func(o object) bool {
		name := strings.ToLower(o.Schema + "/" + o.Name)
		return plainFile.MatchString(name) && !children[name] // InnoDB encodes other names
	}
}

// DDLCount shows whether a server has run DDL, also without the binlog.
type DDLCount struct {
	counters map[string]string
	uptime   uint64
}

// CountDDL returns the counters of the statements that can change what MissingAt finds.
func CountDDL(ctx context.Context, c Conn) (DDLCount, error) {
	values, err := Show(ctx, c, "SHOW GLOBAL STATUS WHERE Variable_name IN ('Uptime', 'Com_rename_table', "+
		"'Com_import', 'Com_grant') OR Variable_name REGEXP '^Com_(create|alter|drop)_'")
	uptime, _ := strconv.ParseUint(values["uptime"], 10, 64) // 0 is never the same
	maps.DeleteFunc(values, func(name, _ string) bool {
		return name == "uptime" || strings.Contains(name, "temporary")
	})
	return DDLCount{values, uptime}, err
}

// Same reports whether the server has neither run DDL nor restarted since an earlier count.
func (n DDLCount) Same(earlier DDLCount) bool {
	return earlier.uptime > 0 && n.uptime >= earlier.uptime && maps.Equal(n.counters, earlier.counters)
}

var (
	// transient matches the tables and triggers of gh-ost, pt-online-schema-change, Spirit, LHM, Facebook's tool and
	// Vitess, and those of a running ALTER TABLE. Some tools work on one server at a time, without the binlog.
	transient = regexp.MustCompile(
		`^(_.+_(gho|ghc|ghk|del|new|old|chkpnt)$|_spirit_|lhm[ant]_|pt_osc_|__osc_|_vt_|#sql)`)
	// sizedType matches the types whose size limits their values, and then any other type without its display width.
	sizedType = regexp.MustCompile(`^((var)?(char|binary)|decimal|bit|datetime|time(stamp)?)\([\d,]+\)|^\w*`)
)

// plainType returns a column_type in a form that is the same on all versions. It omits the values of an ENUM or a SET.
func plainType(typ string) string {
	plain := strings.Replace(sizedType.FindString(typ), "geomcollection", "geometrycollection", 1)
	if plain != "enum" && plain != "set" && strings.Contains(typ, " unsigned") {
		plain += " unsigned"
	}
	return plain
}
