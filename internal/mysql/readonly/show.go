package readonly

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// showSchema has the phrases after SHOW that may name a database. showAll has those without a name.
var (
	showSchema = []string{"TABLES", "TABLE STATUS", "OPEN TABLES", "TRIGGERS", "EVENTS"}
	showAll    = []string{
		"DATABASES", "SCHEMAS", "PROCEDURE STATUS", "FUNCTION STATUS", "PACKAGE STATUS", "PACKAGE BODY STATUS",
		"LIBRARY STATUS", "CHARACTER SET", "CHARSET", "COLLATION",
	}
)

// show reads what follows SHOW.
func (r *reader) show() {
	r.Accept("EXTENDED")
	r.Accept("FULL")
	switch {
	case r.Accept("CREATE"):
		r.showCreate()
		return
	case r.Accept("COLUMNS", "FIELDS", "INDEX", "INDEXES", "KEYS"):
		r.Expect("FROM", "IN")
		t := r.tableName()
		if r.Accept("FROM", "IN") {
			t.Schema = r.identifier()
		}
		r.uses(t.Schema, false)
	case r.Accept(showSchema...):
		schema := ""
		if r.Accept("FROM", "IN") {
			schema = r.identifier()
		}
		r.uses(schema, false)
	case r.Accept("ENGINES", "STORAGE ENGINES"):
		return
	case r.Accept(showAll...):
	default:
		r.refuse("SHOW %s", r.upper())
	}
	if r.Accept("LIKE") {
		r.Take(lexer.String)
	} else if r.Accept("WHERE") {
		r.inShow = true
		r.expr()
	}
}

func (r *reader) showCreate() {
	switch {
	case r.Accept("DATABASE", "SCHEMA"):
		r.Accept("IF NOT EXISTS")
		r.uses(r.identifier(), false)
	case r.Accept(
		"TABLE", "VIEW", "TRIGGER", "EVENT", "PROCEDURE", "FUNCTION", "LIBRARY", "SEQUENCE", "PACKAGE BODY", "PACKAGE",
	):
		r.uses(r.tableName().Schema, false)
	default:
		r.refuse("SHOW CREATE %s", r.upper())
	}
}

// explain reads what follows DESC, DESCRIBE or EXPLAIN: a table, or a query.
func (r *reader) explain() {
	r.Accept("EXTENDED", "PARTITIONS")
	if r.IsWord(0, "FORMAT") && r.IsOp(1, "=") {
		r.Next()
		r.Next()
		r.nameOrString()
	}
	switch {
	case r.IsWord(0, "ANALYZE"):
		r.refuse("EXPLAIN ANALYZE, which runs the statement")
	case r.IsWord(0, "INTO", "FOR", "INSERT", "UPDATE", "DELETE", "REPLACE"):
		r.refuse("EXPLAIN %s", r.upper())
	case r.beginsQuery():
		r.query()
		r.read.Kind = Data // the result has the number of rows
	default:
		r.uses(r.tableName().Schema, false)
		if !r.atEnd(0) {
			r.nameOrString() // a column, or a pattern
		}
	}
}

// definitionTables are the tables of information_schema that only have definitions. They contain
// nothing about accounts or other sessions. COLUMN_STATISTICS is not included, because it contains
// values of columns.
var definitionTables = wordSet(`
	CHARACTER_SETS CHECK_CONSTRAINTS COLLATIONS COLLATION_CHARACTER_SET_APPLICABILITY COLUMNS COLUMNS_EXTENSIONS
	ENGINES EVENTS FILES KEYWORDS KEY_COLUMN_USAGE LIBRARIES PARAMETERS PARTITIONS PLUGINS REFERENTIAL_CONSTRAINTS
	ROUTINES ROUTINE_LIBRARIES SCHEMATA SCHEMATA_EXTENSIONS STATISTICS ST_GEOMETRY_COLUMNS
	ST_SPATIAL_REFERENCE_SYSTEMS ST_UNITS_OF_MEASURE TABLES TABLESPACES TABLES_EXTENSIONS TABLE_CONSTRAINTS
	TABLE_CONSTRAINTS_EXTENSIONS TRIGGERS VIEWS VIEW_ROUTINE_USAGE VIEW_TABLE_USAGE`)

// reads records that the statement reads rows of a table.
func (r *reader) reads(t lexer.TableName) {
	r.read.Tables = true
	schema, name := strings.ToLower(r.schema(t.Schema)), strings.ToUpper(t.Table)
	switch {
	case schema == "information_schema" && name == "COLUMN_STATISTICS":
		r.read.Kind, r.read.Histograms = Data, true
	case schema == "information_schema":
		if !definitionTables[name] {
			r.refuse("information_schema.%s, which has more than definitions", short(t.Table))
		}
	case schema == "performance_schema" && name == "COLUMN_MASKING_POLICY": // mysqldump 9.7 reads it
	default:
		r.checkPrivate(t)
		r.uses(t.Schema, true)
		r.read.RowTables = append(r.read.RowTables, r.schema(t.Schema)+"."+t.Table)
	}
}

// checkPrivate refuses tables of the schemas that contain account data or statements of other
// users.
func (r *reader) checkPrivate(t lexer.TableName) {
	schema := strings.ToLower(r.schema(t.Schema))
	switch schema {
	case "mysql", "performance_schema", "sys", "ndbinfo":
		r.refuse("the tables of %s, which contain account data and statements of other users", schema)
	}
	if strings.HasPrefix(schema, "#mysql50#") { // the name of a folder follows, which may be mysql
		r.refuse("names that begin with #mysql50#")
	}
}
