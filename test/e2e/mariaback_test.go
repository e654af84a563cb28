package e2e

import (
	"fmt"
	"testing"

	"kingbus/internal/managed"
	"kingbus/test/kit/mysqltest"
)

// TestMariaSwitchBack switches to a replica whose binlog has a statement of its own that changes no data, such as
// FLUSH PRIVILEGES, and back. Nobody writes in between.
func TestMariaSwitchBack(t *testing.T) {
	declare(t)
	t.Parallel()
	dir := evidence(t)
	x := &losses{t: t, gates: map[*mysqltest.Instance]*gate{}}
	for i := range 2 {
		x.servers = append(x.servers, startSource(t, dir, mysqltest.Options{
			Name: fmt.Sprintf("db%d", i+1), Flavour: mysqltest.MariaDB118, Args: []string{"--log-slave-updates"},
		}))
	}
	x.source = x.servers[0]
	x.c = newCluster(t, dir, x.source, 1)
	x.c.awaitLeader()
	secret := passwordFile(t, dir)
	for _, inst := range x.servers {
		manager := mysqltest.User{Name: "manager", Password: password, Grants: managed.MariaGrants + ", SET USER"}
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		x.c.awaitLeader().insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	one, two := x.servers[0], x.servers[1]
	execute(t, one, "CREATE DATABASE d")
	x.c.awaitLeader().insist("server", "rejoin", two.Name)
	x.awaitMaria(two)
	execute(t, two, "FLUSH PRIVILEGES")
	if out, err := x.c.awaitLeader().run("server", "rejoin", two.Name); err != nil { // to connect it to another node
		t.Errorf("rejoin: %v\n%s", err, out)
	}
	execute(t, one, "CREATE TABLE d.t (a INT)")
	x.awaitMaria(two)
	x.c.awaitLeader().insist("source", "switch", two.Name)
	if out, err := x.c.awaitLeader().run("source", "switch", one.Name); err != nil {
		t.Fatalf("the switch back: %v\n%s", err, out)
	}
	execute(t, one, "CREATE TABLE d.u (a INT)")
	x.awaitMaria(two) // it replicates again
}
