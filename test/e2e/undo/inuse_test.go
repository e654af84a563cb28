package undo

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/base/input"
)

// numbers returns a table t with the rows (1, 1) to (n, n).
func numbers(n int) string {
	values := make([]string, n)
	for i := range values {
		values[i] = fmt.Sprintf("(%d, %[1]d)", i+1)
	}
	return "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES " + strings.Join(values, ", ")
}

func (s *site) testInUse(t *testing.T) {
	s.testByColumn(t)
	s.testSkipAtRun(t)
	s.testBatches(t)
	s.testBackupCopy(t)
	s.example(t, "changed and back", numbers(4), func(e *example) {
		want, mistake := e.rows(), gtids(e.write("DELETE FROM t WHERE id = 1; UPDATE t SET v = 0"))
		later := gtids(e.write(`INSERT INTO t VALUES (1, 1); UPDATE t SET v = 2 WHERE id = 2;
			DELETE FROM t WHERE id = 1; UPDATE t SET v = 0`))
		e.refused(e.T, mistake, "id=1  changed, and changed back  "+later[0],
			"id=2  changed, and changed back  "+later[1],
			"only in part", "\n  kingbus undo --out ", mistake[1]+" --include-later\n", "--skip-changed")
		e.apply(e.T, client{via: viaStdin}, e.script(e.T, append(mistake, later...)...))
		e.wantRows(want)
	})
	s.example(t, "later cascade", orders+items("ON DELETE CASCADE")+"ALTER TABLE items ADD v INT", func(e *example) {
		mistake := gtids(e.write("UPDATE items SET v = 0"))
		e.write("UPDATE items SET order_id = 2 WHERE id = 12")
		e.refused(e.T, mistake, "id=11", e.write(deleteOrder)[0].gtid)
		e.apply(e.T, client{via: viaStdin}, e.script(e.T, append(mistake, "--skip-changed")...))
		e.wantRows("items 12 2 NULL; items 21 2 NULL; orders 2 two 20; orders 3 three 30")
	})
	for _, flag := range []string{"--plain-sql=false", "--plain-sql", "--skip-changed"} {
		s.example(t, "inserts go on with "+flag, numbers(3), func(e *example) {
			mistake := e.write("UPDATE t SET v = 0 WHERE id = 1; DELETE FROM t WHERE id > 1")
			script := e.script(e.T, append(gtids(mistake), flag)...)
			e.write("ALTER TABLE t FORCE") // removes the deleted rows, as the purge does
			holder := session(e.T, e.source)
			query(e.T, holder, "USE "+e.schema+"; BEGIN; SELECT * FROM t WHERE id = 1 FOR UPDATE")
			done := e.start(client{via: viaStdin}, script)
			e.awaitLockWait()
			query(e.T, holder, "INSERT INTO t VALUES (4, 4); COMMIT") // a locked gap would cause a deadlock
			names(e.T, done(), "COMMITTED:")
			e.wantRows("t 1 1; t 2 2; t 3 3; t 4 4")
		})
	}
}

// testByColumn: writes to other columns stay with their time, before and after the command.
func (s *site) testByColumn(t *testing.T) {
	const setup = `CREATE TABLE u (id INT PRIMARY KEY, email TEXT, logins INT, seen DATETIME ON UPDATE NOW());
		INSERT INTO u VALUES (1, 'a', 0, NULL), (2, 'b', 0, NULL), (3, 'c', 0, NULL)`
	const login = "UPDATE u SET logins = 1, seen = '2030-01-01' WHERE id = "
	s.bothScripts(t, "by column", setup, func(e *example, c client) {
		if !c.plain {
			e.write("CREATE TRIGGER spoils BEFORE UPDATE ON u FOR EACH ROW " +
				"SET NEW.logins = IF(NEW.email IN (OLD.email, 'oops'), NEW.logins, -1)")
		}
		mistake := e.write("UPDATE u SET email = 'oops'")
		e.write(login + "1")
		r, script := e.undo(e.T, c.args(mistake)...)
		names(e.T, r, "changed columns: email (3), seen (3)", "other columns: 1.", "id=2  email: 'oops' -> 'b'")
		e.write(login + "2")
		undone := e.record(e.T, func() { e.apply(e.T, c, script) })
		e.wantRows("u 1 a 1 2030-01-01 00:00:00; u 2 b 1 2030-01-01 00:00:00; u 3 c 0 NULL")
		e.script(e.T, gtids(undone)...) // it would refuse row images that are not full
	})
}

