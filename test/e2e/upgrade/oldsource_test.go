package upgrade

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestFromOldSource moves from MySQL 5.6 to 9.7 while no client writes. The new server gets its
// data from a dump. A replica of kingbus continues in the same binlog.
func TestFromOldSource(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	old := rig.StartSource(t, dir, mysqltest.Options{Name: "old", Flavour: mysqltest.MySQL56, Args: []string{
		"--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--log-slave-updates",
	}})
	c := rig.NewCluster(t, dir, old, 3)
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	c.Follow(ctx, replica, "n2")
	rig.Execute(t, old, "CREATE DATABASE d DEFAULT CHARACTER SET latin1; CREATE TABLE d.t (a INT PRIMARY KEY, b BLOB) "+
		"ENGINE=InnoDB; INSERT INTO d.t VALUES (1, 'one'), (2, REPEAT('two', 100000)); DELETE FROM d.t WHERE a = 1")
	all := rig.ExecutedOf(t, old)
	rig.AwaitReplica(t, replica, all)

	next := rig.StartSource(t, dir, mysqltest.Options{Name: "next"})
	dump, err := old.Tool(
		ctx,
		"mysqldump",
		"--user=root",
		"--socket="+old.Socket,
		"--set-gtid-purged=OFF",
		"--column-statistics=0",
		"--skip-lock-tables",
		"--databases",
		"d",
	).Output()
	if err != nil {
		t.Fatalf("mysqldump: %v", err)
	}
	rig.Execute(t, next, "RESET BINARY LOGS AND GTIDS; SET GLOBAL gtid_purged = '"+
		strings.ReplaceAll(all.String(), "\n", "")+"'")
	load := next.Tool(ctx, "mysql", "--user=root", "--socket="+next.Socket, "--init-command=SET sql_log_bin = 0",
		"--max-allowed-packet=64M")
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("load the dump: %v\n%s", err, out)
	}

	leader := c.AwaitLeader()
	leader.Insist("source", "stop")
	leader.Insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(next.Port), "--user=repl",
		"--password-file", rig.PasswordFile(t, dir))
	leader.Insist("source", "start")
	rig.Execute(t, next, "INSERT INTO d.t VALUES (3, 'from the new server'); ALTER TABLE d.t ADD c JSON; "+
		"UPDATE d.t SET c = '{\"a\": 1}'")
	all = rig.ExecutedOf(t, next)
	c.AwaitExecuted(all)
	rig.AwaitReplica(t, replica, all)
	rig.SameTables(t, next, replica)
	rig.Inspect(t, c)
}
