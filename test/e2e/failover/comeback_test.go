package failover

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestComeback: a crashed source comes back by itself. A replica that got its last transaction directly is refused,
// also after the reuse of the GTID. A write after the restart needs an operator, whose rewind survives crashes.
func TestComeback(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := startComeback(t, mysqltest.Options{})
	x.run()
	x.failed()
}

// TestComebackMaria does the same with MariaDB.
func TestComebackMaria(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	if need.More(t, false, true) { // TestUnattended rewinds a MariaDB in each run
		startComeback(t, mysqltest.Options{Flavour: mysqltest.MariaDB118}).run()
	}
}

type comeback struct {
	t                *testing.T
	dir, secret      string
	maria            bool
	c                *rig.Cluster
	n                *rig.Node // a node that stays up
	one, two, direct *mysqltest.Instance
}

func startComeback(t *testing.T, o mysqltest.Options) *comeback {
	x := &comeback{t: t, dir: rig.Dir(t), maria: o.Flavour.MariaDB()}
	x.secret, o.Persist, o.Own = rig.PasswordFile(t, x.dir), true, true
	grants := instance.ManageGrants + ", SYSTEM_USER, " + instance.CloneGrants
	semiSync := "SET GLOBAL rpl_semi_sync_source_enabled = "
	o.Args = []string{
		"--plugin-load-add=semisync_source.so;mysql_clone.so", "--rpl-semi-sync-source-timeout=4294967295",
	}
	if x.maria {
		grants = instance.MariaManageGrants
		semiSync = "SET GLOBAL rpl_semi_sync_master_enabled = "
		o.Args = []string{
			"--read-only=ON", "--log-slave-updates", "--rpl-semi-sync-master-enabled=ON",
			"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
		}
	}
	o.Args = append(o.Args, "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1")
	start := func(name string) *mysqltest.Instance {
		o.Name = name
		s := rig.StartSource(t, x.dir, o)
		like := instance.Of(nil, x.maria)
		manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: grants + ", " + like.RewindGrants()}
		if err := s.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		return s
	}
	x.one, x.two, x.direct = start("db1"), start("db2"), start("db3")
	if !x.maria {
		rig.Execute(t, x.one, semiSync+"ON")
	}
	rig.Execute(t, x.direct, semiSync+"OFF")
	x.c = rig.NewCluster(
		t,
		x.dir,
		x.one,
		3,
		"--rejoin=rewind",
		"--reads-user=manager",
		"--reads-password-file="+x.secret,
	)
	x.n = x.c.AwaitLeader()
	rig.Execute(t, x.one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY, b LONGBLOB)")
	x.add(x.one)
	x.add(x.two)
	x.n.Insist("server", "rejoin", "db2")
	change := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %d, SOURCE_USER = 'repl', " +
		"SOURCE_PASSWORD = '%s', SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1; START REPLICA"
	if x.maria {
		change = "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %d, MASTER_USER = 'repl', " +
			"MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos; START REPLICA"
	}
	rig.Execute(t, x.direct, fmt.Sprintf(change, x.one.Port, rig.Password))
	return x
}

func (x *comeback) add(s *mysqltest.Instance) {
	x.n.Insist("server", "add", s.Name, s.Addr(), "--user=manager", "--password-file", x.secret)
}

// says waits until a command prints a text, whatever its exit code is.
func (x *comeback) says(line, want string) (out string) {
	x.t.Helper()
	wait.For(x.t, "`"+line+"` to say "+want, rig.Paced(rig.CommandPause, func() error {
		out, _ = x.n.Run(strings.Fields(line)...)
		return wait.That(strings.Contains(out, want), "%s", out)
	}))
	x.t.Logf("kingbus %s\n%s", line, out)
	return out
}

// awaitWatched waits until a crash of db1 would be seen.
func (x *comeback) awaitWatched() {
	x.c.AwaitOnLeader("a witness and a candidate", func(s api.Status) bool {
		v := s.Source.Verdict
		return v != nil && v.Failover.To == "db2" && v.Loss.Code == verdict.LossNothing &&
			v.Loss.Names(verdict.ExceptUnseenStop, false)
	})
}

