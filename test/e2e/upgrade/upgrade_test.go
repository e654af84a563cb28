package upgrade

import (
	"context"
	"flag"
	"sync/atomic"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

var upgradeRestarts = flag.Bool("upgrade-restarts", false,
	"in TestUpgrade, stop and kill every node after each step, and not only the upgraded one")

// release is an earlier version of kingbus, and the data format that it writes.
type release struct {
	version, commit string
	format          uint16
}

var releases = []release{
	{"0.1.0", "00c2ead", 2},
	{"0.2.0", "8913496", 3},
	{"0.3.0", "7d8d7cd1", 5},
	{"0.4.0", "6adc258d", 6},
	{"0.5.0", "eb06ca6f", 7},
	{"0.6.0", "37f32b75", 8},
	{"0.7.0", "f938cb41", 9},
	{"0.8.0", "58629754", 10},
	{"0.9.0", "37f49e19", 11},
}

// TestUpgrade upgrades clusters of earlier releases, one node after the other, while clients write. After
// each step, nodes are stopped, killed and started again, so that both versions lead and follow. Nothing
// may be lost.
func TestUpgrade(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, old := range need.More(t, releases[len(releases)-1:], releases) {
		t.Run(old.version, func(t *testing.T) {
			release := rig.BuildRelease(t, old.commit)
			dir := rig.Dir(t)
			src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
			c := rig.NewClusterOf(t, release, dir, src, 3)
			replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
			c.Follow(t.Context(), replica, "n1")
			// MySQL does not try another node if its last attempt fails during the TLS handshake, as when n1 is
			// killed at that moment. Then the replica stops for good.
			rig.Execute(t, replica,
				"STOP REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_RETRY_COUNT=100000; START REPLICA")
			rig.Execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")

			stop := writeSteadily(t, src)
			for _, name := range []string{"n3", "n2", "n1"} {
				n := c.Nodes[name]
				n.Stop()
				n.Release = ""
				n.Start()
				c.AwaitReady(name + " was upgraded")
				restarted := []string{name}
				if *upgradeRestarts {
					restarted = c.Names
				}
				for _, name := range restarted {
					c.Nodes[name].Stop()
					c.Nodes[name].Start()
					c.AwaitReady(name + " was stopped")
					c.Nodes[name].Kill()
					c.Nodes[name].Start()
					c.AwaitReady(name + " was killed")
				}
			}
			t.Logf("%d transactions were written meanwhile", stop())
			rig.Everywhere(t, c, replica)
		})
	}
}

// TestUpgradeMariaDB upgrades a cluster that follows a MariaDB, one node after the other, while clients
// write. The release did not know MariaDB's GTIDs. The nodes know them from the source's next binlog file
// on, and keep what they had.
func TestUpgradeMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	release := rig.BuildRelease(t, "8913496")
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Flavour: mysqltest.MariaDB118})
	c := rig.NewClusterOf(t, release, dir, src, 3)
	rig.Execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")
	stop := writeSteadily(t, src)
	for _, name := range []string{"n3", "n2", "n1"} {
		n := c.Nodes[name]
		n.Stop()
		n.Release = ""
		n.Start()
		c.AwaitReady(name + " was upgraded")
	}
	for _, name := range c.Names { // the upgrade ends some time after the last node
		c.Nodes[name].Await(
			"the new format",
			func(s api.Status) bool { return s.Cluster.Format == formats.Newest },
		)
	}
	rig.Execute(t, src, "FLUSH BINARY LOGS")
	t.Logf("%d transactions were written meanwhile", stop())
	end, err := src.QueryValue(t.Context(), "SELECT @@GLOBAL.gtid_binlog_pos")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for _, name := range c.Names {
			s := c.Nodes[name].Await("the GTIDs of MariaDB in "+name, func(s api.Status) bool {
				return s.Ready && s.Stream.GTIDPosition.String() == end
			})
			if s.Stream.Executed.String() != end || s.Stream.Purged.IsEmpty() {
				t.Errorf("%s has %v, purged %v, and is at %s", name, s.Stream.Executed, s.Stream.Purged, end)
			}
			c.AwaitReady("the last one was killed") // only nodes that run can be compared
			if out, err := c.Nodes[name].AwaitPeers().Run("verify"); err != nil {
				t.Errorf("verify, sent to %s: %v\n%s", name, err, out)
			}
			c.Nodes[name].Kill()
			c.Nodes[name].Start()
		}
	}
	c.AwaitReady("all were killed")
	rig.SameFiles(t, c)
}

// writeSteadily commits transactions until stop is called. stop returns how many there were.
func writeSteadily(t *testing.T, src *mysqltest.Instance) (stop func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context()) // it ends before the cleanup waits for the writer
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
			rig.Pause(ctx, rig.Pace/3)
		}
	}()
	t.Cleanup(func() { <-done })
	return func() int {
		cancel()
		<-done
		return int(written.Load())
	}
}
