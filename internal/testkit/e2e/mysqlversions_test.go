package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/testkit/mysqltest"
)

// TestNewMySQL moves a source and its replica from MySQL 8.0 to 8.4, as docs/mysql-8.4.md says: first the
// replica, then the old source, and back in between. An application writes all the time. In the end, both
// servers and the binlog have every confirmed row once.
func TestNewMySQL(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), evidence(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Flavour: mysqltest.MySQL80, Persist: true}
	}
	outdated := options("db2")
	outdated.Args = []string{"--binlog-transaction-dependency-tracking=WRITESET"}
	db1, db2 := startSource(t, dir, options("db1")), startSource(t, dir, outdated)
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

	execute(t, db1, "CREATE USER old IDENTIFIED WITH mysql_native_password BY 'old'; "+
		"SET sql_log_bin = 0; INSTALL PLUGIN rpl_semi_sync_slave SONAME 'semisync_slave.so'")
	wants(t, n.insist("server", "list", "--upgrade"), "db1: these accounts use mysql_native_password", "old@%",
		"db1: MySQL 8.4 still has", "rpl_semi_sync_slave", "db2: MySQL 8.4 does not start",
		"binlog_transaction_dependency_tracking")
	execute(t, db1, "ALTER USER old IDENTIFIED WITH caching_sha2_password BY 'old'; "+
		"SET sql_log_bin = 0; UNINSTALL PLUGIN rpl_semi_sync_slave")
	awaitReplica(t, db2, executedOf(t, db1))

	db2 = upgradeMySQL(t, db2)
	wants(t, n.insist("server", "list", "--upgrade"), "db1: no setting, account or plugin", "db2: no setting")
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
	checkStreamRows(t, n, db1)
	if diff, err := mysqltest.CompareTables(ctx, db1, db2); err != nil || diff != "" {
		t.Errorf("they differ: %s %v", diff, err)
	}
}

// checkStreamRows reads the whole binlog of a node, as a CDC client does. It must have each row of a
// server once.
func checkStreamRows(t *testing.T, n *node, inst *mysqltest.Instance) {
	t.Helper()
	executed := executedOf(t, inst)
	s := n.await("all transactions", func(s admin.Status) bool { return s.Stream.Executed.ContainsSet(executed) })
	n.insist("user", "add", opsUser, "--super", "--password-file", passwordFile(t, filepath.Dir(n.dir)))
	out, err := tool(inst.Server, n.mysqlPort, "mysqlbinlog", "--read-from-remote-server", "--to-last-log",
		"--verbose", "--base64-output=DECODE-ROWS", s.Stream.Files[0].Name).Output()
	if err != nil {
		t.Fatalf("mysqlbinlog: %v", err)
	}
	var got, want []string
	for line := range strings.Lines(string(out)) {
		if id, ok := strings.CutPrefix(line, "###   @1="); ok {
			got = append(got, strings.TrimSpace(id))
		}
	}
	rows, err := inst.Query(t.Context(), "SELECT id FROM d.t")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		want = append(want, row[0])
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the binlog has the rows %v, and %s has %v", got, inst.Name, want)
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