// replace kills db1, and fails over.
func (x *comeback) replace() {
	x.one.Kill()
	x.n.Await("the crash", func(s api.Status) bool {
		loss := s.Source.Verdict.Loss // this exception is for a source that may run
		return loss.Code == verdict.LossNothing && !loss.Names(verdict.ExceptSemiSyncOff, false)
	})
	x.n.Insist("source", "failover", "db2")
}

func (x *comeback) startOne() {
	if err := x.one.Start(x.t.Context()); err != nil {
		x.t.Fatal(err)
	}
}

// awaitBack waits until db1 is a replica after a rewind, and compares its tables.
func (x *comeback) awaitBack(id uint64) {
	x.n.Await("the end of the rewind", func(s api.Status) bool {
		return s.Rewinds != nil && s.Rewinds.Last.ID == id && s.Rewinds.Last.Step == roster.RewindDone
	})
	awaitReads(x.t, x.n, x.one, "")
	rig.AwaitValue(x.t, x.one, "SELECT COUNT(*) FROM d.t", fmt.Sprint(id-1))
	rig.SameTables(x.t, x.one, x.two)
}

func (x *comeback) run() {
	x.byItself()
	x.reuse()
	x.byOperator()
}

func (x *comeback) byItself() {
	t := x.t
	x.awaitWatched()
	x.n.Insist("source", "stop")
	for _, n := range x.c.Fit() {
		n.Await("the end of the link", func(s api.Status) bool { return !s.Source.Connected })
	}
	var client sync.WaitGroup
	client.Go(func() {
		if x.one.Exec(t.Context(), "INSERT INTO d.t VALUES (1, 'unconfirmed')") == nil {
			t.Error("the commit was confirmed")
		}
	})
	rig.AwaitValue(t, x.direct, "SELECT COUNT(*) FROM d.t", "1")
	rig.Execute(t, x.direct, "STOP REPLICA; RESET REPLICA ALL")
	x.replace()
	client.Wait()
	if !x.maria { // until the rewind, a node has no reason to refuse the GTIDs of another server
		x.connectDirect()
		rig.AwaitValue(t, x.direct, "SELECT service_state FROM performance_schema.replication_connection_status", "ON")
	}
	x.startOne()
	if x.maria {
		list := x.says("server list", "`kingbus finding accept mariadb_rewind`")
		rig.ReadAdvice(x.t, list).Choose("accept mariadb_rewind").Follow(x.n.Insisting(), nil)
	}
	x.awaitBack(1)
	if !x.maria {
		x.awaitRefusal()
	}
	rig.Wants(t, x.n.Insist("server", "rejoin", "db1", "--rebuild"), "db1 is a replica of kingbus")
	for _, n := range x.c.Fit() {
		rig.Wants(t, n.Insist("server", "rewinds", "1", "--out", "-"), "unconfirmed")
	}
}

const rewoundText = "transactions that a rewind has removed"

// connectDirect makes db3 a replica of kingbus.
func (x *comeback) connectDirect() {
	rig.Execute(x.t, x.direct, "STOP REPLICA; RESET REPLICA ALL")
	if x.maria {
		x.n.FollowMaria(x.t.Context(), x.direct)
	} else {
		x.n.Follow(x.t.Context(), x.direct, "SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1")
	}
}

func (x *comeback) awaitRefusal() {
	wait.For(x.t, "the refusal of db3", func() error {
		state, err := x.direct.QueryRow(x.t.Context(), "SHOW REPLICA STATUS")
		return cmp.Or(err, wait.That(strings.Contains(fmt.Sprint(state), rewoundText), "%v", state))
	})
}

