package undo

import "testing"

// testDoubts: the command writes no script if it knows that the rows may be wrong, and its first way on is right.
func (s *site) testDoubts(t *testing.T) {
	root := client{via: viaStdin}
	s.example(t, "split", orders+items(""), func(e *example) {
		want := e.rows()
		e.write("BEGIN; DELETE FROM items WHERE order_id = 1; DELETE FROM orders WHERE id = 1; COMMIT")
		filters := []string{"--table", e.schema + ".orders", "--kind=delete"}
		e.script(e.T, append(filters, "--despite=split")...)
		r, script := e.undo(e.T, filters...)
		names(e.T, r, "split: transactions of which the filters select only a part: 1", "--despite split")
		if r = e.follow(e.TempDir(), r); r.code != 0 {
			e.Fatal(r)
		}
		e.apply(e.T, root, script)
		e.wantRows(want)
	})
	s.example(t, "whole transactions are left out", orders+items(""), func(e *example) {
		both := gtids(e.write("DELETE FROM items WHERE id = 11; DELETE FROM orders WHERE id = 3"))
		e.script(e.T, append(both, "--table", e.schema+".orders")...)
	})
	s.example(t, "a newer trigger", orders+items(""), func(e *example) {
		mistake := gtids(e.write("DELETE FROM orders WHERE id = 3"))
		e.write("CREATE TRIGGER other AFTER INSERT ON items FOR EACH ROW SET @n = 1")
		e.script(e.T, mistake...)
		e.write("CREATE TRIGGER counts AFTER INSERT ON orders FOR EACH ROW SET @n = 1")
		e.refused(e.T, mistake, "has created a trigger", "--despite trigger")
	})
	if !s.logsCascades() {
		s.example(t, "a replaced child table", orders+items("ON DELETE CASCADE"), func(e *example) {
			mistake := gtids(e.write(deleteOrder))
			e.write(`CREATE TABLE copy LIKE items; INSERT INTO copy SELECT * FROM items;
				RENAME TABLE items TO old, copy TO items; DROP TABLE old`)
			e.refused(e.T, mistake, "has replaced a table", "--ignore-cascades")
		})
	}
	s.example(t, "a renamed table", orders+"CREATE TABLE a (id INT)", func(e *example) {
		mistake := gtids(e.write(deleteOrder))
		e.write("RENAME TABLE a TO b")
		e.script(e.T, mistake...)
	})
}
