package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

func removeFile(t *testing.T, inst *mysqltest.Instance, name string) {
	t.Helper()
	if err := os.Remove(filepath.Join(inst.DataDir, name)); err != nil {
		t.Fatal(err)
	}
}

// switchFails runs a switchover that must fail with a text.
func (x *losses) switchFails(next *mysqltest.Instance, want string) rig.Advice {
	x.t.Helper()
	out, err := x.c.AwaitLeader().Run("source", "switch", next.Name)
	if err == nil || !strings.Contains(out, want) {
		x.t.Fatalf("got %v, want an error with %q:\n%s", err, want, out)
	}
	return rig.ReadAdvice(x.t, out)
}

// TestCurrentFileRemoved: the commits of such a source would hang. It is refused, with advice that works.
func TestCurrentFileRemoved(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x, book := newLosses(t, false), rig.NewBook(t)
	next := x.servers[1]
	rig.Execute(t, next, "FLUSH LOCAL BINARY LOGS")
	removeFile(t, next, "binlog.000002")
	book.StartApplication(x.source.Addr)
	x.switchFails(next, `cannot read its current binlog file "binlog.000002"`)
	book.AwaitNext()
	if err := os.WriteFile(filepath.Join(next.DataDir, "binlog.000002"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	rig.Execute(t, next, "FLUSH LOCAL BINARY LOGS; PURGE BINARY LOGS TO 'binlog.000003'")
	startEager(book, next)
	x.c.AwaitLeader().Insist("source", "switch", next.Name)
	x.source = next
	book.AwaitNext()
	x.finish(book)
}

// TestMariaCurrentFileRemoved is the same for MariaDB. It only rotates, so the new source lists a missing
// file with the name that kingbus was reading at the old one.
func TestMariaCurrentFileRemoved(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range mysqltest.MariaDBs(t) {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			x, book := strictMaria(t, flavour), rig.NewBook(t)
			old, next := x.source, x.servers[1]
			for _, inst := range x.servers {
				rig.Execute(t, inst, "FLUSH LOCAL BINARY LOGS")
			}
			removeFile(t, next, "binlog.000002")
			book.StartApplication(old.Addr)
			x.switchFails(next, `cannot read its current binlog file "binlog.000002"`)
			book.AwaitNext()
			rig.Execute(t, next, "FLUSH LOCAL BINARY LOGS")
			startEager(book, next)
			x.c.AwaitLeader().Insist("source", "switch", next.Name)
			x.source = next
			book.AwaitNext()
			book.Stop()
			x.awaitMaria(old)
			book.Check(old, true)
			book.Check(next, true)
		})
	}
}

// TestBackWithoutLink follows the advice of a switchover to a server that kingbus cannot follow.
func TestBackWithoutLink(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x, book := newLosses(t, false), rig.NewBook(t)
	old, next := x.source, x.servers[1]
	book.StartApplication(old.Addr)
	startEager(book, next)
	book.AwaitNext()
	leader := x.c.AwaitLeader()
	rig.Execute(t, next, "SET GLOBAL server_id = 0")
	advice := x.switchFails(next, "Only without such a replica, `kingbus failover db1 --force`")
	if list, err := leader.Run("server", "list"); err != nil || strings.Contains(list, " it is\n") {
		t.Errorf("a server is listed as followed: %v\n%s", err, list)
	}
	advice.Choose("kingbus failover").Follow(leader.Insisting(), nil)
	book.AwaitNext()
	x.servers = []*mysqltest.Instance{old, x.servers[2]}
	x.finish(book)
}
