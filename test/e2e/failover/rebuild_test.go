package failover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// showEngines lets the account of rig.Manage see the engines of the tables, which a rebuild checks at its donor.
func showEngines(t *testing.T, servers ...*mysqltest.Instance) {
	t.Helper()
	for _, inst := range servers {
		rig.Execute(t, inst, "SET @was = @@super_read_only; SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; "+
			"GRANT REFERENCES ON *.* TO manager; SET sql_log_bin = 1; SET GLOBAL super_read_only = @was")
	}
}

// TestRebuild rebuilds an old source that has transactions which kingbus never received. kingbus
// saves them, and replaces the data of the server with a copy of another one. No supervisor
// restarts db1, so the test starts it.
func TestRebuild(t *testing.T) {
	need.MoreVersions(t)
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	clone := []string{"--plugin-load-add=mysql_clone.so"}
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: clone})
	c := rig.NewCluster(t, dir, one, 1)
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Args: clone,
		Env: []string{fmt.Sprintf("MYSQLD_PARENT_PID=%d", os.Getpid())}}) // tells mysqld that a supervisor restarts it
	c.Follow(ctx, two, "n1")
	n := c.AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	showEngines(t, one, two)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); "+
		"INSERT INTO d.t VALUES ()")
	rig.AwaitCaughtUp(t, two, one)

	rebuild := func(old, source *mysqltest.Instance) (string, error) {
		old.Kill()
		n.Insist("source", "failover", "--despite", "loss")
		rig.Execute(t, source, "INSERT INTO d.t VALUES (100), (101)")
		rig.Restart(t, old)
		rig.AwaitValue(t, old, "SELECT variable_source FROM performance_schema.variables_info WHERE "+
			"variable_name = 'super_read_only'", "DYNAMIC") // kingbus has set it
		awaitLastFence(t, n, old)
		rig.Execute(t, old, "SET GLOBAL read_only = OFF; INSERT INTO d.t VALUES (99); SET GLOBAL super_read_only = ON")
		if out, err := n.Run("server", "rejoin", old.Name); err == nil || !strings.Contains(out, "never got") {
			t.Errorf("rejoin with a surplus: %v\n%s", err, out)
		}
		if old == two { // a delay must outlast the copy
			rig.Execute(t, old, fmt.Sprint("CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 1, SOURCE_AUTO_POSITION = 1, ",
				"SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ", n.MySQLPort))
		}
		rig.Wants(t, n.Insist("server", "rejoin", old.Name, "--rebuild", "--dry-run"), "its errant transactions")
		defer startAgain(t, old)()
		defer writeInVain(t, old)()
		return n.Run("server", "rejoin", old.Name, "--rebuild")
	}
	if out, err := rebuild(one, two); err != nil {
		t.Fatalf("rebuild without a supervisor: %v\n%s", err, out)
	}
	rig.AwaitCaughtUp(t, one, two)
	rig.SameTables(t, two, one)

	rig.Execute(t, two, "DELETE FROM d.t WHERE a > 1")
	rig.AwaitCaughtUp(t, one, two)
	if out, err := rebuild(two, one); err != nil {
		t.Fatalf("rebuild with a supervisor: %v\n%s", err, out)
	}
	rig.AwaitCaughtUp(t, two, one)
	rig.SameTables(t, one, two)
	rig.AwaitValue(t, two, "SELECT desired_delay FROM performance_schema.replication_applier_configuration", "1")
	for _, name := range []string{"db1", "db2"} {
		if saved := transactionsIn(t, one, filepath.Join(dir, name+"-surplus.binlog")); saved.Count() != 1 {
			t.Errorf("the file of %s has the transactions %s, want one", name, saved)
		}
	}

	// Wrong rows with right GTIDs. The earlier copy of db2 must not count for the demand.
	rig.Execute(t, two, "SET sql_log_bin = 0; SET GLOBAL read_only = OFF; DELETE FROM d.t")
	rig.Wants(t, n.Insist("server", "rejoin", "db2", "--rebuild", "--dry-run"), "would get no copy")
	rig.Wants(t, n.Insist("server", "rejoin", "db2", "--rebuild", "--force-copy", "--dry-run"),
		"a copy of db1", "including d")
	rig.AwaitValue(t, two, "SELECT COUNT(*) + @@read_only FROM d.t", "0")
	join := startAgain(t, two)
	out, err := n.Run("server", "rejoin", "db2", "--rebuild", "--force-copy")
	join()
	if err != nil {
		t.Fatalf("a forced copy: %v\n%s", err, out)
	}
	rig.AwaitCaughtUp(t, two, one)
	rig.SameTables(t, one, two)
}

