package mysqlctl

import (
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestSkipSyncs: the statement works, except after a Resync. Neither of them logs a transaction.
func TestSkipSyncs(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			ctx := t.Context()
			inst := mysqltest.Start(t, mysqltest.Options{Flavour: flavour})
			if err := inst.CreateUser(ctx, mysqltest.User{Name: "u", Password: "p", Grants: "ALL"}); err != nil {
				t.Fatal(err)
			}
			s := Server{Name: "db", Host: inst.Host, Port: uint16(inst.Port), User: "u", Password: "p"}
			before, _ := inst.GTIDExecuted(ctx)
			check := func(want string, f func(Conn) error) {
				t.Helper()
				on(t, s, f)
				got, err := inst.QueryValue(ctx, "SELECT CONCAT(@@sync_binlog, ' ', @@innodb_flush_log_at_trx_commit)")
				if err != nil || got != want {
					t.Errorf("the settings are %s, want %s: %v", got, want, err)
				}
			}
			resync := func(c Conn) error { return c.Resync(ctx) }
			check("1 1", resync)
			check("1 1", func(c Conn) error { return c.SkipSyncs(ctx, func(int64) error { return resync(c) }) })
			check("0 2", func(c Conn) error { return c.SkipSyncs(ctx, func(int64) error { return nil }) })
			check("1 1", resync)
			if after, err := inst.GTIDExecuted(ctx); err != nil || after != before {
				t.Errorf("the GTIDs were %q, and are %q: %v", before, after, err)
			}
		})
	}
}

// TestStartTime: a server that is killed at once has another start time, although it can start in 0.4 s.
func TestStartTime(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			ctx := t.Context()
			inst := mysqltest.Start(t, mysqltest.Options{Flavour: flavour})
			if err := inst.CreateUser(ctx, mysqltest.User{Name: "u", Password: "p", Grants: "ALL"}); err != nil {
				t.Fatal(err)
			}
			s := Server{Name: "db", Host: inst.Host, Port: uint16(inst.Port), User: "u", Password: "p"}
			var last int64
			for range 3 {
				inst.Kill()
				if err := inst.Start(ctx); err != nil {
					t.Fatal(err)
				}
				on(t, s, func(c Conn) error {
					started, err := c.StartTime(ctx)
					if err == nil && started <= last {
						t.Errorf("the process has started at %d, and the one before it at %d", started, last)
					}
					last = started
					return err
				})
			}
		})
	}
}
