package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestBinlogGap promotes a MySQL whose binlog had stopped until a restart.
func TestBinlogGap(t *testing.T) {
	rig.Declare(t)
	x, book := newLosses(t, false), rig.NewBook(t)
	old, next := x.source, x.servers[1]
	rig.Execute(t, next, "SET GLOBAL binlog_error_action = IGNORE_ERROR")
	repair := stopBinlog(t, next)
	book.StartApplication(old.Addr)
	book.AwaitNext()
	book.AwaitNext()
	out, err := x.c.AwaitLeader().Run("source", "switch", next.Name)
	if err == nil || !strings.Contains(out, "has stopped writing its binlog") {
		t.Fatalf("the switch: %v\n%s", err, out)
	}
	repair()
	x.c.AwaitLeader().Insist("server", "rejoin", next.Name)
	startEager(book, next)
	x.c.AwaitLeader().Insist("source", "switch", next.Name)
	x.source = next
	book.AwaitNext()
	x.finish(book)
}

// stopBinlog lets a rotation fail, so that the server runs on without a binlog. repair restarts it.
func stopBinlog(t *testing.T, inst *mysqltest.Instance) (repair func()) {
	t.Helper()
	obstacle := filepath.Join(inst.DataDir, "binlog.~rec~")
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	if inst.Exec(t.Context(), "FLUSH LOCAL BINARY LOGS") == nil {
		t.Fatal("the rotation has not failed")
	}
	return func() {
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		if err := inst.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}
