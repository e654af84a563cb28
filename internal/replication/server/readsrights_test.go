package server

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// TestReadsRights tests what a connection to the read server may do, and for how long.
func TestReadsRights(t *testing.T) {
	r := newReadsRigWith(t, newUsersRig)
	root := dial(t, r.addr, "root", testPassword, wire.TLSRequired)
	account := func(t *testing.T, name string) *wire.Client {
		t.Helper()
		for _, sql := range []string{
			"CREATE USER " + name + " IDENTIFIED BY 'p'", "GRANT SELECT, RELOAD, LOCK TABLES ON *.* TO " + name,
		} {
			if got := says(t, root, sql); got != "OK" {
				t.Fatalf("%s: %s", sql, got)
			}
		}
		return r.as(t, name)
	}
	steps := func(t *testing.T, c *wire.Client, list ...string) {
		t.Helper()
		for _, sql := range list {
			if got := says(t, c, sql); got != "OK" {
				t.Errorf("%s: %s", sql, got)
			}
		}
	}
	writes := func(t *testing.T) {
		t.Helper()
		wait.For(t, "writes at the server", func() error {
			return r.inst.Exec(t.Context(), "SET lock_wait_timeout = 1; UPDATE shop.customers SET note = NULL")
		})
	}
	t.Run("lock of some tables", func(t *testing.T) {
		c := account(t, "flusher")
		steps(t, c, "FLUSH TABLES shop.orders, shop.customers WITH READ LOCK", "SELECT note FROM shop.customers")
		if r.inst.Exec(t.Context(), "SET lock_wait_timeout = 1; UPDATE shop.customers SET note = NULL") == nil {
			t.Error("the table is not locked")
		}
		steps(t, c, "UNLOCK TABLES")
		writes(t)
	})
	t.Run("lock after SET TRANSACTION", func(t *testing.T) { lockAfterSet(t, account(t, "planner")) })
	t.Run("unlock without privileges", func(t *testing.T) {
		c := account(t, "unlocker")
		steps(t, c, "FLUSH TABLES WITH READ LOCK")
		steps(t, root, "REVOKE ALL PRIVILEGES ON *.* FROM unlocker")
		steps(t, c, "UNLOCK TABLES")
		writes(t)
	})
	t.Run("lock of a dropped account", func(t *testing.T) {
		steps(t, account(t, "dropped"), "LOCK TABLES shop.customers READ")
		steps(t, root, "DROP USER dropped")
		writes(t)
	})
	t.Run("table grants", func(t *testing.T) { r.ownLogin(t, root, account(t, "part")) })
	t.Run("writing view", func(t *testing.T) {
		exec(t, r.inst, `SET sql_log_bin = 0; USE shop;
			CREATE FUNCTION w() RETURNS INT DETERMINISTIC MODIFIES SQL DATA
				BEGIN INSERT INTO customers VALUES ('written', NULL); RETURN 1; END;
			CREATE FUNCTION rw() RETURNS INT DETERMINISTIC
				BEGIN SET SESSION transaction_read_only = 0; RETURN 1; END;
			CREATE VIEW writes AS SELECT w(); CREATE VIEW opens AS SELECT rw()`)
		c := account(t, "viewer")
		steps(t, c, "SELECT * FROM shop.opens")
		if got := says(t, c, "SELECT * FROM shop.writes"); !strings.Contains(got, "1792") {
			t.Errorf("a view that writes: %s", got)
		}
	})
	t.Run("answers about the last statement", func(t *testing.T) { r.aboutLast(t, account(t, "pager")) })
	t.Run("whose privilege", func(t *testing.T) {
		exec(t, r.inst, "SET sql_log_bin = 0; REVOKE RELOAD ON *.* FROM '"+readsUser+"'")
		defer exec(t, r.inst, "SET sql_log_bin = 0; GRANT RELOAD ON *.* TO '"+readsUser+"'")
		got := says(t, account(t, "asker"), "FLUSH TABLES WITH READ LOCK")
		if !strings.Contains(got, "1227") || !strings.Contains(got, "'"+readsUser+"' at "+r.inst.Addr()) {
			t.Error(got)
		}
	})
	t.Run("other time zone", func(t *testing.T) { // of a replica that answers reads
		exec(t, r.inst, "SET GLOBAL time_zone = '+08:00'")
		defer exec(t, r.inst, "SET GLOBAL time_zone = DEFAULT")
		c := account(t, "reader")
		want, err := r.inst.QueryValue(t.Context(), "SET time_zone = 'SYSTEM'; SELECT ts FROM shop.orders WHERE id = 1")
		if got, _ := answerRow(t, c, "SELECT ts FROM shop.orders WHERE id = 1"); err != nil || got != want {
			t.Errorf("got %s, want %s, %v", got, want, err)
		}
	})
}

// lockAfterSet: with autocommit=0, a lock begins a transaction. An earlier SET TRANSACTION does not count
// for it, and must not make the next statements fail.
func lockAfterSet(t *testing.T, c *wire.Client) {
	t.Helper()
	for _, sql := range []string{
		"SET autocommit = 0", "SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "LOCK TABLES shop.orders READ",
		"SELECT id FROM shop.orders", "SELECT id FROM shop.orders",
	} {
		if got := says(t, c, sql); got != "OK" {
			t.Errorf("%s: %s", sql, got)
		}
	}
}

// aboutLast tests answers about the last statement, which kingbus's own statements must not change.
func (r *readsRig) aboutLast(t *testing.T, c *wire.Client) {
	t.Helper()
	says(t, c, "SELECT SQL_CALC_FOUND_ROWS id FROM shop.orders LIMIT 1")
	want, err := r.inst.QueryValue(t.Context(), "SELECT COUNT(*) FROM shop.orders")
	if _, got := answerText(t, c, "SELECT FOUND_ROWS()"); err != nil || strings.TrimSpace(got) != want {
		t.Errorf("FOUND_ROWS() is %q, want %s, %v", got, want, err)
	}
	says(t, c, "FLUSH TABLES shop.nosuch WITH READ LOCK")
	if _, got := answerText(t, c, "SHOW WARNINGS"); !strings.Contains(got, "nosuch") {
		t.Errorf("the warnings are %q", got)
	}
	if got := says(t, c, "SELECT * FROM shop.writes"); !strings.Contains(got, "1792") {
		t.Errorf("a view that writes, behind a lock: %s", got)
	}
}
