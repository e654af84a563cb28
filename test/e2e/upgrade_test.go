package e2e

import (
	"context"
	"flag"
	"sync/atomic"
	"testing"

	"kingbus/internal/admin"
	raftcluster "kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/mysqltest"
)

var upgradeRestarts = flag.Bool("upgrade-restarts", false,
	"in TestUpgrade, stop and kill every node after each step, and not only the upgraded one")

// TestUpgrade upgrades clusters of earlier releases, one node after the other, while clients write. After
// each step, nodes are stopped, killed and started again, so that both versions lead and follow. Nothing
// may be lost.
func TestUpgrade(t *testing.T) {
	declare(t)
	t.Parallel()
	for _, commit := range []string{"00c2ead", "8913496"} {
		t.Run(commit, func(t *testing.T) {
			release := buildRelease(t, commit)
			dir := evidence(t)
			src := startSource(t, dir, mysqltest.Options{Name: "source"})
			c := newClusterOf(t, release, dir, src, 3)
			replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
			c.follow(t.Context(), replica, "n1")
			// MySQL does not try another node if its last attempt fails during the TLS handshake, as when n1 is
			// killed at that moment. Then the replica stops for good.
			execute(t, replica, "STOP REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_RETRY_COUNT=100000; START REPLICA")
			execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")

			stop := writeSteadily(t, src)
			for _, name := range []string{"n3", "n2", "n1"} {
				n := c.nodes[name]
				n.stop()
				n.release = ""
				n.start()
				c.awaitReady(name + " was upgraded")
				restarted := []string{name}
				if *upgradeRestarts {
					restarted = c.names
				}
				for _, name := range restarted {
					c.nodes[name].stop()
					c.nodes[name].start()
					c.awaitReady(name + " was stopped")
					c.nodes[name].kill()
					c.nodes[name].start()
					c.awaitReady(name + " was killed")
				}
			}
			t.Logf("%d transactions were written meanwhile", stop())
			everywhere(t, c, replica)
		})
	}
}

// TestUpgradeMariaDB upgrades a cluster that follows a MariaDB, one node after the other, while clients
// write. The release did not know MariaDB's GTIDs. The nodes know them from the source's next binlog file
// on, and keep what they had.
func TestUpgradeMariaDB(t *testing.T) {
	declare(t)
	t.Parallel()
	release := buildRelease(t, "8913496")
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{Name: "source", Flavour: mysqltest.MariaDB118})
	c := newClusterOf(t, release, dir, src, 3)
	execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")
	stop := writeSteadily(t, src)
	for _, name := range []string{"n3", "n2", "n1"} {
		n := c.nodes[name]
		n.stop()
		n.release = ""
		n.start()
		c.awaitReady(name + " was upgraded")
	}
	for _, name := range c.names { // the upgrade ends some time after the last node
		c.nodes[name].await(
			"the new format",
			func(s admin.Status) bool { return s.Cluster.Format == raftcluster.Format },
		)
	}
	execute(t, src, "FLUSH BINARY LOGS")
	t.Logf("%d transactions were written meanwhile", stop())
	end, err := src.QueryValue(t.Context(), "SELECT @@GLOBAL.gtid_binlog_pos")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for _, name := range c.names {
			s := c.nodes[name].await("the GTIDs of MariaDB in "+name, func(s admin.Status) bool {
				return s.Ready && s.Stream.GTIDPosition.String() == end
			})
			if s.Stream.Executed.String() != end || s.Stream.Purged.IsEmpty() {
				t.Errorf("%s has %v, purged %v, and is at %s", name, s.Stream.Executed, s.Stream.Purged, end)
			}
			c.awaitReady("the last one was killed") // only nodes that run can be compared
			if out, err := c.nodes[name].awaitPeers().run("verify"); err != nil {
				t.Errorf("verify, sent to %s: %v\n%s", name, err, out)
			}
			c.nodes[name].kill()
			c.nodes[name].start()
		}
	}
	c.awaitReady("all were killed")
	sameFiles(t, c)
}

// awaitReady waits until all nodes are ready.
func (c *cluster) awaitReady(what string) {
	c.t.Helper()
	for _, name := range c.names {
		c.nodes[name].await("ready, after "+what, func(s admin.Status) bool { return s.Ready })
	}
}

// writeSteadily commits transactions until stop is called. stop returns how many there were.
func writeSteadily(t *testing.T, src *mysqltest.Instance) (stop func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	done := make(chan struct{})
	var written atomic.Int64
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if err := src.Exec(
				context.WithoutCancel(ctx),
				"INSERT INTO d.t (b) VALUES (REPEAT('x', 1000))",
			); err != nil {
				t.Errorf("write: %v", err)
				return
			}
			written.Add(1)
			pause(ctx, pace/3)
		}
	}()
	t.Cleanup(func() { <-done })
	return func() int {
		cancel()
		<-done
		return int(written.Load())
	}
}
