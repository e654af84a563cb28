package undo

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// mixed is a mistake in the table orders with each kind of change.
const mixed = `BEGIN; DELETE FROM orders WHERE id = 3; UPDATE orders SET amount = 0;
	INSERT INTO orders VALUES (4, 'four', 0); COMMIT`

func (s *site) testLaterChanges(t *testing.T) {
	s.testSkipChanged(t)
	s.testTwice(t)
	s.testConcurrentWrites(t)
	// The command cannot know which rows these writes have changed.
	for _, c := range [][2]string{
		{"without the binlog", "SET sql_log_bin = 0; "}, {"as a statement", statementFormat},
	} {
		s.example(t, c[0], orders, func(e *example) {
			mistake := gtids(e.write(mixed))
			e.write(c[1] + "UPDATE orders SET amount = 9 WHERE id = 1")
			want := e.rows()
			if r, script := e.undo(e.T, mistake...); r.code == 0 {
				e.reject(e.T, client{via: viaForce}, script)
			}
			e.wantRows(want)
		})
	}
	for _, later := range [][2]string{
		{"columns swapped after the command", "ALTER TABLE orders MODIFY amount INT AFTER tax"},
		{"MyISAM after the command", "ALTER TABLE orders ENGINE = MyISAM; UPDATE orders SET note = '' WHERE id = 1"},
	} {
		s.bothScripts(t, later[0], orders+"ALTER TABLE orders ADD tax INT DEFAULT 7", func(e *example, c client) {
			want := "orders 1 one 7 10; orders 2 two 7 20; orders 3 three 7 30" // if the script follows the columns
			script := e.script(e.T, c.args(e.write("DELETE FROM orders WHERE id = 3; UPDATE orders SET amount = 7"))...)
			e.write(later[1])
			unchanged := e.rows()
			if r := e.run(e.T, c, script); r.code != 0 {
				want = unchanged
			}
			e.wantRows(want)
		})
	}
}

// testSkipChanged: the command names each changed row with its transaction, and can leave these rows out.
func (s *site) testSkipChanged(t *testing.T) {
	const setup = `CREATE TABLE t (id INT PRIMARY KEY, v INT);
		INSERT INTO t VALUES (70001, 1), (70002, 2), (70003, 3), (70004, 4)`
	s.bothScripts(t, "--skip-changed", setup, func(e *example, c client) {
		mistake := e.write(`DELETE FROM t WHERE id > 70002; UPDATE t SET v = 0; UPDATE t SET v = -1;
			INSERT INTO t VALUES (70005, 0), (70006, 0)`)
		later := e.write(`UPDATE t SET v = 9 WHERE id = 70001; INSERT INTO t VALUES (70003, 9);
			UPDATE t SET v = 9 WHERE id = 70005`)
		e.write("INSERT INTO t VALUES (70007, 7)")
		changed := append(gtids(later), "70001", "70003", "70005")
		e.refused(e.T, c.args(mistake), append(changed, "--skip-changed")...)
		r, script := e.undo(e.T, c.args(mistake, "--skip-changed")...)
		names(e.T, r, changed...)
		e.apply(e.T, c, script)
		e.wantRows("t 70001 9; t 70002 2; t 70003 9; t 70004 4; t 70005 9; t 70007 7")
	})
	s.bothScripts(
		t,
		"--skip-changed with a later child",
		orders+items("ON DELETE CASCADE"),
		func(e *example, c client) {
			mistake := e.write("INSERT INTO orders VALUES (4, 'four', 0), (5, 'five', 0)")
			later := e.write("INSERT INTO items VALUES (41, 4)")
			e.refused(e.T, c.args(mistake), later[0].gtid, "id=4")
			e.apply(e.T, c, e.script(e.T, c.args(mistake, "--skip-changed")...))
			e.wantRows("items 11 1; items 12 1; items 21 2; items 41 4; " +
				"orders 1 one 10; orders 2 two 20; orders 3 three 30; orders 4 four 0")
		},
	)
	s.bothScripts(t, "--skip-changed with a key used twice", orders, func(e *example, c client) {
		mistake := e.write("DELETE FROM orders WHERE id > 1; INSERT INTO orders VALUES (3, 'new', 0)")
		e.write("DELETE FROM orders WHERE id = 3")
		e.apply(e.T, c, e.script(e.T, c.args(mistake, "--skip-changed")...))
		e.wantRows("orders 1 one 10; orders 2 two 20")
	})
	s.bothScripts(t, "--skip-changed with a new key", orders, func(e *example, c client) {
		mistake := e.write("UPDATE orders SET id = id + 10; UPDATE orders SET id = id + 10")
		e.write("UPDATE orders SET amount = 9 WHERE id = 22")
		e.apply(e.T, c, e.script(e.T, c.args(mistake, "--skip-changed")...))
		e.wantRows("orders 1 one 10; orders 22 two 9; orders 3 three 30")
	})
}

