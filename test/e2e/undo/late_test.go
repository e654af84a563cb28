package undo

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// testLateDDL: a script stops after DDL that is newer than the script, and that it would bypass.
func (s *site) testLateDDL(t *testing.T) {
	const (
		insert = "INSERT INTO orders VALUES (4, 'four', 0)"
		older  = "CREATE TRIGGER older BEFORE UPDATE ON orders FOR EACH ROW SET @a = 1;"
		newer  = "DO SLEEP(0.02); CREATE TRIGGER newer BEFORE INSERT ON orders FOR EACH ROW SET @a = 1" // 10 ms count
		notes  = "CREATE TABLE notes (id INT PRIMARY KEY, a INT, b INT, CONSTRAINT k FOREIGN KEY (a) " +
			"REFERENCES orders (id)); INSERT INTO notes VALUES (1, 1, 9);"
	)
	must(t, s.source.CreateUser(t.Context(),
		mysqltest.User{Name: "definer", Password: rig.Password, Grants: "REFERENCES"}))
	definer := "--user=definer --password-file " + s.password
	type late struct{ name, setup, mistake, flags, ddl, want string }
	cases := []late{
		{"child", "", insert, "--plain-sql", items("ON DELETE CASCADE") + "INSERT INTO items VALUES (41, 4)",
			"a new foreign key refers"},
		{"child in another schema", "", insert, "", "CREATE DATABASE SCHEMA_x; CREATE TABLE SCHEMA_x.c (id INT, " +
			"FOREIGN KEY (id) REFERENCES SCHEMA.orders (id) ON DELETE CASCADE); INSERT INTO SCHEMA_x.c VALUES (4)",
			"a new foreign key refers"},
		{"parent", notes, "DELETE FROM notes", "", "ALTER TABLE notes ADD FOREIGN KEY (b) REFERENCES orders (id)",
			"notes has a new foreign key"},
		{"key with an old name", notes, "DELETE FROM notes", "--skip-changed", "ALTER TABLE notes DROP FOREIGN KEY k;" +
			"ALTER TABLE notes DROP KEY k; ALTER TABLE notes ADD CONSTRAINT k FOREIGN KEY (b) REFERENCES orders (id)",
			"notes has a new foreign key"},
		{"trigger", older, deleteOrder, "", newer, "orders has a new trigger"},
		{"trigger that the command cannot see", older, deleteOrder, definer, newer, "orders has a new trigger"},
		{"harmless DDL", notes + older + "ALTER TABLE orders ADD CHECK (amount >= 0)", insert, definer,
			"ALTER TABLE orders ADD KEY (note), ALGORITHM = COPY; ALTER TABLE notes ADD c INT", ""},
	}
	if s.maria {
		cases = append(cases, late{"CHECK", "", "DELETE FROM orders", "", "ALTER TABLE orders ADD CHECK (amount > 10)",
			"orders has a new CHECK constraint"})
	}
	for _, c := range cases {
		s.example(t, "late "+c.name, orders+c.setup, func(e *example) {
			script := e.script(e.T, append(gtids(e.write(c.mistake)), strings.Fields(c.flags)...)...)
			e.write(strings.ReplaceAll(c.ddl, "SCHEMA", e.schema))
			if c.want == "" {
				e.apply(e.T, client{via: viaStdin}, script)
				return
			}
			all := e.rows()
			names(e.T, e.run(e.T, client{via: viaForce}, script), "NOTHING IS CHANGED", c.want)
			e.wantRows(all)
		})
	}
}

// testLateAdded: a script deletes no row in which a column that is newer than the mistake was written after the
// command.
func (s *site) testLateAdded(t *testing.T) {
	const columns = "ALTER TABLE t ADD b INT, ADD c CHAR(3) DEFAULT 'c', ADD d INT NOT NULL, ADD e TEXT NOT NULL"
	for i, key := range []string{"PRIMARY KEY", ""} {
		s.example(t, fmt.Sprint("late write to a new column ", i), "CREATE TABLE t (a INT "+key+")", func(e *example) {
			c, mistake := client{via: viaStdin}, e.write("INSERT INTO t VALUES (1), (2)")
			e.write(columns + "; INSERT INTO t VALUES (3, 3, 'x', 3, 'x')")
			script, skips := e.script(e.T, c.args(mistake)...), e.script(e.T, c.args(mistake, "--skip-changed")...)
			for _, set := range []string{"b = 0", "c = 'C'", "d = 1", "e = 'e'"} {
				e.write("UPDATE t SET b = NULL, c = 'c', d = 0, e = '', " + set + " WHERE a = 1")
				e.reject(e.T, c, script)
			}
			if key == "" {
				e.write("UPDATE t SET e = '' WHERE a = 1")
				e.apply(e.T, c, script)
				e.wantRows("t 3 3 x 3 x")
				return
			}
			names(e.T, e.run(e.T, c, skips), "1 are left out")
			e.wantRows("t 1 NULL c 0 e; t 3 3 x 3 x")
		})
	}
	s.example(t, "default changed", orders, func(e *example) {
		c, mistake := client{via: viaStdin}, e.write("INSERT INTO orders VALUES (4, 'four', 0)")
		e.write("ALTER TABLE orders ADD n INT NOT NULL DEFAULT 5; ALTER TABLE orders ALTER n DROP DEFAULT")
		e.refused(e.T, c.args(mistake, "--skip-changed"), "cannot compare it", "--despite added")
		e.apply(e.T, c, e.script(e.T, c.args(mistake, "--despite=added")...))
	})
}
