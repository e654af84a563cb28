package failover

import (
	"os"
	"path/filepath"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestFailoverToRestored: a restore has replaced the data directory of a managed replica, so its UUID is new.
func TestFailoverToRestored(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	db1 := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	db2 := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Own: true})
	n := rig.NewCluster(t, dir, db1, 1).AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, db1, secret)
	rig.Manage(t, n, db2, secret)
	n.Insist("server", "rejoin", "db2")

	if err := db2.Stop(); err != nil {
		t.Fatal(err)
	}
	db2.UUID = "00000000-0000-4000-8000-00000000beef"
	identity := []byte("[auto]\nserver-uuid=" + db2.UUID + "\n")
	if err := os.WriteFile(filepath.Join(db2.DataDir, "auto.cnf"), identity, 0o600); err != nil {
		t.Fatal(err)
	}
	rig.Restart(t, db2)
	rig.Execute(t, db1, "CREATE DATABASE d")
	rig.AwaitCaughtUp(t, db2, db1)

	db1.Kill()
	out, err := n.Run("source", "failover", "db2", "--force", "--despite", "loss")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	rig.Wants(t, out, "db2 is the source")
	rig.Execute(t, db2, "CREATE TABLE d.t (id INT)")
}
