package failover

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// couple is a source and its only replica, which one node manages.
type couple struct {
	source, replica *mysqltest.Instance
	n               *rig.Node
}

func startCouple(t *testing.T, flavour mysqltest.Flavour, args ...string) couple {
	dir, grants := rig.Dir(t), instance.ManageGrants+", SYSTEM_USER"
	if flavour.MariaDB() {
		grants, args = instance.MariaManageGrants, append(args, "--log-slave-updates", "--slave-parallel-threads=4")
	}
	x := couple{
		source:  rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Flavour: flavour, Args: args}),
		replica: mysqltest.Start(t, mysqltest.Options{Name: "db2", Flavour: flavour, Args: args}),
	}
	x.n = rig.NewCluster(t, dir, x.source, 1).AwaitLeader()
	for _, inst := range []*mysqltest.Instance{x.source, x.replica} {
		manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: grants}
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		x.n.Insist(
			"server",
			"add",
			inst.Name,
			inst.Addr(),
			"--user=manager",
			"--password-file",
			rig.PasswordFile(t, dir),
		)
	}
	rig.AwaitValue(t, x.source, "SELECT @@GLOBAL.read_only", "0")
	rig.Execute(t, x.source, "CREATE DATABASE d; CREATE TABLE d.t (id SERIAL, body BLOB)")
	x.n.Insist("server", "rejoin", "db2")
	rig.AwaitValue(t, x.replica, "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'd'", "1")
	return x
}

// stallingPort returns a port that leads to another one. Each connection falls silent after 500 kB.
func stallingPort(t *testing.T, to int) int {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var group sync.WaitGroup
	group.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			defer c.Close()
			if s, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", to)); err == nil {
				defer s.Close()
				group.Go(func() { _, _ = io.Copy(s, c) })
				group.Go(func() { _, _ = io.CopyN(c, s, 500_000) })
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		group.Wait()
	})
	return l.Addr().(*net.TCPAddr).Port
}

// TestMidTransaction loses the source while its only replica has half of a transaction. The first failover succeeds.
func TestMidTransaction(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cases := []struct {
		name    string
		flavour mysqltest.Flavour
		// direct means that the replica reads from the source. unstored means that kingbus lacks the transaction.
		direct, unstored bool
	}{
		{name: "mysql"},
		{name: "mariadb", flavour: mysqltest.MariaDB118},
		{name: "mysql-unstored", direct: true, unstored: true},
		{name: "mysql-direct", direct: true},
		{name: "mariadb-direct", flavour: mysqltest.MariaDB1011, direct: true},
		{name: "mariadb-unstored", flavour: mysqltest.MariaDB1011, direct: true, unstored: true},
	}
	for _, tc := range cases[:need.More(t, 3, len(cases))] {
		t.Run(tc.name, func(t *testing.T) {
			x := startCouple(t, tc.flavour)
			x.n.Insist("config", "set", "failover=follow") // only the failover may move the replica
			options, ssl := fmt.Sprint("SOURCE_PORT = ", stallingPort(t, x.n.MySQLPort)), "1"
			if tc.direct {
				ssl = "0"
				options = fmt.Sprintf("SOURCE_PORT = %d, SOURCE_USER = 'manager', SOURCE_PASSWORD = '%s'",
					stallingPort(t, x.source.Port), rig.Password)
			}
			change := "SET GLOBAL replica_net_timeout = 3600; " +
				"CHANGE REPLICATION SOURCE TO SOURCE_CONNECTION_AUTO_FAILOVER = 0, " + options
			if tc.flavour.MariaDB() {
				change = "CHANGE MASTER TO MASTER_SSL = " + ssl + ", " +
					strings.ReplaceAll(options, "SOURCE_", "MASTER_")
			}
			rig.Execute(t, x.replica, "STOP REPLICA; "+change+"; START REPLICA")
			want := "100"
			if tc.unstored {
				want = "0"
				x.n.Insist("source", "stop")
			}
			before := x.n.Await("the status", func(api.Status) bool { return true }).Stream.Executed.Count()
			const row = "(REPEAT('x', 10000))"
			rig.Execute(t, x.source, "SET binlog_format = ROW; INSERT INTO d.t (body) VALUES "+row+
				strings.Repeat(", "+row, 99))
			rig.AwaitValue(t, x.replica, "SELECT COUNT(*) FROM information_schema.innodb_trx WHERE "+
				"trx_rows_modified > 10 HAVING SLEEP(0.2) = 0", "1") // InnoDB refreshes the table only after a pause
			x.n.Await(
				"the transaction",
				func(s api.Status) bool { return tc.unstored || s.Stream.Executed.Count() > before },
			)
			x.source.Kill()
			out, err := x.n.Run("source", "failover", "db2", "--despite", "loss")
			t.Log(out, err)
			got, err := x.replica.QueryValue(
				t.Context(),
				"SELECT IF(@@GLOBAL.read_only, 'read-only', COUNT(*)) FROM d.t",
			)
			if got != want {
				t.Errorf("the rows of the new source: %s, want %s: %v", got, want, err)
			}
		})
	}
}

// TestLateStop: the stop of a promotion takes effect after its switchover has failed. The server replicates again.
func TestLateStop(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := startCouple(t, mysqltest.MariaDB118)
	// The variable holds the applier in its start, where it ignores a stop. A lock would end with its session, and
	// kingbus ends the sessions after a failed promotion.
	rig.Execute(t, x.replica, `SET GLOBAL net_retry_count = 77; STOP SLAVE; SET GLOBAL init_slave =
		"BEGIN NOT ATOMIC WHILE @@GLOBAL.net_retry_count = 77 DO DO SLEEP(0.1); END WHILE; END"; START SLAVE`)
	if out, err := x.n.Run("source", "switch", "db2"); err == nil || !strings.Contains(out, "promote: db2: STOP ") {
		t.Fatalf("the switchover: %v\n%s", err, out)
	}
	rig.Execute(t, x.replica, "SET GLOBAL net_retry_count = DEFAULT")
	rig.Execute(t, x.source, "INSERT INTO d.t VALUES ()")
	rig.AwaitValue(t, x.replica, "SELECT COUNT(*) FROM d.t", "1")
}
