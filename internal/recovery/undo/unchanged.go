package undo

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"kingbus/internal/mysql/schema"
)

// A script relies on the definitions that the command has read. These guards stop it after later DDL, as far as its
// account can see that.

// checkDefinitions writes the guards at the beginning of a transaction. Later batches repeat only the cheap ones.
func (s *script) checkDefinitions() {
	for _, t := range s.chosen {
		s.checkDefinition(t)
	}
	if s.batch.number > 0 {
		return
	}
	for _, t := range s.chosen {
		s.guard(s.newRuleGuards(t)...)
	}
	s.checkChildren()
}

// checkDefinition locks the definition of a table, and checks that it still has its engine and columns.
func (s *script) checkDefinition(t *table) {
	var sum uint64
	for i, c := range t.def.Columns {
		if !c.Hidden { // such columns come last
			sum += uint64(crc32.ChecksumIEEE(fmt.Appendf(nil, "%d,%s,%s,%s", i+1, c.Name, c.Type, c.Collation)))
		}
	}
	where := "WHERE " + t.rowsIn("TABLE_SCHEMA", "TABLE_NAME")
	condition := fmt.Sprintf("(SELECT MIN(ENGINE) FROM information_schema.TABLES %[1]s) = %[2]s AND "+
		"(SELECT SUM(CRC32(CONCAT_WS(',', CAST(ORDINAL_POSITION AS BINARY), CAST(COLUMN_NAME AS BINARY), "+
		"CAST(COLUMN_TYPE AS BINARY), CAST(IFNULL(COLLATION_NAME, '') AS BINARY)))) "+
		"FROM information_schema.COLUMNS %[1]s) = %[3]d", where, textLiteral(t.def.Engine), sum)
	if s.req.PlainSQL {
		condition += " AND (SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE " +
			t.rowsIn("EVENT_OBJECT_SCHEMA", "EVENT_OBJECT_TABLE") + ") = 0"
	}
	statements := []string{safe("SET @kingbus_ok = (SELECT COUNT(*) FROM " + t.Quoted() + " WHERE FALSE FOR UPDATE)")}
	if s.inversion == nil {
		statements = append(statements, s.migrationGuards(t)...)
	}
	s.guard(append(statements, s.require(condition, t.String()+" was altered after this script was written"))...)
}

// newRuleGuards returns the guards against the new foreign keys, triggers and constraints of a table, which the script
// would bypass.
func (s *script) newRuleGuards(t *table) (guards []string) {
	forbid := func(what, condition string) {
		guards = append(guards, s.require(condition, t.String()+" has a new "+what+". Run kingbus undo again"))
	}
	forbid("foreign key", noOtherKey(t.rowsIn("TABLE_SCHEMA", "TABLE_NAME"), t.def.Parents))
	if s.req.PlainSQL || s.inversion != nil { // checkDefinition allows plain SQL no trigger, and a rewind needs none
		return guards
	}
	if newer := t.newerTrigger(); newer != "" && !slices.Contains(s.req.Despite, DoubtTrigger) {
		forbid("trigger", "(SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE "+
			t.rowsIn("EVENT_OBJECT_SCHEMA", "EVENT_OBJECT_TABLE")+" AND ("+newer+")) = 0")
	}
	if s.mariaDB && !slices.Contains(s.req.Despite, DoubtCheck) {
		forbid("CHECK constraint", fmt.Sprintf("(SELECT COUNT(*) FROM information_schema.CHECK_CONSTRAINTS "+
			"WHERE %s) <= %d", t.rowsIn("CONSTRAINT_SCHEMA", "TABLE_NAME"), len(t.def.Checks)))
	}
	return guards
}

// rowsIn returns the condition that two columns of information_schema name the table. Some views ignore case and
// accents, so the names are compared again.
func (t *table) rowsIn(schemaColumn, nameColumn string) string {
	return fmt.Sprintf("%[1]s = %[3]s AND %[2]s = %[4]s AND (@@lower_case_table_names > 0 OR "+
		"CAST(%[1]s AS BINARY) = %[3]s AND CAST(%[2]s AS BINARY) = %[4]s)",
		schemaColumn, nameColumn, textLiteral(t.Schema), textLiteral(t.Table))
}

// newerTrigger returns the condition that a trigger is newer than the definition, or "". The command's account may
// not have seen the triggers, so it also goes by their time. MySQL 5.6 has none, and a copy of the source may have
// later ones.
func (t *table) newerTrigger() string {
	var signs []string
	if at := t.def.Server.Time; at != "" {
		signs = append(signs, "@kingbus_any_server IS NOT TRUE AND CREATED > "+literal(at))
	}
	if t.def.TriggersKnown {
		known := []string{"''"}
		for _, trigger := range t.def.Triggers {
			known = append(known, textLiteral(trigger.Name))
		}
		signs = append(signs, "CAST(TRIGGER_NAME AS BINARY) NOT IN ("+strings.Join(known, ",")+")")
	}
	return strings.Join(signs, " OR ")
}

// checkChildren checks that no new foreign key refers to a table from which the script may remove a value. One query
// covers all of them, because MariaDB and MySQL 5 open each table of the server for it.
func (s *script) checkChildren() {
	var names []string
	var known []schema.ForeignKey
	for _, t := range s.chosen {
		if t.written {
			names, known = append(names, textLiteral(t.Schema+"\x00"+t.Table)), append(known, t.def.Children...)
		}
	}
	if names == nil {
		return
	}
	where := "TABLE_SCHEMA NOT IN ('information_schema', 'performance_schema', 'mysql', 'sys') AND " +
		joined("REFERENCED_TABLE_SCHEMA", "REFERENCED_TABLE_NAME") + " IN (" + strings.Join(names, ",") + ")"
	s.guard(s.require(noOtherKey(where, known),
		"a new foreign key refers to a table of this script. Run kingbus undo again"))
}

// noOtherKey returns the condition that some rows of KEY_COLUMN_USAGE have only known foreign keys. A server uses the
// name of a dropped key again, so it also compares the columns.
func noOtherKey(where string, known []schema.ForeignKey) string {
	list := []string{"''"}
	for _, k := range known {
		for i, column := range k.Columns {
			parts := []string{k.Schema, k.Table, k.Name, column, k.ParentSchema, k.ParentTable, k.ParentColumns[i]}
			list = append(list, textLiteral(strings.Join(parts, "\x00")))
		}
	}
	key := joined("TABLE_SCHEMA", "TABLE_NAME", "CONSTRAINT_NAME", "COLUMN_NAME", "REFERENCED_TABLE_SCHEMA",
		"REFERENCED_TABLE_NAME", "REFERENCED_COLUMN_NAME")
	return "(SELECT COUNT(*) FROM information_schema.KEY_COLUMN_USAGE WHERE " + where +
		" AND REFERENCED_TABLE_NAME IS NOT NULL AND " + key + " NOT IN (" + strings.Join(list, ",") + ")) = 0"
}

// joined returns the SQL for the bytes of some names, with a zero byte between them.
func joined(columns ...string) string {
	return "CONCAT_WS(X'00', CAST(" + strings.Join(columns, " AS BINARY), CAST(") + " AS BINARY))"
}
