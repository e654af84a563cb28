package undo

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
)

// sendAll changes a script so that the client passes over no packet, as if it ignored the server's sql_mode.
func (e *example) sendAll(script string) {
	text, err := os.ReadFile(script)
	must(e.T, err)
	must(e.T, os.WriteFile(script, bytes.ReplaceAll(text, []byte(`DO '\' #'//`), []byte("DO 0//")), 0o600))
}

// testRoundTrips: only the rows beside a changed one have packets of their own. A client that sends all packets
// gets the same result.
func (s *site) testRoundTrips(t *testing.T) {
	const n = 700
	for _, option := range []string{"--comments", "--skip-comments", "--binary-mode", ""} {
		for _, mistake := range []string{"UPDATE t SET v = 0", "DELETE FROM t"} {
			s.example(t, mistake+" "+option, numbers(n), func(e *example) {
				want := strings.Replace(e.rows(), "t 300 300", "t 300 -1", 1)
				script := e.script(e.T, append(gtids(e.write(mistake)), "--skip-changed")...)
				e.write("REPLACE INTO t VALUES (300, -1)")
				if option == "" {
					e.sendAll(script)
				}
				r := e.run(e.T, client{via: viaStdin, options: strings.Fields("--verbose " + option)}, script)
				names(e.T, r, "\nCOMMITTED: 699 row changes are undone, and 1 are left out", "part: 1\n", "\tid=300\t")
				e.wantRows(want)
				if packets := strings.Count(r.output, "--------------\n") / 2; (packets > n/4) != (option == "") {
					e.Errorf("the client has sent %d packets", packets)
				}
			})
		}
	}
}

// testShortcuts: one statement inserts hundreds of rows, unless one of them must be skipped for any reason.
func (s *site) testShortcuts(t *testing.T) {
	setup := numbers(252) + `; ALTER TABLE t ADD UNIQUE (v);
		CREATE TABLE c (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES t (id)); INSERT INTO c SELECT * FROM t`
	const both = "DELETE FROM c; DELETE FROM t"
	for _, c := range []struct {
		name, mistake, later, flag string
		undone, skipped, split     int
	}{
		{"second key", both, "INSERT INTO t VALUES (0, 100)", "--skip-changed", 502, 2, 2},
		{"new parent", both, "INSERT INTO t VALUES (100, 0)", "--batch=126", 502, 2, 2},
		{"no parent", "DELETE FROM c", "DELETE FROM t WHERE id = 100", "--skip-changed", 251, 1, 1},
		{"a batch is skipped", "DELETE FROM c", "DELETE FROM t WHERE id > 126", "--batch=126", 126, 126, 1},
		{"a transaction is skipped", "DELETE FROM c WHERE id <= 126; DELETE FROM c",
			"DELETE FROM t WHERE id > 126", "--batch=126", 126, 126, 0},
	} {
		s.example(t, c.name, setup, func(e *example) {
			script := e.script(e.T, append(gtids(e.write(c.mistake)), c.flag)...)
			e.write(c.later)
			want := fmt.Sprintf(
				"%d row changes are undone, and %d are left out because of later changes or foreign keys",
				c.undone,
				c.skipped,
			)
			if c.split > 0 {
				want += fmt.Sprint(". Transactions that are undone only in part: ", c.split)
			}
			before := strings.Count(e.rows(), ";")
			r := e.run(e.T, client{via: viaStdin}, script)
			names(e.T, r, want+"\n")
			if c.flag != "--skip-changed" {
				names(e.T, e.run(e.T, client{via: viaStdin}, script), want+"\n")
				e.write("DROP TABLE kingbus_undo")
			}
			added := strings.Count(e.rows(), ";") - before
			if added != c.undone || strings.Count(r.output, "\nskipped\t") != c.skipped {
				e.Errorf("the script has added %d rows, with %v", added, r)
			}
		})
	}
	// The first group of the round takes the shortcut, and the second one loses a parent.
	const grandchildren = `CREATE TABLE g (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES items (id));
		INSERT INTO g SELECT id FROM items`
	s.example(t, "a new parent in the middle", orders+items("")+grandchildren, func(e *example) {
		mistake := gtids(e.write("DELETE FROM g; DELETE FROM items; DELETE FROM orders"))
		script := e.script(e.T, append(mistake, "--skip-changed")...)
		e.write("INSERT INTO items VALUES (12, NULL)")
		e.apply(e.T, client{via: viaStdin}, script)
		e.wantRows("g 11; g 21; items 11 1; items 12 NULL; items 21 2; " +
			"orders 1 one 10; orders 2 two 20; orders 3 three 30")
	})
	// The binlog need not show how two deleted rows have got equal keys.
	for _, c := range []struct{ column, first, second string }{
		{"CHAR(9) COLLATE utf8mb4_general_ci", "'rene'", "'rené'"},
		{"DOUBLE", "0", "-0e0"},
	} {
		unique := "; ALTER TABLE t ADD u " + c.column + " UNIQUE; UPDATE t SET u = " + c.first + " WHERE id = 1"
		s.example(t, "a key in two spellings", numbers(130)+unique, func(e *example) {
			logged := e.write("DELETE FROM t; SET binlog_format = STATEMENT; " +
				"INSERT INTO t VALUES (0, 0, " + c.second + "); SET binlog_format = ROW; DELETE FROM t")
			script := e.script(e.T, logged[0].gtid, logged[2].gtid, "--skip-changed")
			names(e.T, e.run(e.T, client{via: viaStdin}, script), "COMMITTED: 130 row changes", "\tid=1\t")
		})
	}
	// A client that keeps comments sends all that it passes over as one packet, with the probes of long keys.
	long := numbers(600) + `; CREATE TABLE p (k VARCHAR(200) PRIMARY KEY); INSERT INTO p VALUES (REPEAT('a', 200));
		ALTER TABLE t ADD é VARCHAR(200), ADD FOREIGN KEY (é) REFERENCES p (k); UPDATE t SET é = REPEAT('a', 200)`
	s.example(t, "a small max_allowed_packet", long, func(e *example) {
		script := e.script(e.T, e.write("DELETE FROM t")[0].gtid, "--skip-changed")
		usual := query(e.T, e.source, "SELECT @@global.max_allowed_packet")[0][0]
		defer e.write("SET GLOBAL max_allowed_packet = " + usual)
		e.write("SET GLOBAL max_allowed_packet = 1048576")
		e.apply(e.T, client{via: viaStdin, options: []string{"--comments"}}, script)
	})
	s.testShortcutObstacles(t)
}

