package undo

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/recovery/undo"
)

// testTogether has the written examples of TestRowsTogether.
func (s *site) testTogether(t *testing.T) {
	s.testHalfRows(t)
	s.testSpellings(t)
}

// runAsAdvised runs a script that must roll back, and runs it again with the option that it prints.
func (e *example) runAsAdvised(script string) {
	e.Helper()
	c, before := client{via: viaStdin}, e.rows()
	r := e.run(e.T, c, script)
	names(e.T, r, "NOTHING IS CHANGED: a row would be undone only in part")
	e.wantRows(before)
	c.options = []string{strings.Join(leaveAdvice.FindStringSubmatch(r.output)[1:], "")}
	e.apply(e.T, c, script)
}

func (s *site) testHalfRows(t *testing.T) {
	const (
		users = `CREATE TABLE u (id INT PRIMARY KEY, email VARCHAR(20) UNIQUE, n INT);
			INSERT INTO u VALUES (1, 'ann', 0), (2, 'bo', 0), (3, 'cy', 0);`
		mistake = "BEGIN; UPDATE u SET email = CONCAT('wrong', id) WHERE id < 3; DELETE FROM u WHERE id = 3; COMMIT"
		repairs = "UPDATE u SET email = 'ann2' WHERE id = 1; INSERT INTO u VALUES (3, 'cy2', 0);"
		takes   = "INSERT INTO u VALUES (4, 'ann', 0), (5, 'cy', 0)"
		want    = "u 1 ann2 0; u 2 bo 0; u 3 cy2 0; u 4 ann 0; u 5 cy 0"
	)
	c, both := client{via: viaStdin}, []string{undo.IncludeLater, "--skip-changed"}
	s.example(t, "a conflict before the command", users, func(e *example) {
		args := c.args(e.write(mistake), both...)
		e.write(repairs + takes)
		r, script := e.undo(e.T, args...)
		names(e.T, r, "another change of this row cannot be undone", "its unique key was used again")
		e.apply(e.T, c, script)
		e.wantRows(want)
	})
	s.example(t, "a conflict after the command", users, func(e *example) {
		args := c.args(e.write(mistake), both...)
		e.write(repairs)
		script := e.script(e.T, args...)
		e.write(takes)
		e.runAsAdvised(script)
		e.wantRows(want)
	})
	s.example(t, "a write to the column of an older change", users, func(e *example) {
		script := e.script(e.T, c.args(e.write("UPDATE u SET n = 1; UPDATE u SET email = id"), "--skip-changed")...)
		e.write("UPDATE u SET n = 2 WHERE id = 1")
		e.apply(e.T, c, script)
		e.wantRows("u 1 1 2; u 2 bo 0; u 3 cy 0")
	})
	s.example(t, "a good write between two mistakes", users, func(e *example) {
		first := e.write("UPDATE u SET n = -1")
		e.write("UPDATE u SET n = 7 WHERE id = 1")
		e.apply(e.T, c, e.script(e.T, c.args(append(first, e.write("UPDATE u SET n = -2")...), "--skip-changed")...))
		e.wantRows("u 1 ann 7; u 2 bo 0; u 3 cy 0")
	})
	s.example(t, "no key", users+"ALTER TABLE u DROP PRIMARY KEY", func(e *example) {
		args := c.args(e.write("UPDATE u SET email = id; DELETE FROM u WHERE id = 1"), "--skip-changed")
		e.write("INSERT INTO u VALUES (4, 'ann', 0)")
		e.apply(e.T, c, e.script(e.T, args...))
		e.wantRows("u 2 bo 0; u 3 cy 0; u 4 ann 0")
	})
	s.example(t, "too far apart for a batch", numbers(10_010), func(e *example) {
		mistake := e.write("UPDATE t SET v = 0")
		later := e.write("UPDATE t SET v = 7 WHERE id = 1")
		e.refused(e.T, c.args(mistake, undo.IncludeLater, "--batch=2"), "give --skip-changed instead of --batch")
		names(e.T, e.kingbus(1, append([]string{"undo", "--batch=2"}, gtids(append(mistake, later...))...)...),
			"partial: the changes of some rows are too far apart")
		e.script(e.T, c.args(mistake, both...)...)
	})
	s.example(t, "a parent that is not restored", orders+items(""), func(e *example) {
		mistake := e.write("DELETE FROM items; DELETE FROM orders")
		e.write("INSERT INTO orders VALUES (1, 'new', 0)")
		e.refused(e.T, gtids(mistake), "its parent row is not restored")
	})
}

