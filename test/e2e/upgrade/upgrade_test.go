package upgrade

import (
	"context"
	"flag"
	"sync/atomic"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

var upgradeRestarts = flag.Bool("upgrade-restarts", false,
	"in TestUpgrade, stop and kill every node after each step, and not only the upgraded one")

// previous is the commit of 0.10.0, which is the one release that runs beside this one.
const previous = "bb26936e"

// TestUpgrade upgrades a cluster of the previous release, one node after the other, while clients write. After
// each step, nodes are stopped, killed and started again, so that both versions lead and follow. Nothing
// may be lost.
func TestUpgrade(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	release := rig.BuildRelease(t, previous)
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
