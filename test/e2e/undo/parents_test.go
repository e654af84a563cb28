package undo

import (
	"bytes"
	"os"
	"testing"
)

// testParents: old children do not come back under a new row that has taken the key of their parent.
func (s *site) testParents(t *testing.T) {
	const (
		deletes = "DELETE FROM items; DELETE FROM orders WHERE id < 3"
		reuse   = "INSERT INTO orders VALUES (1, 'new', 0)"
		want    = "items 21 2; orders 1 new 0; orders 2 two 20; orders 3 three 30"
	)
	mistakes := map[string]string{
		"children first": deletes,
		"parents first":  "SET foreign_key_checks = 0; DELETE FROM orders WHERE id < 3; DELETE FROM items",
	}
	setup, c := orders+items(""), client{via: viaStdin}
	if s.logsCascades() {
		setup = orders + items("ON DELETE CASCADE")
		mistakes["cascade"] = "DELETE FROM orders WHERE id < 3"
	}
	for _, when := range []string{"before", "after"} {
		run := func(e *example, sql, later string) result {
			args := c.args(e.write(sql), "--skip-changed")
			script := e.script(e.T, args...)
			e.write(later)
			if when == "before" {
				script = e.script(e.T, args...)
			}
			return e.run(e.T, c, script)
		}
		for name, sql := range mistakes {
			s.example(t, name+" and a new parent "+when+" the command", setup, func(e *example) {
				names(e.T, run(e, sql, reuse), "items\tid=11", "items\tid=12", "its parent row", "3 are left out")
				e.wantRows(want)
			})
		}
		s.example(t, "the old parent is back "+when+" the command", setup, func(e *example) {
			all := e.rows()
			run(e, deletes, "INSERT INTO orders VALUES (1, 'one', 10)")
			e.wantRows(all)
		})
	}
	s.bothScripts(t, "interrupted", setup, func(e *example, c client) {
		script := e.script(e.T, c.args(e.write(deletes), "--batch=2")...)
		text, err := os.ReadFile(script)
		must(e.T, err)
		parts := bytes.SplitAfter(text, []byte("RELEASE SAVEPOINT"))
		must(e.T, os.WriteFile(script+".cut", bytes.Join(parts[:2], nil), 0o600))
		e.write(reuse)
		e.run(e.T, c, script+".cut")
		names(e.T, e.run(e.T, c, script), "3 are left out")
		e.write("DROP TABLE kingbus_undo")
		e.wantRows(want)
	})
	if s.logsCascades() {
		s.testCycle(t)
	}
	s.example(t, "children without a key", setup+"ALTER TABLE items DROP PRIMARY KEY", func(e *example) {
		args := c.args(e.write(deletes), "--skip-changed")
		script := e.script(e.T, args...)
		e.write(reuse)
		e.reject(e.T, c, script)
		e.apply(e.T, c, e.script(e.T, args...))
		e.wantRows(want)
	})
}

// testCycle: a row does not come back before the script finds that it must skip the parent of that row.
func (s *site) testCycle(t *testing.T) {
	setup := "SET foreign_key_checks = 0;"
	for table, parent := range map[string]string{"a": "c", "b": "a", "c": "b"} {
		setup += "CREATE TABLE " + table + " (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES " + parent +
			" (id) ON DELETE CASCADE); INSERT INTO " + table + " VALUES (1, 1), (2, 2);"
	}
	for reused, want := range map[string]string{
		"a": "a 1 NULL; a 2 2; b 2 2; c 2 2", "b": "a 2 2; b 1 NULL; b 2 2; c 2 2",
		"c": "a 2 2; b 2 2; c 1 NULL; c 2 2",
	} {
		s.example(t, "a cycle with a new row in "+reused, setup, func(e *example) {
			args := append(gtids(e.write("DELETE FROM a")), "--skip-changed")
			e.write("INSERT INTO " + reused + " VALUES (1, NULL)")
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, args...))
			e.wantRows(want)
		})
	}
}

// testOrphans: a row that had no parent before the mistake gets a true reason, and a way back.
func (s *site) testOrphans(t *testing.T) {
	setup := orders + items("") + "SET foreign_key_checks = 0; INSERT INTO items VALUES (91, 9)"
	c := client{via: viaStdin}
	for name, sql := range map[string]string{
		"deleted": "DELETE FROM items; DELETE FROM orders", "moved": "UPDATE items SET order_id = 3",
		"adopted": "INSERT INTO orders VALUES (8, 'eight', 0), (9, 'nine', 0)",
	} {
		s.example(t, name, setup, func(e *example) {
			all, mistake := e.rows(), e.write(sql)
			run := func(flags ...string) result { return e.run(e.T, c, e.script(e.T, c.args(mistake, flags...)...)) }
			names(e.T, run(), "NOTHING IS CHANGED")
			names(e.T, run("--skip-changed"), "before the mistake: --allow-orphans", "1 are left out", "foreign keys")
			run("--skip-changed", "--allow-orphans")
			e.wantRows(all)
			mistake = e.write(sql)
			run("--allow-orphans")
			e.wantRows(all)
		})
	}
}
