package failover

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const (
	syncEachCommit = "SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1"
	syncsAndRows   = "SELECT CONCAT_WS(' ', @@sync_binlog, @@innodb_flush_log_at_trx_commit, COUNT(*)) FROM d.t"
)

// skipSyncs gives db2 a backlog, and begins a failover. It calls meanwhile when db2 skips syncs, and returns the
// output of the command. A prepared XA transaction holds the applier, because no failover can end that.
func skipSyncs(t *testing.T, n *rig.Node, source, db2 *mysqltest.Instance, meanwhile func()) (out string) {
	t.Helper()
	rig.Execute(t, db2, syncEachCommit+"; SET GLOBAL read_only = OFF; SET GLOBAL read_only = ON; "+
		"SET sql_log_bin = 0; XA START 'x'; DELETE FROM d.t; XA END 'x'; XA PREPARE 'x'")
	rig.Execute(t, source, "DELETE FROM d.t"+strings.Repeat("; INSERT INTO d.t VALUES (1)", 250))
	wait.For(t, "check to show the backlog", func() error {
		out, _ := n.Run("check", "--all") // it has obstacles
		return wait.That(strings.Contains(out, "unknown: db2 has a backlog of 251"), "%s", out)
	})
	var command sync.WaitGroup
	defer command.Wait()
	command.Go(func() {
		out = fmt.Sprint(n.Run("source", "failover", "db2", "--force", "--timeout=2m", "--despite", "loss"))
	})
	rig.AwaitValue(t, db2, syncsAndRows, "0 2 1")
	meanwhile()
	command.Wait()
	return out
}

// TestBacklogMaria: the new source skips syncs while it catches up, and syncs again before it accepts writes.
func TestBacklogMaria(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := strictMaria(t, mysqltest.MariaDB118)
	db2 := x.servers[1]
	rig.Execute(t, x.source, "GRANT BINLOG ADMIN ON *.* TO manager; INSERT INTO d.t VALUES (0)")
	x.awaitMaria(db2)
	out := skipSyncs(t, x.c.AwaitLeader(), x.source, db2, func() {
		rig.Execute(t, db2, "SET sql_log_bin = 0; XA ROLLBACK 'x'")
	})
	rig.Wants(t, out, "db2 is the source")
	rig.AwaitValue(t, db2, syncsAndRows, "1 1 250")
}

// TestBacklogCrash: a MySQL that is killed while it skips syncs can become the source only after a rebuild.
func TestBacklogCrash(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	clone := mysqltest.Durable("--plugin-load-add=mysql_clone.so")
	db1 := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: clone})
	db2 := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Args: clone, Own: true})
	n := rig.NewCluster(t, dir, db1, 1).AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, db1, secret)
	rig.Manage(t, n, db2, secret)
	n.Insist("server", "rejoin", "db2")
	showEngines(t, db1)
	rig.Execute(t, db1, "CREATE DATABASE d; CREATE TABLE d.t (id INT); INSERT INTO d.t VALUES (0)")
	rig.AwaitCaughtUp(t, db2, db1)
	skipSyncs(t, n, db1, db2, db2.Kill)
	rig.Restart(t, db2)
	if prepared, err := db2.Query(t.Context(), "XA RECOVER"); err != nil || len(prepared) > 0 {
		rig.Execute(t, db2, "SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; XA ROLLBACK 'x'; "+
			"SET GLOBAL super_read_only = ON")
	}
	refusal := fmt.Sprint(n.Run("source", "failover", "--force", "--despite", "loss"))
	rig.Wants(t, refusal, "`kingbus finding accept crashed_unsynced db2`", "`kingbus server rejoin db2 --rebuild`")
	defer startAgain(t, db2)()
	rig.Wants(t, rig.ReadAdvice(t, refusal).Choose("--rebuild").Follow(n.Insisting(), nil), "a copy of db1")
	rig.Wants(t, n.Insist("source", "switch", "db2"), "db2 is the source")
	t.Log(refusal)
}
