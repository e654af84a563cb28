package undo

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/rig"
)

// kingbus runs a command that asks the node, and checks its exit code.
func (e *example) kingbus(code int, args ...string) result {
	e.Helper()
	e.awaitNode(e.T)
	r := finish(e.T, rig.Command(e.Context(), e.T, append(args, "--admin-token-file", e.node.TokenFile(),
		"--admin-listen", fmt.Sprintf("127.0.0.1:%d", e.node.AdminPort))...))
	if r.code != code {
		e.Fatalf("%q ended with %v", args, r)
	}
	return r
}

// deletes searches for the deletes in a table of the example.
func (e *example) deletes(code int, table string, more ...string) result {
	e.Helper()
	args := []string{"binlog", "search", "--kind", "delete", "--table", e.schema + "." + table}
	return e.kingbus(code, append(args, more...)...)
}

const users = `CREATE TABLE users (id INT PRIMARY KEY, name VARCHAR(9) CHARSET utf8mb4, n BIGINT UNSIGNED,
		code VARCHAR(9) COLLATE utf8mb4_bin, price DECIMAL(5, 2), made DATETIME(3), took TIME, day DATE,
		state ENUM('new', 'paid'), hash BINARY(2), flags BIT(4));
	INSERT INTO users VALUES (1, 'Jörg', 1, 'a', -1.5, '2026-01-31 14:00', '-1:00', '2026-01-31', 1, 'a', 1),
		(2, 'JORG ', 18446744073709551615, 'A', 10, '2026-01-31 14:00:00.5', '9:00', '2026-02-01', 2, 'ab', 9),
		(3, 'ann', 18446744073709551614, 'b', 9.99, '2026-02-01', '100:00', '2026-01-30', 2, 'b', 2);
	INSERT INTO users (id) VALUES (4);`

// selectsAsSQL checks that a condition finds those deleted rows of a table that the server finds in the table twin.
func (e *example) selectsAsSQL(table, condition string) {
	e.Helper()
	var got [][]string
	r := e.deletes(0, table, "--where", condition)
	for _, m := range regexp.MustCompile(`delete  id=(\d)`).FindAllStringSubmatch(r.output, -1) {
		got = append(got, m[1:])
	}
	want := query(e.T, e.source, "SELECT id FROM "+e.schema+".twin old WHERE "+condition+" ORDER BY id")
	if len(want) == 0 || fmt.Sprint(got) != fmt.Sprint(want) {
		e.Errorf("%s: the server selects %v, and the search ended with %v", condition, want, r)
	}
}

const escapes = `CREATE TABLE texts (id INT PRIMARY KEY, v VARCHAR(20), b VARBINARY(20));
	INSERT INTO texts (id, v) VALUES (1, 'App\\Models'), (2, 'AppModels'), (3, 'a\nb'), (4, '5%'), (5, '5\\x'),
		(6, 'it''s "a"'), (7, 'a\\'), (8, 'a_\t\0\Z');
	UPDATE texts SET b = v; CREATE TABLE twin SELECT * FROM texts; DELETE FROM texts`

