package failover

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestSourcesDiffer switches between servers whose binlogs differ: with tags in the GTIDs, with
// compressed transactions, and without checksums.
func TestSourcesDiffer(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	one := rig.StartSource(t, dir, mysqltest.Options{
		Name: "db1", Args: []string{"--binlog-transaction-compression=ON"},
	})
	c := rig.NewCluster(t, dir, one, 3)
	two := rig.StartSource(t, dir, mysqltest.Options{Name: "db2", Args: []string{"--binlog-checksum=NONE"}})
	byPosition := mysqltest.Start(t, mysqltest.Options{Name: "by-position"})
	c.Follow(ctx, two, "n1")
	c.Nodes["n3"].Follow(ctx, byPosition, "SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4")
	reader := c.Nodes["n3"].Await("a replica", func(s api.Status) bool { return len(s.Replicas) == 1 }).Replicas[0]
	secret := rig.PasswordFile(t, dir)
	for _, inst := range []*mysqltest.Instance{one, two} {
		rig.Manage(t, c.AwaitLeader(), inst, secret)
	}
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b LONGTEXT)")
	tags := one.Server.HasTags()
	write := func(inst *mysqltest.Instance) {
		t.Helper()
		sql := "INSERT INTO d.t (b) VALUES (REPEAT('plain ', 50000)); SET gtid_next = 'AUTOMATIC:deploy'; " +
			"INSERT INTO d.t (b) VALUES (REPEAT('tagged ', 50000)); SET gtid_next = 'AUTOMATIC:other_tag'; " +
			"INSERT INTO d.t (b) VALUES ('tagged, too'); SET gtid_next = 'AUTOMATIC'; FLUSH BINARY LOGS; " +
			"INSERT INTO d.t (b) VALUES ('in the next file')"
		if !tags {
			sql = strings.NewReplacer("AUTOMATIC:deploy", "AUTOMATIC", "AUTOMATIC:other_tag", "AUTOMATIC").Replace(sql)
		}
		rig.Execute(t, inst, sql)
	}
	write(one)
	rig.AwaitCaughtUp(t, two, one)
	rig.Execute(t, two, "SET PERSIST super_read_only = ON")
	for _, to := range []*mysqltest.Instance{two, one, two} {
		c.AwaitLeader().Insist("source", "switch", to.Name)
		write(to)
		all := rig.ExecutedOf(t, to)
		c.AwaitExecuted(all)
		for _, inst := range []*mysqltest.Instance{one, two, byPosition} {
			rig.AwaitReplica(t, inst, all)
			rig.SameTables(t, to, inst)
		}
	}
	if executed := rig.ExecutedOf(t, two); executed.HasTags() != tags {
		t.Errorf("transactions with tags: got %t, want %t: %s", !tags, tags, executed)
	}
	st, err := c.Nodes["n3"].Status()
	if err != nil || len(st.Replicas) == 0 || st.Replicas[0].Session != reader.Session {
		t.Errorf("the replica that reads by position has connected again: %+v, was %+v: %v", st.Replicas, reader, err)
	}
	rig.Inspect(t, c)
}
