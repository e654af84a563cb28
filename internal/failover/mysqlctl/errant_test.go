package mysqlctl

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestHarmless finds out which transactions of a replica change data. The replica must still have them
// in its binlog.
func TestHarmless(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY)")
	for _, tc := range []struct{ sql, reason string }{
		{"FLUSH PRIVILEGES", ""},
		{"/* a tool */ flush privileges; ANALYZE TABLE d.t; OPTIMIZE TABLE d.t", ""},
		{"/* migration */ ALTER TABLE d.t COMMENT '/* old */ repair later'", "ALTER TABLE"},
		{"TRUNCATE TABLE d.t", "TRUNCATE"},
		{"INSERT INTO d.t VALUES (1)", "an event of the type Table_map"},
		{"FLUSH PRIVILEGES; CREATE TABLE d.flush (a INT)", "CREATE TABLE"},
		{"XA START 'x'; INSERT INTO d.t VALUES (2); XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'", "XA START"},
		{
			"FLUSH PRIVILEGES; FLUSH BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY",
			"removed the binlog files",
		},
	} {
		err := On(t.Context(), s, func(c Conn) error {
			before, err := c.State(t.Context())
			if err != nil {
				return err
			}
			must(t, inst, tc.sql)
			after, err := c.State(t.Context())
			if err != nil {
				return err
			}
			errant := after.Executed.Subtract(before.Executed)
			if errant.IsEmpty() {
				t.Errorf("%s: no transaction", tc.sql)
			}
			_, err = c.Harmless(t.Context(), errant)
			return err
		})
		if (err != nil) != (tc.reason != "") || !strings.Contains(fmt.Sprint(err), tc.reason) {
			t.Errorf("%s: %v", tc.sql, err)
		}
	}
}

// TestEmptiedTable reads a MEMORY table after a restart.
func TestEmptiedTable(t *testing.T) {
	check := func(inst *mysqltest.Instance, s Server) {
		ctx := t.Context()
		must(t, inst, "CREATE DATABASE d; CREATE TABLE d.m (a INT) ENGINE = MEMORY")
		before, err := Dialer(Dial).Probe(ctx, s)
		if err := errors.Join(err, inst.Restart(ctx)); err != nil {
			t.Fatal(err)
		}
		must(t, inst, "SELECT * FROM d.m")
		on(t, s, func(c Conn) error {
			after, err := c.State(ctx)
			if err != nil {
				return err
			}
			emptied, err := c.Harmless(ctx, after.Errant(before.Executed))
			if fmt.Sprint(emptied) != "[`d`.`m`]" {
				t.Errorf("%s has emptied %q", after.Version, emptied)
			}
			return err
		})
	}
	check(startManaged(t, mysqltest.Options{}))
	check(startMaria(t, mysqltest.MariaDB118))
}