// testConditions: a condition selects the rows that the server selects.
func (s *site) testConditions(t *testing.T) {
	s.example(t, "as SQL", users+"CREATE TABLE twin SELECT * FROM users; DELETE FROM users", func(e *example) {
		for _, condition := range []string{
			"old.name='jorg'", "name != 'ANN'", "name < 'B'", "code IN ('a', 'B')", "n > 18446744073709551614",
			"n=true", "price BETWEEN -2 AND 9.99", "price NOT IN (10)", "made='2026-01-31T14:00'", "took >= '9:00'",
			"made > '2026-01-31 14:00'", "day < '2026-01-31 10:00'", "old.state='PAID'", "hash IN (0x6100, 'ab')",
			"flags <= 2", "name IS NOT NULL", "name LIKE 'j_R%'", "name NOT LIKE '%g'", "code LIKE 'a%'",
			"hash LIKE 'a_'", "day LIKE '2026-01%'", "n LIKE '%15'", "state LIKE 'P%'",
		} {
			e.selectsAsSQL("users", condition)
		}
		names(e.T, e.deletes(0, "user"), `did you mean "`+e.schema+`.users"`, "no such table")
		names(e.T, e.deletes(8, "users", "--where", "id=1,2"), "cannot store", "id IN (1,2)")
		names(e.T, e.deletes(0, "users", "--where", "name=ANN"), "only by case", "name IN ('ANN')")
		e.refused(e.T, []string{"--table", e.schema + ".users", "--where", "state=PAID"}, "only by case")
	})
	s.example(t, "backslashes in LIKE", escapes, func(e *example) {
		for _, condition := range []string{
			`v LIKE 'App\\\\Models%'`, `v NOT LIKE 'App\\\\Models%'`, `v LIKE 'App\\Models'`, `v LIKE 'App\Models'`,
			`v LIKE '%\n%'`, `v LIKE '5\%'`, `v LIKE '5\\%'`, `v LIKE '5\\\\%'`, `v LIKE 'it\'s%'`, `v LIKE "%\"a"""`,
			`v LIKE 'a\\'`, `v LIKE '%\\'`, `b LIKE '%\\\\_'`, `b LIKE 'a\_\t\0\Z'`,
		} {
			e.selectsAsSQL("texts", condition)
		}
		names(e.T, e.deletes(0, "texts", "--where", `v='App\Models'`), "delete  id=1")
	})
	s.example(t, "rows that the binlog lacks", orders+items("ON DELETE CASCADE"), func(e *example) {
		e.write("DELETE FROM items WHERE id = 11")
		e.deletes(0, "items") // no parent has changed so far
		mistake := e.write("DELETE FROM orders; TRUNCATE items")
		code := 8
		if e.logsCascades() {
			code = 0
		}
		e.deletes(code, "it*")
		e.deletes(code, "*", "--rows", "1")
		e.deletes(0, "*") // it lists the parent's transaction
		r := e.deletes(code, "items")
		names(e.T, r, "TRUNCATE in "+mistake[1].gtid)
		if strings.Contains(r.output, mistake[0].gtid+" has deleted rows of") == e.logsCascades() {
			e.Errorf("the note about the cascade: %v", r)
		}
	})
	s.example(t, "all rows", orders, func(e *example) {
		e.write("CREATE TABLE t SELECT 'x' v FROM orders a, orders b, orders c; " +
			"INSERT INTO t SELECT a.v FROM t a, t b, t c LIMIT 10000; DELETE FROM t")
		names(e.T, e.deletes(0, "t", "--rows", "2", "--json"), "2 of its 10027", "--rows all")
		if n := strings.Count(e.deletes(0, "t", "--rows", "all", "--json").output, `"before"`); n != 10027 {
			e.Errorf("%d rows", n)
		}
	})
}

// testDeployment: each way to select undoes the bad transactions, and keeps the good ones between them.
func (s *site) testDeployment(t *testing.T) {
	for _, by := range []string{"value", "connection", "GTIDs"} {
		s.example(t, by, orders+"INSERT INTO orders VALUES (4, '', 0), (5, '', 0), (6, '', 0)", func(e *example) {
			var bad []transaction
			c := session(e.T, e.source)
			id := query(e.T, c, "USE "+e.schema+"; SELECT CONNECTION_ID()")[0][0]
			for i, good := range []string{"amount = 25", "note = 'n'", "amount = NULL"} {
				bad = append(bad, e.record(e.T, func() {
					query(e.T, c, fmt.Sprint("UPDATE orders SET amount = 0 WHERE id = ", i+1))
				})...)
				e.write(fmt.Sprintf("UPDATE orders SET %s WHERE id = %d", good, i+4))
			}
			file := filepath.Join(e.TempDir(), "gtids")
			must(e.T, os.WriteFile(file, []byte(strings.Join(gtids(bad), "\n")+"\n"), 0o600))
			args := map[string][]string{
				"value":      {"--table", e.schema + ".*", "--where", "amount CHANGED", "--where", "new.amount=0"},
				"connection": {"--connection", id}, "GTIDs": {"@" + file},
			}[by]
			if by == "connection" && s.maria && !s.source.Server.AtLeast(11, 5) {
				e.refused(e.T, args, "which connection")
				return
			}
			names(e.T, e.kingbus(0, append([]string{"binlog", "search"}, args...)...), "3 transactions match")
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, args...))
			e.wantRows("orders 1 one 10; orders 2 two 20; orders 3 three 30; " +
				"orders 4  25; orders 5 n 0; orders 6  NULL")
		})
	}
	if s.maria {
		s.example(t, "a GTID in a gap", orders, func(e *example) {
			after := e.write("SET gtid_seq_no = 900001; " + deleteOrder)[0].gtid
			e.refused(e.T, []string{strings.TrimSuffix(after, "1") + "0"}, "900000")
		})
	}
}

// testCheck: the check agrees with the command, and its fix works.
func (s *site) testCheck(t *testing.T) {
	s.example(t, "without REFERENCES", orders, func(e *example) {
		mistake := gtids(e.write(deleteOrder))
		e.write("SET sql_log_bin = 0; REVOKE " + readerGrants + " ON *.* FROM repl")
		defer e.write("SET sql_log_bin = 0; GRANT " + readerGrants + " ON *.* TO repl")
		e.refused(e.T, mistake, "REFERENCES")
		e.write(regexp.MustCompile(`GRANT .*`).FindString(e.kingbus(7, "check", "--goal", "undo").output))
		e.kingbus(0, "check", "--goal", "undo")
		e.script(e.T, mistake...)
	})
}
