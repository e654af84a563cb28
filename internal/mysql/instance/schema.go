package instance

import (
	"context"
	"slices"
	"strconv"
)

// NonTransactionalEngines keep their rows across a restart, but cannot roll back. It is a list for SQL.
const NonTransactionalEngines = "('MyISAM', 'Aria', 'CSV', 'ARCHIVE')"

// SchemaTraits has sorted names, each with its database.
type SchemaTraits struct {
	// NonTransactional are the tables with NonTransactionalEngines. Memory are the MEMORY tables.
	NonTransactional, Memory []string
	// Cascading are the parents of foreign keys that change child rows without a trace in the binlog.
	Cascading []string
	// Events are the running scheduled events that may write to a read-only MariaDB.
	Events []string
}

// TableSize is a table with the server's estimate of its size.
type TableSize struct {
	Name  string
	Bytes uint64
}

func (s *State) readSchema(ctx context.Context, c Conn) (err error) {
	if !s.Grants.SeesForeignKeys(c.MariaDB()) { // the lists would be incomplete, without an error
		return deniedError(grantFor(Schema, c.MariaDB()))
	}
	list := func(as, schema, name, from string) (names []string) {
		if err == nil {
			names, err = Column(ctx, c, timedSelect(ctx, c)+"DISTINCT CONCAT("+schema+", '.', "+name+") AS "+as+
				" FROM information_schema."+from+" AND "+schema+" NOT IN "+SystemSchemas+" ORDER BY 1 LIMIT 10000")
		}
		return names
	}
	s.Schema = SchemaTraits{
		NonTransactional: list("nontransactional", "table_schema", "table_name",
			"tables WHERE engine IN "+NonTransactionalEngines),
		Memory: list("in_memory", "table_schema", "table_name", "tables WHERE engine = 'MEMORY'"),
	}
	if s.Variables["innodb_native_foreign_keys"] != "OFF" { // otherwise, MySQL logs the child rows
		s.Schema.Cascading = list("cascading", "unique_constraint_schema", "referenced_table_name",
			"referential_constraints WHERE "+cascades)
	}
	if c.MariaDB() && s.On("event_scheduler") { // a definer counts unless the account sees that it is restricted
		s.Schema.Events = list("privileged_event", "event_schema", "event_name",
			"events WHERE status = 'ENABLED' AND definer NOT IN (SELECT REPLACE(grantee, '''', '') "+
				"FROM information_schema.user_privileges GROUP BY grantee "+
				"HAVING MAX(privilege_type = 'READ_ONLY ADMIN') = 0)")
	}
	return err
}

// readKeyless relies on column_key, which also shows a unique key without NULL as PRI.
func (s *State) readKeyless(ctx context.Context, c Conn) error {
	if !s.Grants.SeesTables() {
		return deniedError(grantFor(Keyless, c.MariaDB()))
	}
	rows, err := Rows(ctx, c, timedSelect(ctx, c)+"CONCAT(db, '.', name) AS keyless, data_length AS bytes FROM ("+
		"SELECT table_schema AS db, table_name AS name FROM information_schema.columns WHERE table_schema NOT IN "+
		SystemSchemas+" GROUP BY 1, 2 HAVING MAX(column_key = 'PRI') = 0) k JOIN information_schema.tables "+
		"ON table_schema = db AND table_name = name WHERE engine = 'InnoDB' AND table_schema NOT IN "+SystemSchemas+
		" ORDER BY 2 DESC LIMIT 1000")
	s.Keyless = nil
	for _, row := range rows {
		bytes, _ := strconv.ParseUint(row["bytes"], 10, 64) // NULL for a table that cannot be opened
		s.Keyless = append(s.Keyless, TableSize{row["keyless"], bytes})
	}
	return err
}

// cascades is the condition for a row of referential_constraints whose key changes child rows.
const cascades = "(delete_rule NOT IN ('RESTRICT', 'NO ACTION') OR update_rule NOT IN ('RESTRICT', 'NO ACTION'))"

// ForeignKey leads from a table to its parent.
type ForeignKey struct {
	Schema, Table, ParentSchema, Parent string
	// Unlogged means that it changes child rows without a trace in the binlog.
	Unlogged bool
}

// ReadForeignKeys returns all foreign keys of a server.
func ReadForeignKeys(ctx context.Context, c Conn) (keys []ForeignKey, err error) {
	s, err := Need(ctx, c, Settings|Privileges)
	if err != nil {
		return nil, err
	}
	if !s.Grants.SeesForeignKeys(c.MariaDB()) {
		return nil, deniedError(grantFor(Schema, c.MariaDB()))
	}
	rows, err := Rows(ctx, c, timedSelect(ctx, c)+"constraint_schema AS db, table_name AS name, "+
		"unique_constraint_schema AS parent_db, referenced_table_name AS parent, "+cascades+" AS cascading "+
		"FROM information_schema.referential_constraints ORDER BY 1, 2, 3, 4, 5")
	for _, row := range rows {
		unlogged := row["cascading"] == "1" && s.Variables["innodb_native_foreign_keys"] != "OFF"
		keys = append(keys, ForeignKey{row["db"], row["name"], row["parent_db"], row["parent"], unlogged})
	}
	return slices.Compact(keys), err
}
