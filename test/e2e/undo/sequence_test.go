package undo

import "testing"

// testSequence: MariaDB logs a new value of a sequence as an inserted row, which no statement can delete.
func (s *site) testSequence(t *testing.T) {
	const setup = `CREATE SEQUENCE numbers NOCACHE;
		CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (NEXTVAL(numbers), 1)`
	s.bothScripts(t, "INSERT", setup, func(e *example, c client) {
		mistake := e.write("INSERT INTO t VALUES (NEXTVAL(numbers), 2), (NEXTVAL(numbers), 3)")
		e.write("INSERT INTO t VALUES (NEXTVAL(numbers), 4); ALTER SEQUENCE numbers MAXVALUE 100")
		r, script := e.undo(e.T, c.args(mistake)...)
		names(e.T, r, "the sequence "+e.schema+".numbers keeps its value")
		e.apply(e.T, c, script)
		e.wantRows("numbers 5 1 100 1 1 0 0 0; t 1 1; t 4 4")
	})
}
