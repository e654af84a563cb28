package mysqlctl

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// TestFenceBlamesNoReader: operators end the connection that a failed fence names. A transaction that
// only reads, such as that of a backup, does not block the fence.
func TestFenceBlamesNoReader(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.b (i INT)")
	for name, statements := range map[string][]string{
		"backup": {"START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"},
		"locker": {"LOCK TABLES d.b WRITE"},
	} {
		user := mysqltest.User{Name: name, Password: secret, Grants: "SELECT, LOCK TABLES"}
		if err := inst.CreateUser(t.Context(), user); err != nil {
			t.Fatal(err)
		}
		c, err := wire.Dial(t.Context(), wire.ClientConfig{Address: s.Address(), User: name, Password: []byte(secret)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if err := c.ExecAll(t.Context(), statements...); err != nil {
			t.Fatal(err)
		}
	}
	err := On(t.Context(), s, func(c Conn) error {
		_, err := c.Fence(t.Context(), always)
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "LOCK TABLES") || strings.Contains(err.Error(), "backup@") {
		t.Errorf("LOCK TABLES blocks the fence, and the error is: %v", err)
	}
}

// TestFenceNamesWrite: a failed fence names a long write, and not an older read. On MySQL, a read in a procedure
// also counts as a write, because the procedure may have committed before.
func TestFenceNamesWrite(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			statements := []string{"--performance-schema-max-statement-classes=300"} // the kit turns them off
			inst := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Args: statements})
			s := Server{Name: "db", Host: inst.Host, Port: uint16(inst.Port), User: "manager", Password: secret}
			manager := mysqltest.User{Name: s.User, Password: secret, Grants: "ALL"}
			if err := inst.CreateUser(t.Context(), manager); err != nil {
				t.Fatal(err)
			}
			must(t, inst, "CREATE DATABASE d; CREATE TABLE d.b (i INT)")
			var clients sync.WaitGroup
			t.Cleanup(clients.Wait)
			const write = "INSERT INTO d.b SELECT SLEEP(600)"
			const nested = "DO SLEEP(600)"
			must(t, inst, "CREATE PROCEDURE d.p() "+nested)
			for _, sql := range []string{nested, "select SLEEP(600)", write} {
				request := strings.Replace(sql, nested, "CALL d.p()", 1)
				clients.Go(func() { _ = inst.Exec(t.Context(), request) }) // the end of the test interrupts it
				wait.For(t, sql, func() error {
					n, err := inst.QueryValue(t.Context(),
						"SELECT COUNT(*) FROM information_schema.processlist WHERE time > 1 AND info = '"+sql+"'")
					return wait.That(n == "1", "got %q, %v", n, err)
				})
			}
			err := On(t.Context(), s, func(c Conn) error {
				writes, err := c.RunningWrites(t.Context())
				calls := slices.IndexFunc(writes, func(w Write) bool { return w.calls && !w.Long() })
				if err != nil || !c.MariaDB() && (len(writes) != 2 || calls < 0) {
					t.Errorf("the writes are %v, %v; want the CALL and the INSERT", writes, err)
				}
				_, err = c.Fence(t.Context(), always)
				return err
			})
			if err == nil || !strings.HasSuffix(err.Error(), "of the type INSERT") { // the read-only token sees it
				t.Errorf("the error does not name the write: %v", err)
			}
			if long := new(LongWrite); !errors.As(err, long) || long.Committing {
				t.Errorf("the error does not have an ordinary long write: %v", err)
			}
		})
	}
}
