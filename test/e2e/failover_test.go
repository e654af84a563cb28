package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/semisync"
	"kingbus/test/kit/mysqltest"
)

// TestFailover kills the source while a client writes. Another server automatically replaces it, and
// has every confirmed commit. The old source is added again as a replica. TestFailovers has more
// kinds of faults.
func TestFailover(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	plugin := "--plugin-load-add=semisync_source.so"
	one := startSource(t, dir, mysqltest.Options{Name: "db1", Args: []string{
		plugin, "--rpl-semi-sync-source-enabled=1", "--rpl-semi-sync-source-timeout=4294967295", "--sync-binlog=1",
		"--innodb-flush-log-at-trx-commit=1",
	}})
	c := newCluster(t, dir, one, 3, "--failover=auto", "--source-heartbeat=500ms", "--primary-listen=127.0.0.1:0")
	secret := passwordFile(t, dir)
	n := c.awaitLeader()
	manage(t, n, one, secret)
	var candidates []*mysqltest.Instance
	for i, name := range []string{"db2", "db3"} {
		inst := mysqltest.Start(t, mysqltest.Options{Name: name, Args: []string{plugin}})
		c.follow(ctx, inst, c.names[i])
		manage(t, n, inst, secret)
		if err := inst.Exec(ctx, "SET PERSIST super_read_only = ON"); err != nil {
			t.Fatal(err)
		}
		candidates = append(candidates, inst)
	}
	if err := one.Exec(ctx, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); "+
		"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app"); err != nil {
		t.Fatal(err)
	}
	insertThrough(t, one, dir)
	c.awaitOnLeader("the source to be safe", func(s admin.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting && len(s.Source.SemiSync.Risks) == 0
	})
	out, err := n.run("source", "failover")
	if err == nil || !strings.Contains(out, "answers: use `kingbus source switch`") {
		t.Errorf("failover of a source that runs: %v\n%s", err, out)
	}

	writes := startWrites(t, 1, one, candidates[0], candidates[1])
	writes.awaitMore(t)
	one.Kill()
	began := time.Now()
	source := c.awaitSource(candidates)
	t.Logf("%s is the source after %s", source.Name, time.Since(began).Round(time.Millisecond))
	writes.awaitMore(t)
	count := writes.stop()
	t.Logf("writes were refused for %s", writes.refused)
	insertThrough(t, source, dir)
	out, _ = c.awaitLeader().run("source", "switch")
	t.Logf("the failover:\n%s", out)
	all := executedOf(t, source)
	for _, inst := range candidates {
		awaitReplica(t, inst, all)
		checkRows(t, inst, count)
	}
	rejoin(t, c, one, all)

	source.Kill() // kingbus replaces only one source in an hour
	for _, name := range c.names {
		c.nodes[name].await("advice for the next lost source", func(s admin.Status) bool {
			return strings.Contains(s.Source.NextStep, "kingbus source failover")
		})
	}
	n.insist("source", "failover")
	left := slices.DeleteFunc(candidates, func(inst *mysqltest.Instance) bool { return inst == source })
	c.awaitSource(append(left, one))
}

// awaitSource waits until the cluster follows one of the servers, and returns that server.
func (c *cluster) awaitSource(servers []*mysqltest.Instance) *mysqltest.Instance {
	c.t.Helper()
	var source *mysqltest.Instance
	c.awaitOnLeader("another source", func(s admin.Status) bool {
		i := slices.IndexFunc(servers, func(inst *mysqltest.Instance) bool {
			return strings.EqualFold(s.Source.ServerUUID, inst.UUID)
		})
		if i < 0 || !s.Source.Connected {
			return false
		}
		source = servers[i]
		return true
	})
	return source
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
func rejoin(t *testing.T, c *cluster, old *mysqltest.Instance, all gtid.Set) {
	t.Helper()
	restart(t, old)
	out, err := c.awaitLeader().run("server", "rejoin", old.Name)
	surplus := executedOf(t, old).Subtract(all) // not earlier: a commit may still have waited for kingbus
	if surplus.IsEmpty() != (err == nil) || err != nil && !strings.Contains(out, surplus.String()) {
		t.Errorf("rejoin, with %q more than the new source: %v\n%s", surplus, err, out)
	}
	if err == nil {
		awaitReplica(t, old, all)
	}
}

// insertThrough writes a row like an application that only knows the address of kingbus.
func insertThrough(t *testing.T, client *mysqltest.Instance, dir string) {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(dir, "n2.log"))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(
		`msg="forwarding connections of applications .* address=127\.0\.0\.1:(\d+)`,
	).FindSubmatch(
		log,
	)
	if found == nil {
		t.Fatal("n2 does not forward connections")
	}
	out, err := client.Tool(t.Context(), "mysql", "--host=127.0.0.1", "--port="+string(found[1]), "--user=app",
		"--password=app", "--execute=INSERT INTO d.t VALUES ()").CombinedOutput()
	if err != nil {
		t.Errorf("write through kingbus: %v\n%s", err, out)
	}
}

// TestSilentNode loses the source together with the node that feeds its only replica. That node keeps its
// connections open, as a machine without power does. The replica lacks the last transaction, and must
// get it from another node.
func TestSilentNode(t *testing.T) {
	declare(t)
	t.Parallel()
	dir := evidence(t)
	one := startSource(t, dir, mysqltest.Options{Name: "db1"})
	c := newCluster(t, dir, one, 3)
	n := c.awaitLeader()
	silent := c.nodes[c.names[0]]
	if silent == n {
		silent = c.nodes[c.names[1]]
	}
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2"})
	silent.follow(t.Context(), two, "SOURCE_AUTO_POSITION=1")
	secret := passwordFile(t, dir)
	manage(t, n, one, secret)
	manage(t, n, two, secret)
	execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT)")
	awaitCaughtUp(t, two, one)
	silent.freeze()
	execute(t, one, "INSERT INTO d.t VALUES ()")
	last := executedOf(t, one)
	n.await("the last transaction", func(s admin.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	one.Kill()
	t.Logf("the failover:\n%s", n.insist("source", "failover"))
	checkRows(t, two, 1)
	execute(t, two, "INSERT INTO d.t VALUES ()")
	silent.thaw()
}
