package apps

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/apptest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestMaintenance patches two machines that ask at the same time, while an application writes. Then it loses the third.
func TestMaintenance(t *testing.T) {
	need.NoRace(t)
	flavours := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, flavours[:1], flavours) {
		t.Run(string(flavour), func(t *testing.T) {
			rig.Declare(t)
			t.Parallel()
			s := apptest.NewSite(t, flavour)
			app := mysqltest.User{Name: "app", Password: "App-1-secret"}
			rig.Execute(t, s.Source, "CREATE USER app IDENTIFIED BY 'App-1-secret'; GRANT ALL ON book.* TO app")
			for _, n := range s.Nodes { // only the hosts can resolve their names
				n.PrimaryListen = n.Host.Address + ":3306"
			}
			ledger := rig.StartLedgerThrough(t, s.Cluster, app, 20*time.Millisecond, func(time.Duration) {})
			ledger.AwaitConfirmed(t, 10)
			patchBoth(t, s)
			ledger.AwaitConfirmed(t, ledger.Confirmed()+10)
			ledger.Stop()
			ledger.Check(t, s.Source)
			s.CompareServers()
			loseThird(t, s)
		})
	}
}

func patchBoth(t *testing.T, s *apptest.Site) {
	n1, n2 := s.Nodes["n1"], s.Nodes["n2"]
	runtime := t.TempDir()
	holdsBackups := func() error {
		_, err := os.Stat(filepath.Join(runtime, "maintenance"))
		return err
	}
	n1.Env = append(n1.Env, "RUNTIME_DIRECTORY="+runtime)
	n1.Insist("node", "transfer", "n1")
	rig.Wants(t, n1.Insist("maintenance"), "db2 is the source now", "is the leader now", "n1 is safe to restart")
	second := make(chan string, 1)
	go func() {
		out, err := n2.Run("maintenance")
		second <- fmt.Sprint(out, err)
	}()
	if out, err := s.Node.Run("switchover", "db1"); err == nil || !strings.Contains(out, "in maintenance") {
		t.Errorf("a switchover to the machine: %v: %s", err, out)
	}
	restart := func(n *rig.Node, db *mysqltest.Instance) {
		n.Stop()
		rig.Restart(t, db)
		n.Start()
		n.AwaitPeers()
	}
	restart(n1, s.Source)
	rig.Wants(t, s.Node.Insist("check", "--goal=no-loss"), "[maintenance]")
	select {
	case out := <-second:
		t.Fatalf("the restart of the services has let the next machine begin: %s", out)
	default:
	}
	wait.For(t, "the file for the backup timer", holdsBackups)
	n1.Insist("maintenance", "--end")
	if holdsBackups() == nil {
		t.Error("the backup timer stays off after the maintenance")
	}
	rig.Wants(t, <-second, "waiting for the end of the maintenance of n1", "db1 is the source now", "<nil>")
	restart(n2, s.Replica)
	n2.Insist("maintenance", "--end")
	n1.Insist("maintenance", "--wait")
	s.AwaitHealth()
}

func loseThird(t *testing.T, s *apptest.Site) {
	n2 := s.Nodes["n2"]
	s.Node.Insist("maintenance", "--limit=1s")
	s.Node.Kill()
	out, err := n2.Run("maintenance")
	if err == nil {
		t.Fatalf("the majority would go: %s", out)
	}
	rig.Wants(t, out, "only 1 of 3 voters", "kingbus node remove n3", "--despite majority,replica")
	n2.Insist("node", "remove", "n3")
	findings := func() string { return n2.Insist("check", "--goal=no-loss") }
	rig.Wants(t, findings(), "the peer secret, the shared tokens, the archive's key, the passwords", "[removed_node]")
	n2.Insist("server", "rotate-password", "--backups", "--user=dba", "--yes", "--password-file",
		rig.PasswordFile(t, t.TempDir()))
	rig.Wants(t, findings(), "the passwords at the MySQL servers [removed_node]") // n3 could read the new ones
	n2.Insist("node", "remove", "n3", "--wiped")
	if out := findings(); strings.Contains(out, "[removed_node]") || strings.Contains(out, "[maintenance]") {
		t.Errorf("after the removal:\n%s", out)
	}
	s.Nodes["n1"].Kill()
	if out, err := n2.Run("maintenance", "--wait"); err == nil || !strings.Contains(out, "it is unknown whether") {
		t.Errorf("a node without a majority: %v: %s", err, out)
	}
	if out, err := n2.Run("maintenance"); err == nil || !strings.Contains(out, "no majority of the nodes responds") {
		t.Errorf("a maintenance without a majority: %v: %s", err, out)
	}
}
