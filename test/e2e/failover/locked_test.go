package failover

import (
	"os"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestLockedLogins begins a link while a statement that waits for it keeps everybody from logging in.
func TestLockedLogins(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx, dir := t.Context(), rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{
		Name: "source", Args: []string{"--plugin-load-add=semisync_source.so"},
	})
	rig.Execute(t, src, "SET GLOBAL rpl_semi_sync_source_timeout = 4294967295, rpl_semi_sync_source_enabled = ON")
	c := rig.NewCluster(t, dir, src, 3)
	for _, restart := range []bool{false, true} {
		leader := c.AwaitOnLeader("semi-sync", func(s api.Status) bool {
			return s.Source.SemiSync.State == semisync.StateWaiting
		})
		for _, n := range c.Nodes {
			n.Await("a standby session", func(s api.Status) bool { return s.Source.Standby })
		}
		leader.Insist("source", "stop")
		for _, n := range c.Nodes {
			n.Await("no link", func(s api.Status) bool { return s.Source.State == api.SourceStopped })
		}
		awaitGranted := lockLogins(t, src)
		if restart { // the leader has no session, and must find a node that has one
			leader.Kill()
			leader.Start()
			leader.AwaitPeers()
			leader.Insist("node", "transfer", leader.Name)
		}
		leader.Insist("source", "start")
		awaitGranted()
		c.AwaitExecuted(rig.ExecutedOf(t, src))
		if _, err := src.Await(ctx, "SHOW REPLICAS", func(rows [][]string) bool { return len(rows) == 1 }); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLockedAfterFailover loses the leader before a failover has ended, while a GRANT waits at the new source.
// The old source is frozen, so the standby sessions with it get no error.
func TestLockedAfterFailover(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	args := []string{"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295"}
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: args})
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Args: args})
	rig.Execute(t, one, "SET PERSIST rpl_semi_sync_source_enabled = ON")
	hook, release := holdAttach(t)
	defer release()
	c := rig.NewCluster(t, dir, one, 3, hook, "--source-heartbeat=500ms")
	n := c.AwaitOnLeader("semi-sync", func(s api.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting
	})
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	n.Insist("server", "rejoin", two.Name)
	rig.AwaitCaughtUp(t, two, one)
	awaitStandby := func(want bool) {
		for _, n := range c.Nodes {
			n.Await("a change of the standby session", func(s api.Status) bool { return s.Source.Standby == want })
		}
	}
	awaitStandby(true)
	one.Pause()
	defer one.Kill()
	awaitStandby(false)
	failover := api.SwitchSource{Failover: true, Force: true, Despite: []string{"loss"}}
	if _, err := api.OpStartSwitchover.Call(t.Context(), n.API(), failover); err != nil {
		t.Fatal(err)
	}
	awaitStandby(true)
	leader := c.AwaitLeader()
	for _, n := range c.Nodes {
		if log, err := os.ReadFile(n.Log); err != nil || strings.Contains(string(log), "step=follow") {
			t.Errorf("the sessions have opened only after the time limit of the hook (%v)", err)
		}
		n.Freeze()
	}
	leader.Kill()
	awaitGranted := lockLogins(t, two)
	for _, n := range c.Nodes {
		if n != leader {
			n.Thaw()
		}
	}
	awaitGranted()
}

// lockLogins begins a GRANT at a source that gets no acknowledgements. The result waits until it has committed.
func lockLogins(t *testing.T, src *mysqltest.Instance) (awaitGranted func()) {
	t.Helper()
	observer, err := src.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = observer.Close() }()
	granted := make(chan error, 1)
	go func() { granted <- src.Exec(t.Context(), "GRANT SELECT ON d.* TO CURRENT_USER()") }()
	wait.For(t, "a GRANT that waits", func() error {
		rows, err := observer.Query(t.Context(), "SELECT @@GLOBAL.gtid_owned != ''")
		return wait.That(err == nil && rows[0][0] == "1", "%v, %v", rows, err)
	})
	return func() {
		t.Helper()
		wait.For(t, "the end of the GRANT", func() error { return wait.That(len(granted) > 0, "it waits") })
		if err := <-granted; err != nil {
			t.Fatal(err)
		}
	}
}
