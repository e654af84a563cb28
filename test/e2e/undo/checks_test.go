package undo

import "testing"

// testChecks: an undo by column must not combine values that a CHECK constraint forbids. MariaDB would store
// such a row, and MySQL would fail the whole script.
func (s *site) testChecks(t *testing.T) {
	const setup = `CREATE TABLE t (id INT PRIMARY KEY, größe INT, sold INT, sold_to INT, CHECK (größe >= sold));
		INSERT INTO t VALUES (1, 10, 5, 0), (2, 10, 5, 0), (3, 10, 5, 0)`
	s.bothScripts(t, "two columns", setup, func(e *example, c client) {
		mistake := e.write("UPDATE t SET größe = 100")
		e.write("UPDATE t SET sold = 50 WHERE id = 1; UPDATE t SET sold_to = 7")
		e.refused(e.T, c.args(mistake), "id=1", "--skip-changed")
		script := e.script(e.T, c.args(mistake, "--skip-changed")...)
		e.write("UPDATE t SET sold = 50 WHERE id = 2")
		e.apply(e.T, c, script)
		e.wantRows("t 1 100 50 7; t 2 100 50 7; t 3 10 5 7")
	})
	s.example(t, "added since", orders, func(e *example) {
		mistake := e.write("DELETE FROM orders")
		e.write("ALTER TABLE orders ADD CHECK (amount > 10)")
		c := client{via: viaStdin, plain: s.maria}
		if s.maria {
			e.refused(e.T, gtids(mistake), "CHECK constraint", " --plain-sql\n", "--despite check")
		}
		e.reject(e.T, c, e.script(e.T, c.args(mistake)...))
	})
}
