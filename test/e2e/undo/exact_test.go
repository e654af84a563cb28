package undo

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"
)

// undoable is a mistake that the random cases do not make.
type undoable struct {
	name                  string
	setup, mistake, later string // later changes no row
}

func (s *site) undoables() []undoable {
	list := []undoable{
		{name: "tree", setup: `CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id));
			INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, 4)`,
			mistake: "DELETE FROM tree WHERE id < 4 ORDER BY id DESC; INSERT INTO tree VALUES (5, 4), (6, 5), (7, 7)"},
		{name: "parent deleted without checks", setup: orders + items(""),
			mistake: "SET foreign_key_checks = 0; DELETE FROM orders"},
		{
			name:    "numbers that compare as equal",
			mistake: "DELETE FROM t WHERE CONCAT(d) = '0'; INSERT INTO t VALUES (-0e0)",
			setup:   "CREATE TABLE t (d DOUBLE); INSERT INTO t VALUES (0e0), (0e0), (NULL)",
		},
		{name: "large values", setup: `CREATE TABLE t (id INT PRIMARY KEY, b LONGBLOB);
			INSERT INTO t VALUES (1, REPEAT('a', 1500000)), (2, 'b')`,
			mistake: "UPDATE t SET b = REPEAT('c', 1000000)"},
		{name: "files with and without checksums", setup: orders, mistake: deleteOrder + `;
			SET GLOBAL binlog_checksum = NONE; UPDATE orders SET amount = 0;
			SET GLOBAL binlog_checksum = CRC32; DELETE FROM orders`},
		{name: "DDL of another table", setup: orders + "CREATE TABLE orders2 (orders INT)", mistake: deleteOrder,
			later: "ALTER TABLE orders2 MODIFY orders BIGINT; TRUNCATE orders2; FLUSH TABLES"},
	}
	if s.maria {
		return append(list, undoable{name: "image without duplicates", setup: orders, mistake: `
			SET binlog_row_image = FULL_NODUP; UPDATE orders SET amount = NULL; UPDATE orders SET id = id + 10`})
	}
	list = append(list, undoable{
		name:    "invisible primary key",
		mistake: "DELETE FROM t LIMIT 1; UPDATE t SET a = 3",
		setup:   "SET sql_generate_invisible_primary_key = ON; " + keyless,
	})
	if s.logsCascades() {
		list = append(list, undoable{name: "REPLACE of a parent", setup: orders + items("ON DELETE CASCADE"),
			mistake: "REPLACE INTO orders VALUES (1, 'new', 0)"})
	}
	return list
}

func (s *site) testExact(t *testing.T) {
	for _, u := range s.undoables() {
		s.bothScripts(t, u.name, u.setup, func(e *example, c client) {
			want := e.rows()
			mistake := e.write(u.mistake)
			if u.later != "" {
				e.write(u.later)
			}
			e.apply(e.T, c, e.script(e.T, c.args(mistake)...))
			e.wantRows(want)
		})
	}
	s.bothScripts(t, "undo of an undo", orders, func(e *example, c client) {
		script := e.script(e.T, c.args(e.write("BEGIN; "+deleteOrder+"; UPDATE orders SET id = id + 10; COMMIT"))...)
		want := e.rows()
		undone := e.record(e.T, func() { e.apply(e.T, c, script) })
		e.apply(e.T, c, e.script(e.T, c.args(undone)...))
		e.wantRows(want)
	})
}

// testSelection: the script undoes what was selected, once, and nothing else.
func (s *site) testSelection(t *testing.T) {
	const two = `CREATE TABLE a (id INT PRIMARY KEY, v INT); CREATE TABLE b LIKE a;
		INSERT INTO a VALUES (1, 0), (2, 0); INSERT INTO b VALUES (1, 0), (2, 0)`
	// Only the last event of a statement has the flag that ends it, and that event belongs to one of the tables.
	const both = `BEGIN; UPDATE a JOIN b USING (id) SET a.v = 1, b.v = 1; INSERT INTO a VALUES (3, 1);
		INSERT INTO b VALUES (3, 1); DELETE a, b FROM a JOIN b USING (id) WHERE id = 1; COMMIT`
	for _, c := range [][2]string{{"a", "a 1 0; a 2 0; b 2 1; b 3 1"}, {"b", "a 2 1; a 3 1; b 1 0; b 2 0"}} {
		s.bothScripts(t, "only the table "+c[0], two, func(e *example, how client) {
			args := how.args(e.write(both), "--table", e.schema+"."+c[0], "--despite=split")
			e.apply(e.T, how, e.script(e.T, args...))
			e.wantRows(c[1])
		})
	}
	undoes := func(name string, mistake func(e *example) (args []string), want string) {
		s.example(t, name, orders, func(e *example) {
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, mistake(e)...))
			e.wantRows(want)
		})
	}
	const all = "orders 1 one 10; orders 2 two 20; orders 3 three 30"
	undoes("one transaction named twice", func(e *example) []string {
		tx := e.write("DELETE FROM orders")[0]
		return []string{tx.gtid, tx.position, tx.gtid}
	}, all)
	for i, phase := range []string{"PREPARE", "COMMIT"} {
		undoes("XA by its "+phase, func(e *example) []string {
			return []string{e.write(xa(e.schema, deleteOrder, "COMMIT"))[i].gtid}
		}, all)
	}
	undoes("--min-rows", func(e *example) []string {
		e.write(deleteOrder + "; DELETE FROM orders")
		return []string{"--table", e.schema + ".orders", "--since", "1h", "--kind", "delete", "--min-rows", "2"}
	}, "orders 2 two 20; orders 3 three 30")
	undoes("--since and --until", func(e *example) []string {
		since := nextSecond()
		e.write(deleteOrder)
		until := nextSecond()
		e.write("DELETE FROM orders WHERE id = 2")
		return []string{"--since", since, "--until", until}
	}, "orders 1 one 10; orders 3 three 30")
	s.example(t, "what the command prints", orders, func(e *example) {
		mistake := gtids(e.write("DELETE FROM orders"))
		r, _ := e.undo(e.T, mistake...)
		names(e.T, r, e.schema, "orders", "undo.sql")
		cmd, script := e.undoCommand(e.Context(), e.T, append(mistake, "--json")...)
		out, err := cmd.Output()
		must(e.T, err)
		if !json.Valid(out) || !strings.Contains(string(out), "orders") {
			e.Errorf("--json prints %s", out)
		}
		info, err := os.Stat(script)
		must(e.T, err)
		if info.Mode().Perm()&0o007 != 0 {
			e.Errorf("the script has the values of rows, and the mode %v", info.Mode())
		}
	})
}

// nextSecond waits for the next whole second, which is the precision of MariaDB's times, and returns it.
func nextSecond() string {
	next := time.Now().Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(next))
	return next.Format(time.RFC3339)
}
