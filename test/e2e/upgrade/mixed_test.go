package upgrade

import (
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestMixedCluster sends changes to the only upgraded node of a cluster of 0.2.0. It refuses those
// that the older nodes could not read. After the others, an older leader still fails over.
func TestMixedCluster(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	release, dir := rig.BuildRelease(t, "8913496"), rig.Dir(t)
	db1 := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	db2 := rig.StartSource(t, dir, mysqltest.Options{Name: "db2", Persist: true})
	c := rig.NewClusterOf(t, release, dir, db1, 3)
	old, upgraded := c.Nodes["n1"], c.Nodes["n3"]
	upgraded.Stop()
	upgraded.Release = ""
	upgraded.Start()
	c.AwaitReady("n3 was upgraded")

	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, upgraded, db1, secret)
	rig.Manage(t, upgraded, db2, secret)
	rig.Execute(t, db1, "CREATE DATABASE d")
	c.Follow(t.Context(), db2, "n1")
	rig.Execute(t, db2, "SET PERSIST super_read_only = ON")
	rig.AwaitCaughtUp(t, db2, db1)
	upgraded.Insist("user", "add", "cdc", "--require-tls", "--password-file", secret)
	upgraded.Insist("slot", "create", "orders", "--user", "cdc")
	old.Insist("binlog", "purge", "--before", "168h") // the command is always the new one
	old.Insist("binlog", "find", "--time", "0s")
	for _, flags := range []string{"--lock-out", "--older", "--older --dry-run"} {
		out, err := upgraded.Run(strings.Fields("source switch db2 " + flags)...)
		if err == nil || !strings.Contains(out, "finish the upgrade") {
			t.Fatalf("%s: %v\n%s", flags, err, out)
		}
	}
	upgraded.Insist("source", "switch", "db2")
	rig.Execute(t, db2, "CREATE TABLE d.t (a INT)")
	rig.AwaitCaughtUp(t, db1, db2)

	old.Insist("node", "transfer", "n1")
	old.Await("n1 leads", func(s admin.Status) bool { return s.Node.Leader && s.Source.Connected })
	rig.Wants(t, old.Insist("user", "list"), "cdc")
	rig.Wants(t, old.Insist("slot", "list"), "orders")
	db2.Kill()
	old.Insist("source", "failover")
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (1)")
	c.AwaitExecuted(rig.ExecutedOf(t, db1))
}