// testSkipAtRun has conflicts that arise after the command.
func (s *site) testSkipAtRun(t *testing.T) {
	setup := orders + items("") + "ALTER TABLE orders ADD UNIQUE (note); INSERT INTO orders VALUES (5, 'five', 50)"
	s.bothScripts(t, "each reason", setup, func(e *example, c client) {
		mistake := e.write(`DELETE FROM items WHERE id > 11; INSERT INTO orders VALUES (4, 'four', 0);
			UPDATE orders SET note = 'it''s' WHERE id = 1; DELETE FROM orders WHERE id IN (3, 5);
			INSERT INTO orders VALUES (3, 'new', 0)`)
		script := e.script(e.T, c.args(mistake, "--skip-changed")...)
		e.write(`DELETE FROM orders WHERE id IN (2, 3); INSERT INTO items VALUES (41, 4);
			INSERT INTO orders VALUES (6, 'ONE', 0)`)
		names(e.T, e.run(e.T, c, script), "id=21, order_id=2\t\t"+mistake[0].gtid+"\tits parent row is missing",
			mistake[1].gtid+"\tit has a child row",
			"orders\tid=1\tnote='one'\tnote='it''s'\t"+mistake[2].gtid+"\tits unique key was used again",
			"2 row changes are undone, and 5 are left out", "only in part: 2")
		e.reject(e.T, c, script)
		e.wantRows("items 11 1; items 12 1; items 41 4; " +
			"orders 1 it's 10; orders 4 four 0; orders 5 five 50; orders 6 ONE 0")
	})
	s.example(t, "all skipped rows", numbers(300), func(e *example) {
		mistake := gtids(e.write("UPDATE t SET v = 0"))
		e.write("UPDATE t SET v = -1 WHERE id <= 130")
		script := e.script(e.T, append(mistake, "--skip-changed")...)
		e.write("UPDATE t SET v = -1 WHERE id <= 150")
		r := e.run(e.T, client{via: viaStdin}, script)
		names(e.T, r, "150 row changes are undone, and 150 are left out", "only in part: 1\n")
		for id := 1; id <= 150; id++ {
			names(e.T, r, fmt.Sprintf("\tid=%d\tv=%[1]d\tv=0\t", id))
		}
	})
}

// testBatches: each batch runs once, also if the application has deleted its rows again.
func (s *site) testBatches(t *testing.T) {
	s.bothScripts(t, "batches", numbers(6), func(e *example, c client) {
		script := e.script(e.T, c.args(e.write("UPDATE t SET v = 0 WHERE id < 3; DELETE FROM t"), "--batch=2")...)
		text, err := os.ReadFile(script)
		must(e.T, err)
		parts := bytes.SplitAfter(text, []byte("RELEASE SAVEPOINT"))
		must(e.T, os.WriteFile(script+".cut", bytes.Join(parts[:2], nil), 0o600))
		e.write("INSERT INTO t VALUES (5, -5)")
		e.run(e.T, c, script+".cut")
		for _, id := range []string{"6", "4"} {
			if len(e.write("DELETE FROM t WHERE id = "+id)) != 1 {
				e.Fatalf("the row %s is not back: %s", id, e.rows())
			}
			names(e.T, e.run(e.T, c, script), "COMMITTED: 7 row changes are undone, and 1 are left out", "in part: 1\n")
		}
		e.write("DROP TABLE kingbus_undo")
		e.wantRows("t 1 1; t 2 2; t 3 3; t 5 -5")
	})
	s.example(t, "batches without a key", keyless, func(e *example) {
		e.refused(e.T, append(gtids(e.write("DELETE FROM t")), "--batch=2"), "no key", "--skip-changed")
	})
}

// testBackupCopy runs the command that copies tables from a restored backup. The source stands in for the backup.
func (s *site) testBackupCopy(t *testing.T) {
	mistakes := []string{"TRUNCATE items", "ALTER TABLE orders DROP note"}
	if !s.logsCascades() {
		mistakes = append(mistakes, deleteOrder)
	}
	for _, mistake := range mistakes {
		s.example(t, "backup after "+mistake, orders+items("ON DELETE CASCADE"), func(e *example) {
			r, _ := e.undo(e.T, gtids(e.write(mistake))...)
			command := regexp.MustCompile("`([^`]*--host=SOURCE[^`]*)`").FindStringSubmatch(r.output)
			if command == nil {
				e.Fatalf("kingbus undo ended with %v", r)
			}
			e.write("INSERT INTO items VALUES (31, 3)")
			shell := exec.CommandContext(e.Context(), "bash", "-o", "pipefail")
			text := regexp.MustCompile(`--host=\w+`).ReplaceAllString(command[1], "-uroot --socket="+e.source.Socket)
			for name, tool := range map[string]string{
				"mysql": "mysql", "mariadb": "mysql", "mysqldump": "mysqldump", "mariadb-dump": "mysqldump",
			} {
				cmd := e.source.Tool(e.Context(), tool)
				for i := range cmd.Args {
					cmd.Args[i] = input.Shell(cmd.Args[i])
				}
				text = name + "() { " + strings.Join(cmd.Args, " ") + ` "$@"; }; ` + text
			}
			shell.Stdin = strings.NewReader(text)
			if r := finish(e.T, shell); r.code != 0 {
				e.Fatalf("%s ended with %v", text, r)
			}
			all := e.rows()
			e.schema += "_before"
			if got := e.rows(); got == "" || !strings.Contains(all, got) || mistake == deleteOrder && got != all {
				e.Errorf("the copy of %s has %s", all, got)
			}
		})
	}
}

// testWholeRows: a later write to another column is a conflict, before and after the command.
func (s *site) testWholeRows(t *testing.T) {
	s.bothScripts(t, "other column", orders, func(e *example, c client) {
		args := c.args(e.write("UPDATE orders SET note = 'approved'"), "--whole-rows")
		script := e.script(e.T, args...)
		later := e.write("UPDATE orders SET amount = 100 WHERE id = 2")
		e.reject(e.T, c, script)
		e.refused(e.T, args, "id=2", later[0].gtid)
		script = e.script(e.T, append(args, "--skip-changed")...)
		e.write("UPDATE orders SET amount = 100 WHERE id = 3")
		e.apply(e.T, c, script)
		e.wantRows("orders 1 one 10; orders 2 approved 100; orders 3 approved 100")
	})
}
