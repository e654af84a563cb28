package undo

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/rig"
)

const threeChanges = "BEGIN; DELETE FROM orders WHERE id = 1; UPDATE orders SET amount = 0 WHERE id = 2; " +
	"INSERT INTO orders VALUES (4, 'four', 40); COMMIT"

// columnsOfEachType adds columns before, between and after those of orders.
const columnsOfEachType = "ADD a INT DEFAULT 7 FIRST, ADD b INT NOT NULL AFTER note, ADD c CHAR(100) DEFAULT 'c', " +
	"ADD d VARCHAR(300) CHARSET utf8mb4 UNIQUE AFTER id, " +
	"ADD e ENUM('x', 'y') DEFAULT 'y', ADD f SET('x'), ADD g DECIMAL(9, 2), " +
	"ADD h BIT(9), ADD i MEDIUMTEXT, ADD j JSON, ADD k DATETIME(3), ADD l DOUBLE, ADD m FLOAT, ADD n POINT, " +
	"ADD o TIMESTAMP NULL, ADD p TIME, ADD q DATE, ADD r BINARY(3), ADD s BLOB"

// wantSame compares the results of two queries in the example's schema.
func (e *example) wantSame(got, want string) {
	e.Helper()
	c := session(e.T, e.source)
	defer c.Close()
	a, b := query(e.T, c, "USE "+e.schema+"; "+got), query(e.T, c, want)
	if len(a) == 0 || !slices.EqualFunc(a, b, slices.Equal) {
		e.Fatalf("%s returns\n%q, and not\n%q", got, a, b)
	}
}

// testAltered compares a table with a twin that gets the same DDL, but not the mistake.
func (s *site) testAltered(t *testing.T) {
	const twin = orders + "CREATE TABLE twin LIKE orders; INSERT INTO twin SELECT * FROM orders;"
	added := columnsOfEachType
	if !s.maria && s.source.Server.AtLeast(9, 0) {
		added += ", ADD u VECTOR(3), ADD v VECTOR(300)"
	}
	for _, later := range []struct {
		name, clauses string
		computed      bool
	}{
		{name: "columns kept", clauses: "ADD INDEX (amount), COMMENT 'x', ENGINE = InnoDB;" +
			"PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (0), PARTITION q VALUES LESS THAN (9));" +
			"DROP PARTITION p"},
		{name: "columns added", clauses: added + ";ADD z INT DEFAULT 9 AFTER a"},
		{name: "generated columns added", clauses: "ADD a INT AS (amount + 1) STORED;" +
			"ADD b INT AS (amount + 2) VIRTUAL AFTER id; ADD INDEX (b)", computed: s.maria},
		{name: "computed default", clauses: "ADD a INT DEFAULT (id + 1)", computed: true},
	} {
		s.bothScripts(t, later.name, twin, func(e *example, c client) {
			mistake := e.write(threeChanges)
			for clauses := range strings.SplitSeq(later.clauses, ";") {
				e.write("ALTER TABLE orders " + clauses + "; ALTER TABLE twin " + clauses)
			}
			if later.computed && !c.plain {
				e.refused(e.T, c.args(mistake), "--plain-sql")
				return
			}
			args := c.args(mistake)
			if strings.Contains(later.clauses, "DROP PARTITION") {
				e.refused(e.T, args, "may have removed rows", "--despite removed")
				args = append(args, "--despite=removed")
			}
			if later.name == "computed default" {
				e.refused(e.T, args, "cannot compare it", "--despite added")
				args = append(args, "--despite=added")
			}
			wrong, script := e.rows(), e.script(e.T, args...)
			undone := e.record(e.T, func() { e.apply(e.T, c, script) })
			e.wantSame("SELECT * FROM orders ORDER BY id", "SELECT * FROM twin ORDER BY id")
			e.apply(e.T, c, e.script(e.T, c.args(undone)...)) // this needs full and true row images
			e.wantRows(wrong)
		})
	}
	s.example(t, "a mistake before and after ADD COLUMN", orders, func(e *example) {
		e.write("UPDATE orders SET amount = 0; ALTER TABLE orders ADD a INT DEFAULT 2 FIRST; DELETE FROM orders")
		e.apply(e.T, client{via: viaStdin},
			e.script(e.T, "--table", e.schema+".orders", "--kind", "update,delete", "--where", "id=2",
				"--despite=groups,split"))
		e.wantRows("orders 2 2 two 20")
	})
	s.example(t, "members reordered", "CREATE TABLE t (a ENUM('x', 'y')); INSERT INTO t VALUES (1)", func(e *example) {
		mistake := e.write("DELETE FROM t")
		e.write("ALTER TABLE t MODIFY a ENUM('y', 'x')")
		e.refused(e.T, gtids(mistake), "--new-table")
	})
	s.testNewTable(t)
	s.testFullMetadata(t)
}

