package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// A table can need session variables that its definition does not show. The binlog lacks most of them, and
// MariaDB's replicas ignore SET STATEMENT. So a check is turned off only if the managed replicas will do without it.

// setting is a session variable, and its value as SQL.
type setting struct{ name, value string }

// Managed calls a function with a connection to each managed server, and returns all errors.
type Managed func(context.Context, func(mysqlctl.Conn) error) error

// define runs a statement that creates or alters the temporary table.
func (t *Table) define(s *session, sql string) {
	var set, reset []string
	for _, v := range t.settings {
		set, reset = append(set, v.name+" = "+v.value), append(reset, v.name+" = DEFAULT")
	}
	if set == nil {
		s.exec(sql)
		return
	}
	s.exec("SET SESSION " + strings.Join(set, ", "))
	after := *s // the next table needs the defaults, also if this one is refused
	s.exec(sql)
	after.exec("SET SESSION " + strings.Join(reset, ", "))
	s.err = cmp.Or(s.err, after.err)
}

// check is a session variable that only refuses definitions.
type check struct {
	variable string
	codes    []uint16
	// enforced reports whether a replica would refuse the same. advice says how to change that.
	enforced func(replica *session) bool
	advice   string
}

// refuses reports whether the check may have caused an error. MariaDB's error 1005 has its cause only as text.
func (c check) refuses(err error) bool {
	const cannotCreate, wrongOption = 1005, 1478
	if wire.IsCode(err, cannotCreate) && strings.Contains(err.Error(), " 140 ") {
		return slices.Contains(c.codes, wrongOption)
	}
	return wire.IsCode(err, c.codes...)
}

var checks = []check{
	// The row is too large, or InnoDB would ignore an option of the table.
	{
		"innodb_strict_mode", []uint16{1118, 1031, 1478}, isStrict,
		"it needs SET GLOBAL innodb_strict_mode = OFF; STOP REPLICA; START REPLICA",
	},
	{
		"sql_require_primary_key", []uint16{3750}, demandsKey,
		"it needs CHANGE REPLICATION SOURCE TO REQUIRE_TABLE_PRIMARY_KEY_CHECK = STREAM",
	},
}

// isStrict looks at the appliers, too, because they keep an earlier value. MariaDB does not show theirs.
func isStrict(s *session) bool {
	strict := "SELECT 1 FROM DUAL WHERE @@GLOBAL.innodb_strict_mode"
	if !s.c.MariaDB() {
		strict += " UNION SELECT 1 FROM performance_schema.replication_applier_status_by_worker JOIN " +
			"performance_schema.variables_by_thread USING (THREAD_ID) " +
			"WHERE VARIABLE_NAME = 'innodb_strict_mode' AND VARIABLE_VALUE = 'ON'"
	}
	return s.row(strict) != nil
}

// demandsKey looks at the channels. By default, they take sql_require_primary_key from the binlog.
func demandsKey(s *session) bool {
	return slices.ContainsFunc(s.rows("SELECT * FROM "+instance.ApplierOptions),
		func(row map[string]string) bool { return row["REQUIRE_TABLE_PRIMARY_KEY_CHECK"] == "ON" })
}

// askReplicas fails unless each managed replica accepts what a check refuses. It asks only once.
func (p *Plan) askReplicas(ctx context.Context, c check) error {
	if _, asked := p.answers[c.variable]; !asked {
		p.answers[c.variable] = p.Managed(ctx, func(conn mysqlctl.Conn) error {
			s := &session{ctx: ctx, c: conn}
			if s.row("SELECT @@server_id AS id")["id"] != p.defaults["server_id"] && c.enforced(s) {
				return errors.New(c.advice)
			}
			return s.err
		})
	}
	return p.answers[c.variable]
}

// createTable creates the temporary table, without those checks that refuse it. A refused statement is in no binlog.
func (p *Plan) createTable(s session, t *Table) error {
	const forcedKey = 1173
	t.define(&s, t.create)
	if s.c.MariaDB() && wire.IsCode(s.err, forcedKey) {
		return fmt.Errorf("%w. The source and its replicas need SET GLOBAL innodb_force_primary_key = OFF", s.err)
	}
	for _, c := range checks {
		off := setting{c.variable, "OFF"}
		if !c.refuses(s.err) || slices.Contains(t.settings, off) {
			continue
		}
		if err := p.askReplicas(s.ctx, c); err != nil {
			return fmt.Errorf("%w. With %s = OFF, the table could stop a replica: %w", s.err, c.variable, err)
		}
		p.warn("%s was created with %s = OFF. If a replica stops there, %s", t.to, c.variable, c.advice)
		t.settings, s.err = append(t.settings, off), nil
		return p.createTable(s, t)
	}
	return s.err
}

// tryTable creates and drops a late table while the tables that it needs still have their temporary names.
func (p *Plan) tryTable(s session, t *Table) error {
	trial := *t
	trial.settings = slices.Clone(t.settings)
	for i, v := range trial.settings {
		if v.name == "innodb_ft_user_stopword_table" {
			trial.settings[i].value = "DEFAULT"
		}
	}
	for _, o := range p.Tables {
		if o.definition.Sequence {
			short, call := "val("+lexer.QuoteName(o.to.Table), "val("+o.temporary.Quoted()
			trial.create = strings.NewReplacer("val("+o.to.Quoted(), call, short+")", call+")", short+",", call+",").
				Replace(trial.create)
		}
	}
	s.err = p.createTable(s, &trial)
	t.settings = append(t.settings, trial.settings[len(t.settings):]...)
	s.exec("DROP TABLE " + t.temporary.Quoted())
	return s.err
}

// createTables creates the temporary tables, and then tries the late ones. Its error names all that are refused,
// because each run costs a restore.
func (p *Plan) createTables(s *session) error {
	var refusals, flags []string
	early := slices.DeleteFunc(slices.Clone(p.Tables), func(t *Table) bool { return t.late })
	late := slices.DeleteFunc(slices.Clone(p.Tables), func(t *Table) bool { return !t.late })
	for _, t := range slices.Concat(early, late) {
		create := p.createTable
		if t.late {
			create = p.tryTable
		}
		switch err := create(*s, t); {
		case err == nil:
		case !wire.Alive(err) || !p.request.From.IsDatabase():
			return fmt.Errorf("%s: %w", t.to, err)
		default:
			refusals = append(refusals, fmt.Sprintf("%s: %v. ", t.to, err))
			flags = append(flags, "--exclude "+input.Shell(t.from.Quoted()))
		}
	}
	if refusals == nil {
		return nil
	}
	return fmt.Errorf("%sTo restore only the other tables, add %s", strings.Join(refusals, ""),
		strings.Join(flags, " "))
}

// rowFormat returns the option that keeps a table DYNAMIC at a source with an older default, which allows only
// shorter keys and rows. shown is the table's row in TABLES.
func (p *Plan) rowFormat(shown map[string]string) string {
	named := strings.Contains(strings.ToUpper(shown["CREATE_OPTIONS"]), "ROW_FORMAT")
	older := slices.Contains([]string{"compact", "redundant"}, p.defaults["innodb_default_row_format"])
	if older && !named && shown["ENGINE"] == "InnoDB" && shown["ROW_FORMAT"] == "Dynamic" {
		return " ROW_FORMAT=DYNAMIC"
	}
	return ""
}
