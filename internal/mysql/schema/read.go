package schema

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// Read returns the whole definition of a table. The error wraps ErrNotFound if the server shows no such table.
// MariaDB opens all of its tables to find the children.
func Read(ctx context.Context, q instance.Querier, schema, name string) (*Table, error) {
	r := reader{ctx: ctx, q: q, table: &Table{Schema: schema, Name: name}}
	r.definition()
	r.checks()
	r.triggers()
	r.copies()
	r.privileges()
	r.table.Parents = r.foreignKeys(r.own("KEY_COLUMN_USAGE", usageOrder))
	r.table.Children = r.foreignKeys(r.referrers())
	r.server()
	return r.result()
}

// ReadColumns is Read without triggers and children. It reads about no other table.
func ReadColumns(ctx context.Context, q instance.Querier, schema, name string) (*Table, error) {
	r := reader{ctx: ctx, q: q, table: &Table{Schema: schema, Name: name}}
	r.definition()
	r.table.Parents = r.foreignKeys(r.own("KEY_COLUMN_USAGE", usageOrder))
	return r.result()
}

// Spellings returns up to 100 tables of any schema that have a name in any letter case.
func Spellings(ctx context.Context, q instance.Querier, name string) (names []lexer.TableName, err error) {
	r := reader{ctx: ctx, q: q}
	for _, m := range r.query(fmt.Sprintf("SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE "+
		"CONVERT(TABLE_NAME USING utf8mb4) COLLATE utf8mb4_general_ci = _utf8mb4 X'%x' LIMIT 100", name)) {
		names = append(names, lexer.TableName{Schema: m["TABLE_SCHEMA"], Table: m["TABLE_NAME"]})
	}
	return names, r.err
}

// ForeignKeys returns all foreign keys that the account sees. MariaDB opens all of its tables to find them.
func ForeignKeys(ctx context.Context, q instance.Querier) ([]ForeignKey, error) {
	r := reader{ctx: ctx, q: q, scans: &scans{rules: map[[2]string][]row{}}}
	usage := r.query("SELECT * FROM information_schema.KEY_COLUMN_USAGE WHERE REFERENCED_TABLE_NAME IS NOT NULL " +
		"ORDER BY " + usageOrder)
	if len(usage) == 0 {
		return nil, r.err
	}
	for _, m := range usage { // hidden rules must not cause a query for each table
		r.scans.rules[[2]string{m["TABLE_SCHEMA"], m["TABLE_NAME"]}] = nil
	}
	for _, m := range r.query("SELECT * FROM information_schema.REFERENTIAL_CONSTRAINTS") {
		child := [2]string{m["CONSTRAINT_SCHEMA"], m["TABLE_NAME"]}
		r.scans.rules[child] = append(r.scans.rules[child], m)
	}
	return r.foreignKeys(usage), r.err
}

// reader reads one definition. After the first error, its queries return no rows.
type reader struct {
	ctx      context.Context
	q        instance.Querier
	table    *Table
	scans    *scans // nil after an error in the first query
	mariaDB  bool
	foldCase bool // the server ignores the case of table names
	err      error
}

func (r *reader) result() (*Table, error) {
	if r.err != nil {
		return nil, fmt.Errorf("read the definition of %s.%s: %w", r.table.Schema, r.table.Name, r.err)
	}
	return r.table, nil
}

// row has values by the names of their columns in upper case. NULL and missing columns are "".
type row map[string]string

func (r row) number(column string) uint64 {
	n, _ := strconv.ParseUint(r[column], 10, 64) // NULL is 0
	return n
}

func (r *reader) query(sql string) (out []row) {
	if r.err != nil {
		return nil
	}
	var rows []map[string]string
	rows, r.err = instance.Rows(r.ctx, r.q, sql)
	for _, values := range rows {
		m := row{}
		for name, value := range values {
			m[strings.ToUpper(name)] = value
		}
		out = append(out, m)
	}
	return out
}

// about returns the rows of a view in which two columns name a table. Some views ignore case and accents, so
// about compares the names again.
func (r *reader) about(view, schemaColumn, nameColumn, schema, name, order string) []row {
	found := r.query(
		fmt.Sprintf("SELECT * FROM information_schema.%s WHERE %s = _utf8mb4 X'%x' AND %s = _utf8mb4 X'%x'"+
			" ORDER BY %s", view, schemaColumn, schema, nameColumn, name, order),
	)
	return slices.DeleteFunc(
		found,
		func(m row) bool { return !r.same(m[schemaColumn], schema) || !r.same(m[nameColumn], name) },
	)
}

func (r *reader) same(a, b string) bool { return a == b || r.foldCase && strings.EqualFold(a, b) }