// testTwice: a second run of a script changes nothing, and the command writes no second script. In a table
// without a key, the rows cannot tell that, because equal ones may have been there before.
func (s *site) testTwice(t *testing.T) {
	s.bothScripts(t, "twice", orders, func(e *example, c client) {
		want := e.rows()
		args := c.args(e.write(mixed))
		script := e.script(e.T, args...)
		undone := e.record(e.T, func() { e.apply(e.T, c, script) })
		e.reject(e.T, c, script)
		e.refused(e.T, args, undone[0].gtid)
		e.wantRows(want)
	})
	for _, mistake := range []string{"DELETE FROM t LIMIT 1", "INSERT INTO t VALUES (2)", "UPDATE t SET a = 1"} {
		s.bothScripts(t, "twice without a key: "+mistake, keyless, func(e *example, c client) {
			want, args := e.rows(), c.args(e.write(mistake))
			script, other := e.script(e.T, args...), e.script(e.T, args...)
			e.apply(e.T, c, script)
			c.via = viaForce
			for _, again := range []string{script, other} {
				names(e.T, e.run(e.T, c, again), "NOTHING IS CHANGED: a script for these changes has run before")
			}
			e.wantRows(want)
		})
	}
	s.example(t, "two parts without a key", "CREATE TABLE t (a INT); INSERT INTO t VALUES (1), (2)", func(e *example) {
		want, mistake := e.rows(), gtids(e.write("DELETE FROM t"))
		for _, part := range []string{"--where=a=1", "--where=a=2"} {
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, append(mistake, part, "--despite=split")...))
		}
		e.wantRows(want)
	})
	s.example(t, "deleted on purpose without a key", keyless, func(e *example) {
		mistake := gtids(e.write("DELETE FROM t WHERE a = 2"))
		e.write("INSERT INTO t VALUES (2); DELETE FROM t WHERE a = 2")
		e.refused(e.T, mistake, "a=2  changed, and changed back")
	})
}

// testConcurrentWrites: the script waits for the lock of an open transaction. Its checks must see what that
// transaction commits. If its statement or its connection is killed there, it must change nothing.
func (s *site) testConcurrentWrites(t *testing.T) {
	const lock = "SELECT * FROM orders WHERE id = 2 FOR UPDATE"
	for _, other := range []struct{ name, sql, kill string }{
		{"concurrent UPDATE", "UPDATE orders SET amount = 9 WHERE id = 2", ""},
		{"concurrent child", "INSERT INTO items VALUES (41, 4)", ""},
		{"statement killed", lock, "KILL QUERY "},
		{"connection killed", lock, "KILL CONNECTION "},
	} {
		setup := orders + items("ON DELETE CASCADE")
		s.bothScripts(t, other.name, setup, func(e *example, c client) {
			mistake := e.write("BEGIN; UPDATE orders SET amount = 0; INSERT INTO orders VALUES (4, 'four', 0); COMMIT")
			script := e.script(e.T, c.args(mistake)...)
			holder := session(e.T, e.source)
			query(e.T, holder, "USE "+e.schema+"; BEGIN; "+other.sql)
			c.via, c.options = viaForce, []string{"--reconnect"}
			done := e.start(c, script)
			id := e.awaitLockWait()
			if other.kill != "" {
				e.write(other.kill + id)
			}
			want := e.rowsIn(holder)
			query(e.T, holder, "COMMIT")
			names(e.T, done(), "ERROR")
			e.wantRows(want)
		})
	}
}

// start gives a script to the client, and returns a function that waits for its end.
func (e *example) start(c client, script string) func() result {
	text, err := os.ReadFile(script)
	must(e.T, err)
	ctx, cancel := context.WithTimeout(e.Context(), wait.Limit())
	var out bytes.Buffer
	cmd := e.clientCommand(ctx, c)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(text), &out, &out
	e.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it fails if the test has waited already
	})
	must(e.T, cmd.Start())
	return func() result {
		_ = cmd.Wait() // the result has the exit code
		return result{cmd.ProcessState.ExitCode(), out.String()}
	}
}

// awaitLockWait returns the id of the connection that waits for a row.
func (e *example) awaitLockWait() (id string) {
	e.Helper()
	wait.For(e.T, "the script to wait for a lock", func() error {
		rig.Pause(e.Context(), 120*time.Millisecond) // InnoDB refreshes the table only after 100 ms without a read
		rows := query(e.T, e.source,
			"SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'")
		if len(rows) > 0 {
			id = rows[0][0]
		}
		return wait.That(id != "", "no transaction waits")
	})
	return id
}
