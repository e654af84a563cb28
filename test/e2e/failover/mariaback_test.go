package failover

import (
	"fmt"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestMariaSwitchBack switches to a replica whose binlog has a statement of its own that changes no data, such as
// FLUSH PRIVILEGES, and back. Nobody writes in between.
func TestMariaSwitchBack(t *testing.T) {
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
	x.c = rig.NewCluster(t, dir, x.source, 1)
	x.c.AwaitLeader()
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
	one, two := x.servers[0], x.servers[1]
	rig.Execute(t, one, "CREATE DATABASE d")
	x.c.AwaitLeader().Insist("server", "rejoin", two.Name)
	x.awaitMaria(two)
	rig.Execute(t, two, "FLUSH PRIVILEGES")
	if out, err := x.c.AwaitLeader().Run("server", "rejoin", two.Name); err != nil { // to connect it to another node
		t.Errorf("rejoin: %v\n%s", err, out)
	}
	rig.Execute(t, one, "CREATE TABLE d.t (a INT)")
	x.awaitMaria(two)
	x.c.AwaitLeader().Insist("source", "switch", two.Name)
	if out, err := x.c.AwaitLeader().Run("source", "switch", one.Name); err != nil {
		t.Fatalf("the switch back: %v\n%s", err, out)
	}
	rig.Execute(t, one, "CREATE TABLE d.u (a INT)")
	x.awaitMaria(two) // it replicates again
}