// own returns the rows of a view about the table.
func (r *reader) own(view, order string) []row {
	return r.about(view, "TABLE_SCHEMA", "TABLE_NAME", r.table.Schema, r.table.Name, order)
}

func (r *reader) definition() {
	t := r.table
	for _, m := range r.query("SELECT VERSION() AS VERSION, @@lower_case_table_names AS FOLD, " +
		"CURRENT_USER() AS ACCOUNT") {
		r.scans = scansOf(r.ctx, m["ACCOUNT"])
		r.mariaDB, r.foldCase = strings.Contains(m["VERSION"], "MariaDB"), m.number("FOLD") != 0
	}
	for _, m := range r.own("TABLES", "TABLE_NAME") {
		t.Engine, t.Versioned = m["ENGINE"], m["TABLE_TYPE"] == "SYSTEM VERSIONED"
		t.Sequence = m["TABLE_TYPE"] == "SEQUENCE"
		t.Encryption = encryptionOf(m["CREATE_OPTIONS"])
	}
	for _, m := range r.query("SELECT ENGINE FROM information_schema.ENGINES WHERE TRANSACTIONS = 'YES'") {
		t.Transactional = t.Transactional || strings.EqualFold(m["ENGINE"], t.Engine)
	}
	period := false // the table declares the columns of its system versioning
	for _, m := range r.own("COLUMNS", "ORDINAL_POSITION") {
		c := columnOf(m)
		c.Default = r.defaultOf(m)
		t.Columns = append(t.Columns, c)
		period = period || m["GENERATION_EXPRESSION"] == "ROW END"
	}
	if r.err == nil && (t.Engine == "" || len(t.Columns) == 0) { // a view has no engine
		r.err = ErrNotFound
	}
	r.keys()
	if t.Versioned && !period {
		t.addPeriod()
	}
	t.addHashes()
}

// encryptionOption matches the options of MySQL and MariaDB that turn encryption on, or choose its key.
var encryptionOption = regexp.MustCompile(`\b(ENCRYPTION=Y|ENCRYPTED=YES|ENCRYPTION_KEY_ID=\d+)\b`)

// encryptionOf returns Table.Encryption. Servers keep the case and the quotes with which the options were written.
func encryptionOf(createOptions string) (options string) {
	bare := strings.NewReplacer("`", "", "'", "", `"`, "").Replace(strings.ToUpper(createOptions))
	for _, option := range encryptionOption.FindAllString(bare, -1) {
		options += " " + strings.Replace(option, "ENCRYPTION=Y", "ENCRYPTION='Y'", 1)
	}
	return options
}

func columnOf(m row) Column {
	extra := strings.ToUpper(m["EXTRA"])
	c := Column{
		Name: m["COLUMN_NAME"], DataType: strings.ToLower(m["DATA_TYPE"]), Type: m["COLUMN_TYPE"],
		Charset: m["CHARACTER_SET_NAME"], Collation: m["COLLATION_NAME"],
		Length:    m.number("CHARACTER_OCTET_LENGTH"),
		Precision: max(m.number("NUMERIC_PRECISION"), m.number("DATETIME_PRECISION")), Scale: m.number("NUMERIC_SCALE"),
		Nullable:      m["IS_NULLABLE"] == "YES",
		Virtual:       strings.Contains(extra, "VIRTUAL GENERATED"),
		Invisible:     strings.Contains(extra, "INVISIBLE"),
		AutoIncrement: strings.Contains(extra, "AUTO_INCREMENT"),
		OnUpdate:      strings.Contains(extra, "ON UPDATE"),
	}
	c.Generated = c.Virtual || strings.Contains(extra, "STORED GENERATED")
	return c
}

// mariaConstant matches a default that is a number or a string, as MariaDB shows it.
var mariaConstant = regexp.MustCompile(`^([-+.e\d]*|[bx]?'([^']|'')*')$`)

var presentTime = regexp.MustCompile(`(?i)^CURRENT_TIMESTAMP(\(\d?\))?$`)

// defaultOf classifies the default of a column. MySQL's empty string in a column that can be NULL counts as NULL.
func (r *reader) defaultOf(m row) Default {
	switch text := m["COLUMN_DEFAULT"]; {
	case m["IS_NULLABLE"] == "YES" && (text == "" || r.mariaDB && text == "NULL"):
		return DefaultNull
	case presentTime.MatchString(text):
		return DefaultNow
	case strings.Contains(m["EXTRA"], "DEFAULT_GENERATED"), r.mariaDB && !mariaConstant.MatchString(text):
		return DefaultComputed
	case text == "":
		return DefaultZero
	}
	return DefaultPlain
}