// testSpellings: only the server decides whether two texts are the same key.
func (s *site) testSpellings(t *testing.T) {
	words := func(collation, key string) string {
		return "CREATE TABLE t (id VARCHAR(9) CHARACTER SET utf8mb4 COLLATE utf8mb4_" + collation + " PRIMARY KEY, " +
			"v INT UNIQUE); INSERT INTO t VALUES ('" + key + "', 1), ('z', 2);"
	}
	c := client{via: viaStdin}
	different := map[string][2]string{"turkish_ci": {"KIR", "kir"}, "general_ci": {"Maße", "MAẞE"}}
	for collation, keys := range different {
		s.example(t, "two rows with "+collation, words(collation, keys[0]), func(e *example) {
			rows := "SET NAMES utf8mb4; SELECT GROUP_CONCAT(v ORDER BY v) FROM " + e.schema + ".t"
			mistake := e.write("DELETE FROM t")
			e.write("INSERT INTO t VALUES ('" + keys[1] + "', 3)")
			e.apply(e.T, c, e.script(e.T, c.args(mistake, undo.IncludeLater, "--skip-changed")...))
			if got := query(e.T, e.source, rows)[0][0]; got != "1,2,3" {
				e.Errorf("the table has the values %s", got)
			}
		})
	}
	for n, changed := range []string{"かき", "がき"} {
		s.example(t, fmt.Sprint("a conflict of a similar row ", n), words("general_ci", "かき"), func(e *example) {
			e.write("INSERT INTO t VALUES ('がき', 3); ALTER TABLE t ADD n INT DEFAULT 0")
			args := c.args(e.write("UPDATE t SET n = 1"), "--skip-changed")
			e.write("UPDATE t SET n = 2 WHERE id = '" + changed + "'")
			e.apply(e.T, c, e.script(e.T, args...))
			rows := "SET NAMES utf8mb4; SELECT GROUP_CONCAT(id, n) FROM " + e.schema + ".t WHERE n > 0"
			if got := query(e.T, e.source, rows)[0][0]; got != changed+"2" {
				e.Errorf("these rows are not undone: %s", got)
			}
		})
	}
	s.example(t, "another emoji", words("unicode_520_ci", "ok😀"), func(e *example) {
		mistake := e.write("DELETE FROM t")
		e.write("INSERT INTO t VALUES ('ok😁', 3)")
		e.apply(e.T, c, e.script(e.T, c.args(mistake)...))
		if got := query(e.T, e.source, "SELECT COUNT(*) FROM "+e.schema+".t")[0][0]; got != "3" {
			e.Errorf("the table has %s rows", got)
		}
	})
	equal := map[string][2]string{"general_ci": {"René", "rene"}, "unicode_ci": {"Maße", "Masse"}}
	for collation, keys := range equal {
		s.example(t, "one row with "+collation, words(collation, keys[0]), func(e *example) {
			want, mistake := e.rows(), e.write("DELETE FROM t")
			later := e.write("INSERT INTO t VALUES ('" + keys[1] + "', 3)")
			e.refused(e.T, c.args(mistake, undo.IncludeLater), "another spelling", later[0].gtid, "name the later")
			e.apply(e.T, c, e.script(e.T, gtids(append(mistake, later...))...))
			e.wantRows(want)
		})
	}
	s.example(t, "half of a row with two spellings", words("general_ci", "René"), func(e *example) {
		both := e.write("DELETE FROM t; INSERT INTO t VALUES ('rene', 3)")
		e.write("INSERT INTO t VALUES ('x', 1)")
		e.runAsAdvised(e.script(e.T, c.args(both, "--skip-changed")...))
		e.wantRows("t rene 3; t x 1; t z 2")
	})
}
