package e2e

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
)

// TestFromOldSource moves from MySQL 5.6 to 9.7 while no client writes. The new server gets its
// data from a dump. A replica of kingbus continues in the same binlog.
func TestFromOldSource(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	old := startSource(t, dir, mysqltest.Options{Name: "old", Flavour: mysqltest.MySQL56, Args: []string{
		"--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--log-slave-updates",
	}})
	c := newCluster(t, dir, old, 3)
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	c.follow(ctx, replica, "n2")
	execute(t, old, "CREATE DATABASE d DEFAULT CHARACTER SET latin1; CREATE TABLE d.t (a INT PRIMARY KEY, b BLOB) "+
		"ENGINE=InnoDB; INSERT INTO d.t VALUES (1, 'one'), (2, REPEAT('two', 100000)); DELETE FROM d.t WHERE a = 1")
	all := executedOf(t, old)
	awaitReplica(t, replica, all)

	next := startSource(t, dir, mysqltest.Options{Name: "next"})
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
	execute(t, next, "RESET BINARY LOGS AND GTIDS; SET GLOBAL gtid_purged = '"+
		strings.ReplaceAll(all.String(), "\n", "")+"'")
	load := next.Tool(ctx, "mysql", "--user=root", "--socket="+next.Socket, "--init-command=SET sql_log_bin = 0",
		"--max-allowed-packet=64M")
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("load the dump: %v\n%s", err, out)
	}

	leader := c.awaitLeader()
	leader.insist("source", "stop")
	leader.insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(next.Port), "--user=repl",
		"--password-file", passwordFile(t, dir))
	leader.insist("source", "start")
	execute(t, next, "INSERT INTO d.t VALUES (3, 'from the new server'); ALTER TABLE d.t ADD c JSON; "+
		"UPDATE d.t SET c = '{\"a\": 1}'")
	all = executedOf(t, next)
	c.awaitExecuted(all)
	awaitReplica(t, replica, all)
	sameTables(t, next, replica)
	inspect(t, c)
}

// TestSourcesDiffer switches between servers whose binlogs differ: with tags in the GTIDs, with
// compressed transactions, and without checksums.
func TestSourcesDiffer(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	one := startSource(t, dir, mysqltest.Options{Name: "db1", Args: []string{"--binlog-transaction-compression=ON"}})
	c := newCluster(t, dir, one, 3)
	two := startSource(t, dir, mysqltest.Options{Name: "db2", Args: []string{"--binlog-checksum=NONE"}})
	byPosition := mysqltest.Start(t, mysqltest.Options{Name: "by-position"})
	c.follow(ctx, two, "n1")
	c.nodes["n3"].follow(ctx, byPosition, "SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4")
	reader := c.nodes["n3"].await("a replica", func(s admin.Status) bool { return len(s.Replicas) == 1 }).Replicas[0]
	secret := passwordFile(t, dir)
	for _, inst := range []*mysqltest.Instance{one, two} {
		manage(t, c.awaitLeader(), inst, secret)
	}
	execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b LONGTEXT)")
	tags := one.Server.AtLeast(8, 3)
	write := func(inst *mysqltest.Instance) {
		t.Helper()
		sql := "INSERT INTO d.t (b) VALUES (REPEAT('plain ', 50000)); SET gtid_next = 'AUTOMATIC:deploy'; " +
			"INSERT INTO d.t (b) VALUES (REPEAT('tagged ', 50000)); SET gtid_next = 'AUTOMATIC:other_tag'; " +
			"INSERT INTO d.t (b) VALUES ('tagged, too'); SET gtid_next = 'AUTOMATIC'; FLUSH BINARY LOGS; " +
			"INSERT INTO d.t (b) VALUES ('in the next file')"
		if !tags {
			sql = strings.NewReplacer("AUTOMATIC:deploy", "AUTOMATIC", "AUTOMATIC:other_tag", "AUTOMATIC").Replace(sql)
		}
		execute(t, inst, sql)
	}
	write(one)
	awaitCaughtUp(t, two, one)
	execute(t, two, "SET PERSIST super_read_only = ON")
	for _, to := range []*mysqltest.Instance{two, one, two} {
		c.awaitLeader().insist("source", "switch", to.Name)
		write(to)
		all := executedOf(t, to)
		c.awaitExecuted(all)
		for _, inst := range []*mysqltest.Instance{one, two, byPosition} {
			awaitReplica(t, inst, all)
			sameTables(t, to, inst)
		}
	}
	if executed := executedOf(t, two); executed.HasTags() != tags {
		t.Errorf("transactions with tags: got %t, want %t: %s", !tags, tags, executed)
	}
	st, err := c.nodes["n3"].status()
	if err != nil || len(st.Replicas) == 0 || st.Replicas[0].Session != reader.Session {
		t.Errorf("the replica that reads by position has connected again: %+v, was %+v: %v", st.Replicas, reader, err)
	}
	inspect(t, c)
}
