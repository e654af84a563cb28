package e2e

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/testkit/mysqltest"
)

// TestNewMySQL moves a source and its replica from MySQL 8.0 to 8.4, as docs/mysql-8.4.md says: first the
// replica, then the old source, and back in between. An application writes all the time. In the end, both
// servers have every confirmed row once.
func TestNewMySQL(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), evidence(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Flavour: mysqltest.MySQL80, Persist: true}
	}
	db1, db2 := startSource(t, dir, options("db1")), startSource(t, dir, options("db2"))
	applications := fmt.Sprintf("127.0.0.1:%d", freePort(t))
	c := newCluster(t, dir, db1, 1, "--primary-listen", applications)
	n := c.awaitLeader()
	secret := passwordFile(t, dir)
	for _, inst := range []*mysqltest.Instance{db1, db2} {
		manage(t, n, inst, secret)
		// SET_USER_ID becomes SET_ANY_DEFINER. With the table, kingbus sees which accounts could be locked out.
		execute(t, inst, "SET sql_log_bin = 0; GRANT SET_USER_ID ON *.* TO manager; "+
			"GRANT SELECT ON mysql.user TO manager; CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON *.* TO app")
	}
	execute(t, db1, "CREATE DATABASE d; CREATE TABLE d.t (id INT)")
	c.follow(ctx, db2, "n1")
	execute(t, db2, "SET PERSIST super_read_only = ON")
	awaitReplica(t, db2, executedOf(t, db1))
	writes, writing := newBook(t, nil)
	writes.group.Go(func() { writes.write(writing, func() string { return applications }) })
	writes.awaitNext()

	db2 = upgradeMySQL(t, db2)
	writes.awaitNext()
	n.insist("source", "switch", "db2", "--dry-run")
	n.insist("source", "switch", "db2")
	writes.awaitNext()
	if out, err := n.run("source", "switch", "db1"); err == nil || !strings.Contains(out, "--older") {
		t.Errorf("back without the flag: %v\n%s", err, out)
	}
	n.insist("source", "switch", "db1", "--older")
	writes.awaitNext()
	n.insist("source", "switch", "db2")
	writes.awaitNext()
	db1 = upgradeMySQL(t, db1)
	n.insist("source", "switch", "db1")
	writes.awaitNext()

	writes.stop()
	t.Logf("writes were refused for %s at most", writes.longest())
	for _, inst := range []*mysqltest.Instance{db1, db2} {
		awaitReplica(t, inst, executedOf(t, db1))
		writes.check(inst, true)
	}
	if diff, err := mysqltest.CompareTables(ctx, db1, db2); err != nil || diff != "" {
		t.Errorf("they differ: %s %v", diff, err)
	}
}

// upgradeMySQL stops a server with MySQL 8.0, and starts MySQL 8.4 with its data, at the same address.
func upgradeMySQL(t *testing.T, old *mysqltest.Instance) *mysqltest.Instance {
	t.Helper()
	if err := old.Stop(); err != nil {
		t.Fatal(err)
	}
	return mysqltest.Start(t, mysqltest.Options{
		Name: old.Name, Flavour: mysqltest.MySQL84, Persist: true, Copy: old, Port: old.Port,
	})
}