func (r *reader) keys() {
	t := r.table
	for _, m := range r.own("STATISTICS", "INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX") {
		if m.number("NON_UNIQUE") != 0 {
			continue
		}
		if name := m["INDEX_NAME"]; len(t.Keys) == 0 || t.Keys[len(t.Keys)-1].Name != name {
			hash := r.mariaDB && m["INDEX_TYPE"] == "HASH" && !strings.EqualFold(t.Engine, "MEMORY")
			t.Keys = append(t.Keys, Key{Name: name, Primary: name == "PRIMARY", Hash: hash})
		}
		k := &t.Keys[len(t.Keys)-1]
		k.Prefix = k.Prefix || m["SUB_PART"] != ""
		if i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == m["COLUMN_NAME"] }); i >= 0 {
			k.Columns = append(k.Columns, i)
		} else if !t.Versioned { // there, it is row_end
			k.Expression = true
		}
	}
}

// addPeriod adds the hidden columns of a system-versioned table. Each unique key ends with the second one.
func (t *Table) addPeriod() {
	for _, name := range []string{"row_start", "row_end"} {
		t.Columns = append(t.Columns, Column{
			Name: name, DataType: "timestamp", Type: "timestamp(6)", Precision: 6,
			Generated: true, Invisible: true, Hidden: true,
		})
	}
	for i := range t.Keys {
		t.Keys[i].Columns = append(t.Keys[i].Columns, len(t.Columns)-1)
	}
}

// addHashes adds the hidden column of each of MariaDB's unique keys on long values.
func (t *Table) addHashes() {
	n := 0
	for _, k := range t.Keys {
		if k.Hash {
			n++
			t.Columns = append(t.Columns, Column{
				Name: "DB_ROW_HASH_" + strconv.Itoa(n), DataType: "bigint", Type: "bigint unsigned",
				Nullable: true, Generated: true, Virtual: true, Invisible: true, Hidden: true,
			})
		}
	}
}

func (r *reader) triggers() {
	t := r.table
	found := r.about("TRIGGERS", "EVENT_OBJECT_SCHEMA", "EVENT_OBJECT_TABLE", t.Schema, t.Name, "TRIGGER_NAME")
	for _, m := range found {
		t.Triggers = append(t.Triggers, Trigger{m["TRIGGER_NAME"], m["EVENT_MANIPULATION"], m["ACTION_TIMING"]})
	}
}

// foreignKeys returns the foreign keys among some rows of KEY_COLUMN_USAGE.
func (r *reader) foreignKeys(usage []row) (out []ForeignKey) {
	places := map[[3]string]int{}
	for _, m := range usage {
		if m["REFERENCED_TABLE_NAME"] == "" {
			continue
		}
		id := [3]string{m["TABLE_SCHEMA"], m["TABLE_NAME"], m["CONSTRAINT_NAME"]}
		if _, known := places[id]; !known {
			places[id] = len(out)
			out = append(out, ForeignKey{
				Schema: id[0], Table: id[1], Name: id[2],
				ParentSchema: m["REFERENCED_TABLE_SCHEMA"], ParentTable: m["REFERENCED_TABLE_NAME"],
			})
		}
		k := &out[places[id]]
		k.Columns = append(k.Columns, m["COLUMN_NAME"])
		k.ParentColumns = append(k.ParentColumns, m["REFERENCED_COLUMN_NAME"])
	}
	for i := range out {
		k := &out[i]
		for _, m := range r.rulesOf(k.Schema, k.Table) {
			if m["CONSTRAINT_NAME"] == k.Name {
				k.OnUpdate, k.OnDelete = m["UPDATE_RULE"], m["DELETE_RULE"]
			}
		}
	}
	return out
}

// privileges finds out what the server has hidden. Unlike information_schema, SHOW GRANTS includes roles.
func (r *reader) privileges() {
	var g instance.Grants
	if r.err == nil {
		g, r.err = instance.ReadGrants(r.ctx, r.q)
	}
	t := r.table
	t.TriggersKnown = g.OnTable("TRIGGER", t.Schema, t.Name)
	t.ChildrenKnown = g.SeesForeignKeys(r.mariaDB)
}

func (r *reader) server() {
	if r.err != nil {
		return
	}
	var v map[string]string
	v, r.err = instance.Show(r.ctx, r.q,
		"SHOW GLOBAL VARIABLES WHERE Variable_name IN ('server_id', 'server_uuid', 'version', 'read_only')")
	r.table.Server = Server{
		ID: v["server_id"], UUID: v["server_uuid"], Version: v["version"], ReadOnly: instance.IsOn(v["read_only"]),
	}
	for _, m := range r.query("SELECT UTC_TIMESTAMP(6) AS NOW") {
		r.table.Server.Time = m["NOW"]
	}
}
