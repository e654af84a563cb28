package undo

import (
	"bytes"
	"os"
	"testing"
)

// testGuards has later writes that comparing a row does not show.
func (s *site) testGuards(t *testing.T) {
	s.testLateChild(t)
	s.testLateDDL(t)
	s.testLateAdded(t)
	s.testKeylessAdded(t)
	s.testDerivedIndexes(t)
	s.testVirtualIndex(t)
	s.bothScripts(t, "skipped before an interruption", numbers(2), func(e *example, c client) {
		script := e.script(e.T, c.args(e.write("UPDATE t SET v = 10; UPDATE t SET v = 20"), "--batch=2")...)
		text, err := os.ReadFile(script)
		must(e.T, err)
		parts := bytes.SplitAfter(text, []byte("RELEASE SAVEPOINT"))
		must(e.T, os.WriteFile(script+".cut", bytes.Join(parts[:2], nil), 0o600))
		e.write("UPDATE t SET v = 10 WHERE id = 1")
		e.run(e.T, c, script+".cut")
		r := e.run(e.T, c, script)
		e.write("DROP TABLE kingbus_undo")
		e.wantRows("t 1 10; t 2 2")
		names(e.T, r, "2 row changes are undone, and 2 are left out")
	})
	s.example(t, "new table elsewhere", numbers(1), func(e *example) {
		script := e.script(e.T, append(gtids(e.write("DELETE FROM t")), "--new-table")...)
		text, err := os.ReadFile(script)
		must(e.T, err)
		must(e.T, os.WriteFile(script, bytes.ReplaceAll(text, []byte("@@global.server_id"), []byte("-1")), 0o600))
		e.reject(e.T, client{via: viaForce}, script)
		anyServer := client{via: viaStdin, options: []string{"--init-command=SET @kingbus_any_server=1"}}
		names(e.T, e.run(e.T, anyServer, script), "COMMITTED:")
	})
}

// testLateChild: a new child locks only the index to which it refers. So it can arrive after the script has locked
// the parent by its primary key.
func (s *site) testLateChild(t *testing.T) {
	const setup = `CREATE TABLE p (id INT PRIMARY KEY, code INT UNIQUE, v INT); INSERT INTO p VALUES (1, 1, 0);
		CREATE TABLE c (id INT PRIMARY KEY, code INT, FOREIGN KEY (code) REFERENCES p (code))`
	for flag, mistake := range map[string]string{
		"--skip-changed": "INSERT INTO p VALUES (2, 2, 0)", "--skip-changed=false": "UPDATE p SET code = 2",
	} {
		s.example(t, "late child with "+flag, setup, func(e *example) {
			script := e.script(e.T, append(gtids(e.write(mistake)), flag)...)
			want, holder := "c 1 2; "+e.rows(), session(e.T, e.source)
			query(e.T, holder, "USE "+e.schema+"; BEGIN; SELECT * FROM c")
			query(e.T, holder, "SAVEPOINT s; INSERT INTO c VALUES (7, 2); ROLLBACK TO s") // the parent stays locked
			done := e.start(client{via: viaStdin}, script)
			e.awaitLockWait()
			query(e.T, holder, "INSERT INTO c VALUES (1, 2); COMMIT")
			r := done()
			e.wantRows(want)
			names(e.T, r, "child row. Run the script again")
		})
	}
}

// testKeylessAdded: without a key, a row is known only by the columns that it had at the time of the mistake.
func (s *site) testKeylessAdded(t *testing.T) {
	s.example(t, "no key and a write to a new column", keyless, func(e *example) {
		mistake := gtids(e.write("INSERT INTO t VALUES (3), (4)"))
		e.refused(e.T, mistake, "a=3", e.write("ALTER TABLE t ADD b INT; UPDATE t SET b = 1 WHERE a = 3")[1].gtid)
		e.apply(e.T, client{via: viaStdin}, e.script(e.T, append(mistake, "--skip-changed")...))
		e.wantRows("t 1 NULL; t 1 NULL; t 2 NULL; t 3 1")
	})
	s.example(t, "no key and changed back", keyless, func(e *example) {
		mistake := gtids(e.write("UPDATE t SET a = 3 WHERE a = 2"))
		e.write("UPDATE t SET a = 4 WHERE a = 3; UPDATE t SET a = 3 WHERE a = 4")
		e.refused(e.T, mistake, "a=3  changed, and changed back")
	})
	s.bothScripts(t, "no key on both sides of an ALTER", keyless, func(e *example, c client) {
		mistake := e.write("DELETE FROM t WHERE a = 1; ALTER TABLE t ADD b INT; UPDATE t SET a = 0, b = 0")
		e.apply(e.T, c, e.script(e.T, c.args(mistake)...))
		e.wantRows("t 1 NULL; t 1 NULL; t 2 NULL")
	})
}

// testDerivedIndexes: an update by column keeps the indexes right that also depend on other columns.
func (s *site) testDerivedIndexes(t *testing.T) {
	indexes := []string{"g CHAR(20) AS (CONCAT(a, b)), KEY (g)", "FULLTEXT (a, b)", "KEY ((CRC32(CONCAT(a, b))))"}
	queries := []string{"g = 'applelater'", "MATCH (a, b) AGAINST ('+apple +later' IN BOOLEAN MODE)",
		"CRC32(CONCAT(a, b)) = CRC32('applelater')"}
	if s.maria {
		indexes[2] = "c TEXT DEFAULT 'c', UNIQUE (a, c)"
	}
	for i, index := range indexes {
		setup := "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b TEXT, " + index + "); " +
			"INSERT INTO t (id, a, b) VALUES (1, 'apple', 'berry')"
		s.example(t, index, setup, func(e *example) {
			mistake, c := e.write("UPDATE t SET a = 'wrong'"), client{via: viaStdin}
			e.write("UPDATE t SET b = 'later'")
			if c.plain = i != 1 && s.maria && !s.source.Server.AtLeast(11, 8); c.plain {
				e.refused(e.T, gtids(mistake), "whole rows", "--plain-sql")
			}
			e.apply(e.T, c, e.script(e.T, c.args(mistake)...))
			if s.maria && i == 2 {
				e.write("INSERT IGNORE INTO t (id, a, b) VALUES (2, 'apple', 'later')")
			}
			if got := query(e.T, e.source, "SELECT id FROM "+e.schema+".t WHERE "+queries[i]); len(got) != 1 {
				e.Errorf("the index finds %v in %s", got, e.rows())
			}
		})
	}
}

// testVirtualIndex: the index of a virtual column stays right, also if it is newer than the mistake.
func (s *site) testVirtualIndex(t *testing.T) {
	const index = "ALTER TABLE t ADD KEY (g); "
	const mistakes = "UPDATE t SET v = 0 WHERE id = 1; DELETE FROM t WHERE id = 2; " +
		"INSERT INTO t (id, v) VALUES (3, 3); "
	for name, sql := range map[string]string{"old index": index + mistakes, "new index": mistakes + index} {
		s.example(t, name, numbers(2)+"; ALTER TABLE t ADD g INT AS (v + 10)", func(e *example) {
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, gtids(e.write(sql+"DO 0"))...))
			got := query(e.T, e.source, "SELECT GROUP_CONCAT(g) FROM "+e.schema+".t FORCE INDEX (g) WHERE g > 0")[0][0]
			if got != "11,12" {
				e.Errorf("the index has %s", got)
			}
		})
	}
}