// reuse makes db1 the source. No application has written meanwhile.
func (x *comeback) reuse() {
	t := x.t
	x.n.Insist("source", "switch", "db1")
	rig.Execute(t, x.one, "INSERT INTO d.t VALUES (2, 'the same GTID')")
	rig.AwaitValue(t, x.two, "SELECT COUNT(*) FROM d.t", "1")
	x.n.Insist("server", "rejoin", "db2") // a good replica connects with that GTID
	x.connectDirect()
	x.awaitRefusal()
	x.add(x.direct)
	x.says("source switch db3 --dry-run", rewoundText)
	x.says("server rejoin db3", rewoundText)
	x.n.Insist("server", "remove", "db3")
}

func (x *comeback) byOperator() {
	t := x.t
	x.awaitWatched()
	x.n.Insist("config", "set", "rejoin=off")
	x.replace()
	x.startOne()
	open, shut := "rpl_semi_sync_source_enabled = OFF, read_only = OFF", "super_read_only = ON"
	if x.maria {
		open, shut = "rpl_semi_sync_master_enabled = OFF", "read_only = ON"
	}
	// The fence may end the session, also after the commit. A second write would exceed the limit of a rewind.
	wait.For(t, "a write after the restart", func() error {
		return x.one.Exec(t.Context(), "SET GLOBAL "+open+"; SET SESSION TRANSACTION READ WRITE; "+
			"INSERT IGNORE d.t WITH RECURSIVE n (a) AS (SELECT 3 UNION ALL SELECT a + 1 FROM n WHERE a < 450) "+
			"SELECT a, RANDOM_BYTES(1024) FROM n; SET GLOBAL "+shut)
	})
	x.n.Insist("config", "set", "rejoin=rewind")
	x.says("check --all", "it may have written some after its restart")
	x.says("server rejoin db1", "db1 --rewind`")
	x.says("server rejoin db1 --rewind --dry-run", "nothing was changed")

	leader := x.c.AwaitLeader()
	for _, n := range x.c.Fit() {
		if n != leader {
			x.n = n
		}
	}
	var command sync.WaitGroup
	defer command.Wait()
	command.Go(func() { t.Log(x.n.Run("server", "rejoin", "db1", "--rewind")) }) // the crashes may interrupt it
	x.n.Await("the rewind", func(s api.Status) bool { return s.Rewinds != nil && s.Rewinds.Last.ID == 2 })
	leader.Kill()
	x.one.Kill()
	x.says("server rewinds", "operator")
	x.startOne()
	command.Wait() // its rejoin ends the sessions on db1, including those of this test
	x.awaitBack(2)
	x.n.Insist("server", "rewinds", "2", "--out", filepath.Join(x.dir, "saved.binlog"))
	x.says("events", "`kingbus server rewinds 2`")
}

// failed: a row differs from the binlog. The server gets no reads until it is rebuilt, also at another address.
func (x *comeback) failed() {
	t := x.t
	rig.AwaitCaughtUp(t, x.one, x.two)
	rig.Execute(t, x.one, "FLUSH PRIVILEGES") // with a removed GTID, which is no reason to refuse db1
	x.n.Insist("server", "rejoin", "db1")
	rig.Execute(t, x.one, "SET GLOBAL super_read_only = OFF; INSERT INTO d.t VALUES (3, 'logged'); "+
		"SET sql_log_bin = 0; UPDATE d.t SET b = 'not logged' WHERE a = 3")
	x.says("server rejoin db1 --rewind", "rewind 3 has failed")
	x.n.Insist("user", "add", "reader", "--privileges", "select", "--password-file", x.secret)
	x.n.Insist("config", "set", fmt.Sprintf("reads-from=localhost:%d", x.one.Port))
	read := func() error {
		c, err := x.n.LoginAs(t.Context(), "reader", rig.Password)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		_, err = c.Query(t.Context(), "SELECT a FROM d.t")
		return err
	}
	rig.Wants(t, fmt.Sprint(read()), "db1: rewind ")
	defer rig.Supervise(t, x.one)()
	x.says("server rejoin db1 --rewind --rebuild", "db1 is a replica of kingbus")
	wait.For(t, "forwarded reads", read)
	rig.SameTables(t, x.one, x.two)
}