// testShortcutObstacles: a shortcut waits only for the locks of its own rows, and its error stops the script.
func (s *site) testShortcutObstacles(t *testing.T) {
	const purge = "ALTER TABLE t FORCE" // a purge during the script could turn its locks into gap locks
	s.example(t, "an open insert", numbers(130), func(e *example) {
		script := e.script(e.T, e.write("DELETE FROM t")[0].gtid, "--skip-changed")
		e.write(purge)
		holder := session(e.T, e.source)
		query(e.T, holder, "USE "+e.schema+"; BEGIN; INSERT INTO t VALUES (70, 0)")
		done := e.start(client{via: viaStdin}, script)
		e.awaitLockWait()
		query(e.T, holder, "INSERT INTO t VALUES (0, 0), (131, 0); COMMIT") // no gap is locked
		names(e.T, done(), "COMMITTED: 129 row changes")
	})
	s.example(t, "a locked neighbour", numbers(131), func(e *example) {
		script := e.script(e.T, e.write("DELETE FROM t WHERE id <= 130")[0].gtid, "--skip-changed")
		e.write(purge)
		query(e.T, session(e.T, e.source), "USE "+e.schema+"; BEGIN; UPDATE t SET v = 0 WHERE id = 131")
		e.apply(e.T, client{via: viaStdin}, script)
	})
	// No probe finds a duplicate in a prefix, so the BINLOG statement fails.
	prefix := numbers(130) + "; ALTER TABLE t ADD p BINARY(9), ADD UNIQUE (p(1)); UPDATE t SET p = 'a' WHERE id = 70"
	s.example(t, "an error", prefix, func(e *example) {
		script := e.script(e.T, e.write("DELETE FROM t")[0].gtid, "--skip-changed")
		for _, row := range []string{"(0, 0, 'ab')", "(71, 0, NULL)"} {
			e.write("INSERT INTO t VALUES " + row)
			e.reject(e.T, client{via: viaForce}, script)
		}
	})
}
