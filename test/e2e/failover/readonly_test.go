package failover

import (
	"context"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestStartsReadOnly restarts the source, which kingbus then makes writable again. After a
// failover, the old source comes back while kingbus cannot reach it. It must not accept writes.
func TestStartsReadOnly(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	c := rig.NewCluster(t, dir, one, 1)
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true})
	c.Follow(ctx, two, "n1")
	n := c.AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT)")
	awaitPersisted(t, one, "2")

	one.Kill()
	rig.Restart(t, one)
	awaitWritable(t, one)
	rig.Execute(t, one, "INSERT INTO d.t VALUES ()")
	rig.Execute(t, one, "SET GLOBAL super_read_only = ON; RESET PERSIST super_read_only")
	n.Kill()
	n.Start()
	awaitPersisted(t, one, "2") // kingbus has checked the source again
	if isWritable(t, one) {
		t.Error("kingbus has overruled an operator")
	}
	rig.Execute(t, one, "SET GLOBAL read_only = OFF; INSERT INTO d.t VALUES ()")
	rig.AwaitCaughtUp(t, two, one)

	one.Kill()
	n.Insist("source", "failover", "--despite", "loss")
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	n.Freeze()
	rig.Restart(t, one)
	if isWritable(t, one) {
		t.Error("the old source accepts writes after its start")
	}
	n.Thaw()
	n.Insist("server", "rejoin", "db1", "--despite", "crashed_relaxed") // test servers skip syncs
	if err := two.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	awaitWritable(t, two)
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	rig.AwaitCaughtUp(t, one, two)

	n.Insist("server", "remove", "db2")
	awaitPersisted(t, two, "0")
}

func isWritable(t *testing.T, inst *mysqltest.Instance) bool {
	t.Helper()
	rows, err := inst.Query(t.Context(), "SELECT @@GLOBAL.read_only OR @@GLOBAL.super_read_only")
	if err != nil {
		t.Fatal(err)
	}
	return rows[0][0] == "0"
}

func awaitWritable(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	began := time.Now()
	rig.AwaitValue(t, inst, "SELECT @@GLOBAL.read_only", "0")
	t.Logf("%s accepts writes %s after its start", inst.Name, time.Since(began).Round(time.Millisecond))
}

// awaitPersisted waits until the given number of persisted variables make the server start
// read-only.
func awaitPersisted(t *testing.T, inst *mysqltest.Instance, count string) {
	t.Helper()
	rig.AwaitValue(t, inst, "SELECT COUNT(*) FROM performance_schema.persisted_variables "+
		"WHERE variable_name IN ('read_only', 'super_read_only') AND variable_value = 'ON'", count)
}