// testFullMetadata: with the names in the binlog, old rows keep the columns and the members that they had.
func (s *site) testFullMetadata(t *testing.T) {
	const setup = `CREATE TABLE t (id INT PRIMARY KEY, state ENUM('open', 'paid'), n INT UNSIGNED);
		INSERT INTO t VALUES (1, 'open', 4294967295), (2, 'paid', 1)`
	s.example(t, "full metadata", setup, func(e *example) {
		before := query(e.T, e.source, "SELECT @@GLOBAL.binlog_row_metadata")[0][0]
		rig.Execute(e.T, e.source, "SET GLOBAL binlog_row_metadata = FULL")
		defer rig.Execute(e.T, e.source, "SET GLOBAL binlog_row_metadata = "+before)
		mistake := gtids(e.write("DELETE FROM t"))
		e.write("ALTER TABLE t CHANGE state status ENUM('draft', 'open', 'paid'), DROP n")
		script := e.script(e.T, append(mistake, "--new-table")...)
		names(e.T, e.run(e.T, client{via: viaStdin}, script), "COMMITTED")
		created := query(e.T, e.source, "SHOW TABLES FROM "+e.schema+" LIKE 't_undo%'")[0][0]
		e.wantSame("SELECT id, state, n FROM "+created+" ORDER BY id",
			"SELECT 1, 'open', 4294967295 UNION ALL SELECT 2, 'paid', 1")

		e.write("INSERT INTO t VALUES (3, 'paid')")
		r := finish(e.T, rig.Command(e.Context(), e.T, "binlog", "search", "--table", e.schema+".t", "--since", "1h",
			"--where", "status=paid", "--server", e.source.Socket, "--user", "root"))
		if r.code != 8 || !strings.Contains(r.output, "may have renamed it") {
			e.Errorf("the search lacks the rows from before the column was renamed, but has %v", r)
		}
	})
}

func (s *site) testNewTable(t *testing.T) {
	setup := orders + "ALTER TABLE orders " + columnsOfEachType + "; UPDATE orders SET b = -1, d = CONCAT('ä', id), " +
		"g = 1.5, j = '[1]', k = NOW(3), l = 0.1, o = NOW(), p = '-1:02', r = 'abc', s = 's';"
	for _, later := range []string{"MODIFY amount BIGINT", "DROP note"} {
		s.example(t, "new table after "+later, setup, func(e *example) {
			e.write("CREATE TABLE twin LIKE orders; INSERT INTO twin SELECT * FROM orders")
			mistake := gtids(e.write("DELETE FROM orders"))
			e.write("ALTER TABLE orders " + later)
			e.refused(e.T, mistake, "--new-table")
			args := slices.Concat(mistake, []string{"--new-table"})
			if later == "DROP note" {
				e.refused(e.T, args, "--despite value")
				args = append(args, "--despite=value")
			}
			script := e.script(e.T, args...)
			names(e.T, e.run(e.T, client{via: viaStdin}, script), "COMMITTED")
			e.reject(e.T, client{via: viaForce}, script)
			if later == "DROP note" { // the members of the ENUM are unknown
				e.write("ALTER TABLE twin MODIFY e INT")
			}
			created := query(e.T, e.source, "SHOW TABLES FROM "+e.schema+" LIKE 'orders_undo%'")[0][0]
			e.wantSame("SELECT * FROM "+created+" ORDER BY 1",
				fmt.Sprintf("SELECT id, '%s', 'delete', twin.* FROM twin ORDER BY 1", mistake[0]))
		})
	}
}
