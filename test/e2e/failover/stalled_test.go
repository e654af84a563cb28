package failover

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const stalledTables = "CREATE DATABASE d; CREATE TABLE d.t (id BIGINT PRIMARY KEY); CREATE TABLE d.wide (a TEXT); " +
	"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app"

// TestStalledSource: failover-stalled replaces a source with a full disk and without a free connection.
func TestStalledSource(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	dir, plugin := rig.Dir(t), "--plugin-load-add=semisync_source.so"
	disk := rig.NewDisk(t, filepath.Join(dir, "binlogs"))
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Own: true, Args: []string{
		plugin, "--rpl-semi-sync-source-enabled=1", "--rpl-semi-sync-source-timeout=4294967295", "--sync-binlog=1",
		"--innodb-flush-log-at-trx-commit=1", "--log-bin=" + filepath.Join(disk.Dir, "binlog"),
		"--performance-schema-max-stage-classes=300", // otherwise, the process list shows no states
	}})
	defer one.Kill()
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Args: []string{plugin}})
	c := rig.NewCluster(t, dir, one, 3, "--failover-stalled=15s", "--primary-listen=127.0.0.1:0")
	n, secret := c.AwaitLeader(), rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	n.Insist("server", "rejoin", "db2")
	rig.Execute(t, one, stalledTables)
	n.Insist("config", "set", "failover=auto")
	n.Insist("source", "pause-failover", "1h")
	book := rig.NewBook(t)
	book.StartApplication(n.Primary)
	book.AwaitNext()

	one.ExpectCrash() // MySQL aborts if the fence ends a commit that waits for space
	hangCommit(t, one, disk)
	n.Await("two voters to see the commit hang", func(s api.Status) bool {
		v := admin.VerdictOf(s.Source)
		return v.Writes.Stalled && v.Failover.Obstacle == "automatic failover is paused"
	})
	rig.Execute(t, one, "SET GLOBAL max_connections = 1")
	n.Insist("source", "resume-failover")
	t.Log(awaitEvents(t, n, "automatic failover from", "cause: commits at the source make no progress",
		"db2 is the source in place of db1"))
	book.AwaitNext()
	t.Logf("the application has paused for %s", book.Longest())
	book.Stop()
	book.Check(two, false)
}

// TestFullDiskKeepsProtection: MariaDB lists the GTID of a commit that waits for space. The next leader must not take
// it for a confirmed commit that kingbus lacks.
func TestFullDiskKeepsProtection(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	dir := rig.Dir(t)
	disk := rig.NewDisk(t, filepath.Join(dir, "binlogs"))
	one := rig.StartSource(t, dir, mysqltest.Options{Flavour: mysqltest.MariaDB118, Own: true, Args: []string{
		"--rpl-semi-sync-master-enabled=ON", "--rpl-semi-sync-master-timeout=4294967295",
		"--rpl-semi-sync-master-wait-point=AFTER_SYNC", "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
		"--log-bin=" + filepath.Join(disk.Dir, "binlog"),
	}})
	defer one.Kill()
	c := rig.NewCluster(t, dir, one, 3)
	protected := func(s api.Status) bool {
		return s.Source.Connected && admin.VerdictOf(s.Source).Loss.Code == verdict.LossNothing
	}
	c.AwaitOnLeader("the protection", protected)
	rig.Execute(t, one, stalledTables)
	const position = "SELECT @@GLOBAL.gtid_binlog_pos"
	before, err := one.QueryValue(t.Context(), position)
	if err != nil {
		t.Fatal(err)
	}
	hangCommit(t, one, disk)
	wait.For(t, "the GTID of the commit", func() error {
		now, err := one.QueryValue(t.Context(), position)
		return wait.That(err == nil && now != before, "the position is %s: %v", now, err)
	})
	old, next := c.AwaitLeader(), "n1"
	if old == c.Nodes[next] {
		next = "n2"
	}
	old.Insist("node", "transfer", next)
	c.AwaitOnLeader("the protection under the next leader", protected)
}

// hangCommit fills the disk of a binlog, and begins a commit that does not fit into its last block.
func hangCommit(t *testing.T, inst *mysqltest.Instance, disk *rig.Disk) {
	disk.Fill()
	var client sync.WaitGroup
	t.Cleanup(client.Wait)
	client.Go(func() { // the end of the server ends it
		_ = inst.Exec(t.Context(), "INSERT INTO d.wide VALUES ('"+strings.Repeat("x", 8<<10)+"')")
	})
}
