package e2e

import (
	"context"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
)

// TestStartsReadOnly restarts the source, which kingbus then makes writable again. After a
// failover, the old source comes back while kingbus cannot reach it. It must not accept writes.
func TestStartsReadOnly(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	one := startSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	c := newCluster(t, dir, one, 1)
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true})
	c.follow(ctx, two, "n1")
	n := c.awaitLeader()
	secret := passwordFile(t, dir)
	manage(t, n, one, secret)
	manage(t, n, two, secret)
	execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT)")
	awaitPersisted(t, one, "2")

	one.Kill()
	restart(t, one)
	awaitWritable(t, one)
	execute(t, one, "INSERT INTO d.t VALUES ()")
	execute(t, one, "SET GLOBAL super_read_only = ON; RESET PERSIST super_read_only")
	n.kill()
	n.start()
	awaitPersisted(t, one, "2") // kingbus has checked the source again
	if isWritable(t, one) {
		t.Error("kingbus has overruled an operator")
	}
	execute(t, one, "SET GLOBAL read_only = OFF; INSERT INTO d.t VALUES ()")
	awaitCaughtUp(t, two, one)

	one.Kill()
	n.insist("source", "failover")
	execute(t, two, "INSERT INTO d.t VALUES ()")
	n.freeze()
	restart(t, one)
	if isWritable(t, one) {
		t.Error("the old source accepts writes after its start")
	}
	n.thaw()
	n.insist("server", "rejoin", "db1")
	if err := two.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	awaitWritable(t, two)
	execute(t, two, "INSERT INTO d.t VALUES ()")
	awaitCaughtUp(t, one, two)

	n.insist("server", "remove", "db2")
	awaitPersisted(t, two, "0")
}

// restart starts a server if it does not run.
func restart(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	if err := inst.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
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
	await(t, inst, "SELECT @@GLOBAL.read_only", "0")
	t.Logf("%s accepts writes %s after its start", inst.Name, time.Since(began).Round(time.Millisecond))
}

// awaitPersisted waits until the given number of persisted variables make the server start
// read-only.
func awaitPersisted(t *testing.T, inst *mysqltest.Instance, count string) {
	t.Helper()
	await(t, inst, "SELECT COUNT(*) FROM performance_schema.persisted_variables "+
		"WHERE variable_name IN ('read_only', 'super_read_only') AND variable_value = 'ON'", count)
}
