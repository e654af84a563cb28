package failover

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestFailover kills the source while a client writes. Another server automatically replaces it, and
// has every confirmed commit. The old source is added again as a replica. TestFailovers has more
// kinds of faults.
func TestFailover(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	plugin := "--plugin-load-add=semisync_source.so"
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Args: []string{
		plugin, "--rpl-semi-sync-source-enabled=1", "--rpl-semi-sync-source-timeout=4294967295", "--sync-binlog=1",
		"--innodb-flush-log-at-trx-commit=1",
	}})
	c := rig.NewCluster(t, dir, one, 3, "--failover=auto", "--source-heartbeat=500ms", "--primary-listen=127.0.0.1:0")
	secret := rig.PasswordFile(t, dir)
	n := c.AwaitLeader()
	rig.Manage(t, n, one, secret)
	var candidates []*mysqltest.Instance
	for i, name := range []string{"db2", "db3"} {
		inst := mysqltest.Start(t, mysqltest.Options{Name: name, Args: []string{plugin}})
		c.Follow(ctx, inst, c.Names[i])
		rig.Manage(t, n, inst, secret)
		if err := inst.Exec(ctx, "SET PERSIST super_read_only = ON"); err != nil {
			t.Fatal(err)
		}
		candidates = append(candidates, inst)
	}
	if err := one.Exec(ctx, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); "+
		"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app"); err != nil {
		t.Fatal(err)
	}
	insertThrough(t, one, c.Nodes["n2"])
	c.AwaitOnLeader("the source to be safe", func(s api.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting && len(s.Source.SemiSync.Risks) == 0
	})
	out, err := n.Run("source", "failover")
	if err == nil || !strings.Contains(out, "answers: use `kingbus switchover NAME`") {
		t.Errorf("failover of a source that runs: %v\n%s", err, out)
	}

	writes := startWrites(t, 1, one, candidates[0], candidates[1])
	writes.awaitMore(t)
	one.Kill()
	began := time.Now()
	source := c.AwaitSource(candidates)
	t.Logf("%s is the source after %s", source.Name, time.Since(began).Round(time.Millisecond))
	writes.awaitMore(t)
	count := writes.stop()
	t.Logf("writes were refused for %s", writes.refused)
	insertThrough(t, source, c.Nodes["n2"])
	out, _ = c.AwaitLeader().Run("source", "switch")
	t.Logf("the failover:\n%s", out)
	all := rig.ExecutedOf(t, source)
	for _, inst := range candidates {
		rig.AwaitReplica(t, inst, all)
		checkRows(t, inst, count)
	}

	source.Kill() // kingbus replaces only one source in an hour, unless an operator rejoins a server
	for _, name := range c.Names {
		c.Nodes[name].Await("advice for the next lost source", func(s api.Status) bool {
			return strings.Contains(s.Source.NextStep, "kingbus failover")
		})
	}
	awaitEvents(t, n, "setting_changed", "managed server db2 added", "semi_sync_started", "source_lost",
		"automatic failover from", "loss: nothing is lost", source.Name+" is the source in place of db1",
		"failover_declined", "within the last hour")
	n.Insist("source", "failover", "--despite", "loss")
	left := slices.DeleteFunc(candidates, func(inst *mysqltest.Instance) bool { return inst == source })
	rejoin(t, c, one, rig.ExecutedOf(t, c.AwaitSource(left)))
	for _, node := range c.Nodes {
		out = awaitEvents(t, node, "manual failover from", "by: admin token", "in place of "+source.Name)
	}
	t.Logf("the events:\n%s", out)
	if got := strings.Count(out, "failover_declined"); got != 1 {
		t.Errorf("%d declined failovers in one outage", got)
	}
}

// awaitEvents waits until `kingbus events` prints all texts, and returns its output.
func awaitEvents(t *testing.T, n *rig.Node, texts ...string) (out string) {
	t.Helper()
	wait.For(t, "the events of "+n.Name, func() (err error) {
		if out, err = n.Run("events"); err != nil {
			return err
		}
		lacks := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) })
		return wait.That(!lacks, "want %q in:\n%s", texts, out)
	})
	return out
}

// checkRows checks that a server has at least the confirmed rows. It may have more: a commit can
// succeed although the client has not seen that.
func checkRows(t *testing.T, inst *mysqltest.Instance, confirmed int) {
	t.Helper()
	rows, err := inst.Query(t.Context(), fmt.Sprintf("SELECT COUNT(*), COUNT(*) >= %d FROM d.t", confirmed))
	if err != nil || rows[0][1] != "1" {
		t.Errorf("%s has %v rows, %d were confirmed: %v", inst.Name, rows, confirmed, err)
	}
}

// rejoin adds the old source as a replica of the new one, which has executed all transactions of
// kingbus. This fails only if the old source has transactions that the new one lacks.
func rejoin(t *testing.T, c *rig.Cluster, old *mysqltest.Instance, all gtid.Set) {
	t.Helper()
	rig.Restart(t, old)
	out, err := c.AwaitLeader().Run("server", "rejoin", old.Name)
	surplus := rig.ExecutedOf(t, old).Subtract(all) // not earlier: a commit may still have waited for kingbus
	if surplus.IsEmpty() != (err == nil) || err != nil && !strings.Contains(out, surplus.String()) {
		t.Errorf("rejoin, with %q more than the new source: %v\n%s", surplus, err, out)
	}
	if err == nil {
		rig.AwaitReplica(t, old, all)
	}
}

// insertThrough writes a row like an application that only knows the address of kingbus.
func insertThrough(t *testing.T, client *mysqltest.Instance, n *rig.Node) {
	t.Helper()
	_, port, err := net.SplitHostPort(n.Primary())
	if err != nil {
		t.Fatalf("%s does not forward connections: %v", n.Name, err)
	}
	out, err := client.Tool(t.Context(), "mysql", "--host=127.0.0.1", "--port="+port, "--user=app",
		"--password=app", "--execute=INSERT INTO d.t VALUES ()").CombinedOutput()
	if err != nil {
		t.Errorf("write through kingbus: %v\n%s", err, out)
	}
}

// TestSilentNode loses the source together with the node that feeds its only replica. That node keeps its
// connections open, as a machine without power does. The replica lacks the last transaction, and must
// get it from another node.
func TestSilentNode(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1"})
	c := rig.NewCluster(t, dir, one, 3)
	n := c.AwaitLeader()
	silent := c.Nodes[c.Names[0]]
	if silent == n {
		silent = c.Nodes[c.Names[1]]
	}
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2"})
	silent.Follow(t.Context(), two, "SOURCE_AUTO_POSITION=1")
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT)")
	rig.AwaitCaughtUp(t, two, one)
	silent.Freeze()
	rig.Execute(t, one, "INSERT INTO d.t VALUES ()")
	last := rig.ExecutedOf(t, one)
	n.Await("the last transaction", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	one.Kill()
	t.Logf("the failover:\n%s", n.Insist("source", "failover", "--despite", "loss"))
	checkRows(t, two, 1)
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	silent.Thaw()
}
