package failover

import (
	"fmt"
	"slices"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestBusyMaria changes the leader and the source while several applications commit. Their commits block SHOW
// BINARY LOGS and SHOW BINLOG EVENTS until the new link acknowledges, so kingbus must send neither.
func TestBusyMaria(t *testing.T) {
	rig.Declare(t)
	x, book := busyMaria(t)
	listings := func() (counts []string) {
		for _, inst := range x.servers {
			n, err := inst.QueryValue(t.Context(), "SELECT SUM(variable_value) FROM information_schema.global_status "+
				"WHERE variable_name IN ('COM_SHOW_BINLOGS', 'COM_SHOW_BINLOG_EVENTS')")
			if err != nil {
				t.Fatal(err)
			}
			counts = append(counts, n)
		}
		return counts
	}
	change := func(args ...string) {
		before := listings()
		book.Longest()
		x.c.AwaitLeader().Insist(args...)
		x.c.AwaitOnLeader("the source to wait", sourceWaits)
		book.AwaitNext()
		t.Logf("%s: commits paused for %s", args, book.Longest())
		if after := listings(); !slices.Equal(after, before) {
			t.Errorf("%s: the servers have counted %s such statements; before: %s", args, after, before)
		}
	}
	for round := range 4 {
		leader := x.c.AwaitLeader().AwaitPeers()
		change("node", "transfer", x.c.Names[(slices.Index(x.c.Names, leader.Name)+1)%3])
		to := x.servers[(round+1)%2]
		x.awaitMaria(to)
		x.mu.Lock()
		x.source = to
		x.mu.Unlock()
		change("source", "switch", to.Name)
	}
}

func sourceWaits(s admin.Status) bool { return s.Source.SemiSync.State == semisync.StateWaiting }

// busyMaria starts three nodes, a source with strict semi-sync, a replica and eight applications.
func busyMaria(t *testing.T) (*losses, *rig.Book) {
	t.Helper()
	dir := rig.Dir(t)
	x := &losses{t: t}
	for i := range 2 {
		x.servers = append(x.servers, rig.StartSource(t, dir, mysqltest.Options{
			Name: fmt.Sprintf("db%d", i+1), Flavour: mysqltest.MariaDB118, Args: []string{
				"--read-only=ON", "--log-slave-updates", "--rpl-semi-sync-master-enabled=ON", "--sync-binlog=1",
				"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
			},
		}))
	}
	x.source = x.servers[0]
	x.c = rig.NewCluster(t, dir, x.source, 3)
	secret := rig.PasswordFile(t, dir)
	for _, inst := range x.servers {
		manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: mysqlctl.MariaGrants + ", SET USER"}
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		x.c.AwaitLeader().Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	rig.AwaitValue(t, x.source, "SELECT @@GLOBAL.read_only", "0")
	rig.Execute(t, x.source, "CREATE DATABASE d; CREATE TABLE d.t (id BIGINT NOT NULL, KEY (id)) ENGINE = InnoDB; "+
		"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app")
	x.c.AwaitOnLeader("the source to wait", sourceWaits).AwaitPeers().Insist("server", "rejoin", x.servers[1].Name)
	book := rig.NewBook(t)
	for range 8 {
		book.StartApplication(func() string { return x.now().Addr() })
	}
	book.AwaitNext()
	return x, book
}
