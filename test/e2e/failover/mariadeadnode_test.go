package failover

import (
	"fmt"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestMariaSwitchAfterKill switches just after the leader was killed. A MariaDB replica stays with one
// node, so the old source must get one that runs.
func TestMariaSwitchAfterKill(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	x := &losses{t: t, gates: map[*mysqltest.Instance]*rig.Gate{}}
	for i := range 2 {
		x.servers = append(x.servers, rig.StartSource(t, dir, mysqltest.Options{
			Name: fmt.Sprintf("db%d", i+1), Flavour: mysqltest.MariaDB118, Args: []string{"--log-slave-updates"},
		}))
	}
	x.source = x.servers[0]
	x.c = rig.NewCluster(t, dir, x.source, 3, "--election-timeout=1s")
	secret := rig.PasswordFile(t, dir)
	for _, inst := range x.servers {
		manager := mysqltest.User{
			Name:     "manager",
			Password: rig.Password,
			Grants:   instance.MariaManageGrants + ", SET USER",
		}
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		x.c.AwaitLeader().Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	to := x.servers[1]
	rig.Execute(t, x.source, "CREATE DATABASE d")
	x.c.AwaitLeader().AwaitPeers().Insist("server", "rejoin", to.Name)
	x.awaitMaria(to)
	first := x.c.Names[0] // the first server begins with this node
	x.c.AwaitLeader().Insist("node", "transfer", first)
	for _, n := range x.c.Nodes {
		n.AwaitPeers()
	}
	x.c.Nodes[first].Kill()
	if out, err := x.c.AwaitLeader().Run("source", "switch", to.Name); err != nil {
		t.Errorf("the killed node had the port %d: %v\n%s", x.c.Nodes[first].MySQLPort, err, out)
	}
}
