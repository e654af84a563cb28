package failover

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	protocol "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestHandover runs the command of the systemd drop-in before each stop, while applications write directly, and
// through the port.
func TestHandover(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	t.Run("mysql", func(t *testing.T) {
		t.Parallel()
		plannedStops(t, mysqltest.Options{Own: true, Persist: true, Args: []string{
			"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295",
		}})
	})
	t.Run("mariadb", func(t *testing.T) {
		t.Parallel()
		args := []string{"--log-slave-updates"}
		for _, line := range append(health.MariaConfiguration(), health.MariaStartOptions()...) {
			args = append(args, "--"+strings.Replace(line, " = ", "=", 1))
		}
		plannedStops(
			t,
			mysqltest.Options{Flavour: need.More(t, mysqltest.MariaDB1011, mysqltest.MariaDB118), Args: args},
		)
	})
}

// startPair starts a node that manages the source db1 and its replica db2.
func startPair(t *testing.T, o mysqltest.Options) (n *rig.Node, one, two *mysqltest.Instance) {
	dir := rig.Dir(t)
	o.Name = "db1"
	one = rig.StartSource(t, dir, o)
	o.Name = "db2"
	two = mysqltest.Start(t, o)
	return managePair(t, dir, one, two, o.Flavour.MariaDB()), one, two
}

// managePair is startPair for servers that run.
func managePair(t *testing.T, dir string, one, two *mysqltest.Instance, maria bool, settings ...string) *rig.Node {
	grants := instance.ManageGrants + ", SYSTEM_USER"
	if maria {
		grants = instance.MariaManageGrants
	} else {
		rig.Execute(t, one, "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	}
	settings = append(settings, "--failover=auto", "--failover-delay=1h")
	n := rig.NewForwardingCluster(t, dir, one, 1, settings...).AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	for _, inst := range []*mysqltest.Instance{one, two} {
		manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: grants}
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		n.Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	rig.AwaitValue(t, one, "SELECT @@GLOBAL.read_only", "0")
	rig.Execute(t, one, rig.RepeaterSchema)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE USER app IDENTIFIED BY 'app'; "+
		"GRANT INSERT ON d.* TO app")
	n.Insist("server", "rejoin", "db2")
	rig.AwaitValue(t, two, "SELECT COUNT(*) FROM mysql.db WHERE user = 'app'", "1")
	return n
}

// migrate runs a series of short DDL statements, and then a write that takes some seconds.
func migrate(ctx context.Context, c *protocol.Client, seconds int) error {
	for i := range 20 {
		if err := c.ExecAll(ctx, "DO SLEEP(0.1)", fmt.Sprintf("CREATE TABLE m%d (id INT)", i)); err != nil {
			return err
		}
	}
	_, err := c.Exec(ctx, fmt.Sprintf("INSERT INTO m19 VALUES (SLEEP(%d))", seconds))
	return err
}

func plannedStops(t *testing.T, o mysqltest.Options) {
	n, one, two := startPair(t, o)
	book := rig.NewBook(t)
	for _, inst := range []*mysqltest.Instance{one, one, one, two} {
		address := inst.Addr()
		book.StartApplication(func() string { return address })
	}
	awaitCandidate := func(name string) {
		wait.For(t, name+" as a candidate", func() error {
			_, err := n.Run("source", "switch", name, "--dry-run")
			return err
		})
	}
	stop := func(inst *mysqltest.Instance, want ...string) {
		t.Helper()
		out, err := n.Run("server", "handover", inst.Name)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		rig.Wants(t, out, want...)
		if err := inst.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	book.AwaitNext()
	repeating := rig.Repeating{TLS: 2, Plain: 2, Addresses: []string{n.PrimaryListen}}
	if o.Flavour == mysqltest.MariaDB1011 { // it has no certificate
		repeating.TLS = 0
	}
	repeaters := repeating.Start(t)
	awaitCandidate("db2")
	stop(one, "db2 is the source, and db1 can stop")
	book.AwaitNext()
	repeaters.Check(two, "a handover")
	awaitCandidate("db1")

	// The handover waits for a migration, and for the long write at its end. After a minute, that write costs only its
	// own connection. The other statements through the port still get their responses.
	long, err := protocol.Dial(t.Context(), rig.RepeaterLogin(n.PrimaryListen, false))
	if err != nil {
		t.Fatal(err)
	}
	defer long.Close()
	seconds := need.More(t, 5, 600)
	ended := make(chan error, 1)
	go func() { ended <- migrate(t.Context(), long, seconds) }()
	rig.AwaitValue(t, two, "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = 'm0'", "1")
	outlasts, want, rows := seconds > 60, "db2 can stop", "1"
	if outlasts {
		want, rows = "cut off: 1", "0"
	}
	stop(two, "db1 is the source", want)
	if err := <-ended; (err != nil) != outlasts {
		t.Errorf("the migration has ended with %v", err)
	}
	rig.AwaitValue(t, one, "SELECT COUNT(*) FROM blog.m19", rows)
	book.AwaitNext()
	repeaters.Check(one, "a handover during a long write")
	awaitCandidate("db2")

	if need.More(t, false, true) {
		n.Insist("config", "set", "failover=off")
		stop(one, "sessions of its applications were ended")
		repeaters.Check(one, "a stop of the source without a switchover")
		n.Insist("config", "set", "failover=auto")
	}
	repeaters.Stop()

	// The shutdown must not confirm the commits that wait.
	n.Insist("source", "stop")
	const waiting = "SELECT COUNT(*) >= 3 AND MAX(state LIKE '%semi-sync%') FROM information_schema.processlist " +
		"WHERE info LIKE 'INSERT%' AND time > 1"
	rig.AwaitValue(t, one, waiting, "1")
	confirmed := book.Count()
	stop(one, "sessions of its applications were ended", "is stopped")
	if more := book.Count() - confirmed; more > 0 {
		t.Errorf("%d commits were confirmed without an acknowledgement", more)
	}
	n.Insist("source", "start")
	book.AwaitNext()
	book.Stop()
	book.Check(one, true)
}