// TestRebuildMemoryTable follows the repair in docs/errant-transactions.md for a copy with an empty MEMORY table.
func TestRebuildMemoryTable(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	clone := []string{"--plugin-load-add=mysql_clone.so"}
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: clone})
	c := rig.NewCluster(t, dir, one, 1)
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Args: clone,
		Env: []string{fmt.Sprintf("MYSQLD_PARENT_PID=%d", os.Getpid())}})
	c.Follow(t.Context(), two, "n1")
	n := c.AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY); "+
		"CREATE TABLE d.m (a INT PRIMARY KEY) ENGINE = MEMORY; INSERT INTO d.m VALUES (1), (2)")
	rig.AwaitCaughtUp(t, two, one)
	rig.Execute(t, two, "STOP REPLICA; SET GLOBAL read_only = OFF; INSERT INTO d.t VALUES (99); "+
		"SET GLOBAL super_read_only = ON")
	join := startAgain(t, two)
	out, err := n.Run("server", "rejoin", "db2", "--rebuild", "--despite", "not_innodb") // the account cannot see d.m
	join()
	if err != nil {
		t.Fatalf("rebuild: %v\n%s", err, out)
	}
	rig.Execute(t, one, "DELETE FROM d.m WHERE a = 1")
	rig.AwaitValue(t, two, "SELECT MAX(last_error_number) "+
		"FROM performance_schema.replication_applier_status_by_worker", "1032")
	if out, _ := n.Run("check", "--all"); !strings.Contains(out, "[memory_tables]") {
		t.Errorf("check does not name the MEMORY table:\n%s", out)
	}

	rig.Execute(t, two, "SET GLOBAL replica_exec_mode = IDEMPOTENT; START REPLICA")
	rig.Execute(t, one, "INSERT INTO d.m VALUES (3); TRUNCATE d.m")
	rig.AwaitAtLeast(t, two, rig.ExecutedOf(t, one))
	rig.Execute(t, two, "SET GLOBAL replica_exec_mode = STRICT")
	errant := rig.ExecutedOf(t, two).Subtract(rig.ExecutedOf(t, one))
	rig.Execute(t, one, "SET gtid_next = '"+errant.String()+"'; BEGIN; COMMIT; SET gtid_next = AUTOMATIC")

	rig.Execute(t, one, "INSERT INTO d.m VALUES (2), (3); DELETE FROM d.m WHERE a = 2")
	rig.AwaitCaughtUp(t, two, one)
	rig.AwaitValue(t, two, "SELECT GROUP_CONCAT(a) FROM d.m", "3")
	n.Insist("finding", "accept", "unverified_copy", "db2")
	n.Insist("source", "switch", "db2")
}

// writeInVain writes to a server as root until the test calls stop. The server must confirm nothing,
// because its data are being replaced.
func writeInVain(t *testing.T, inst *mysqltest.Instance) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			if commits(inst, 3*time.Second) {
				t.Errorf("%s has confirmed a commit while its data are being replaced", inst.Name)
			}
			rig.Pause(ctx, 5*time.Millisecond)
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}

// startAgain starts a server once it has ended by itself.
func startAgain(t *testing.T, inst *mysqltest.Instance) (join func()) {
	t.Helper()
	var group sync.WaitGroup
	group.Go(func() {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
		defer cancel()
		if err := wait.Until(ctx, func() error { return wait.That(!inst.Running(), "it still runs") }); err != nil {
			t.Errorf("waiting for %s to end: %v", inst.Name, err)
		}
		if err := inst.Start(context.Background()); err != nil {
			t.Errorf("start %s again: %v", inst.Name, err)
		}
	})
	return group.Wait
}
