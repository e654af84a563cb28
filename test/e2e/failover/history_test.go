package failover

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestNewHistory tests docs/source.md#begin-a-new-history with real replicas. A standby that lacks the last
// transaction takes over. One replica has that transaction, and one is behind the standby.
func TestNewHistory(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, flavours[:1], flavours) {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			testNewHistory(t, flavour)
		})
	}
}

func testNewHistory(t *testing.T, flavour mysqltest.Flavour) {
	dir := rig.Dir(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Flavour: flavour, Args: []string{"--log-slave-updates=ON"}}
	}
	old, standby := rig.StartSource(t, dir, options("old")), rig.StartSource(t, dir, options("standby"))
	ahead, behind := mysqltest.Start(t, options("ahead")), mysqltest.Start(t, options("behind"))
	c := rig.NewCluster(t, dir, old, 3)
	rig.Execute(t, old, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY); INSERT INTO d.t VALUES (1)")
	for i, replica := range []*mysqltest.Instance{standby, ahead, behind} {
		n := c.Nodes[c.Names[i]]
		n.Await("the table", func(s api.Status) bool { return s.Stream.Transactions >= 3 })
		if flavour.MariaDB() {
			n.FollowMaria(t.Context(), replica)
		} else {
			n.Follow(t.Context(), replica, "SOURCE_AUTO_POSITION=1")
		}
	}
	const rows = "SELECT GROUP_CONCAT(a ORDER BY a) FROM d.t"
	rig.AwaitValue(t, behind, rows, "1")
	rig.Execute(t, behind, "STOP REPLICA")
	rig.Execute(t, old, "INSERT INTO d.t VALUES (2); FLUSH BINARY LOGS; INSERT INTO d.t VALUES (3)")
	rig.AwaitValue(t, standby, rows, "1,2,3")
	rig.Execute(t, standby, "STOP REPLICA; RESET REPLICA ALL; INSERT INTO d.t VALUES (10)")
	rig.Execute(t, old, "DELETE FROM d.t WHERE a < 3")
	rig.AwaitValue(t, ahead, rows, "3")
	old.Kill()

	n := c.Nodes["n1"]
	n.Insist("source", "stop")
	n.Insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(standby.Port), "--user=repl",
		"--password-file", rig.PasswordFile(t, dir))
	n.Insist("source", "start")
	status := n.Await("the advice", func(s api.Status) bool {
		return strings.Contains(s.Source.NextStep, "kingbus source new-history")
	})
	advice := rig.ReadAdvice(t, status.Source.NextStep).Choose("new-history")
	rig.Wants(t, advice.Follow(n.Insisting("--yes"), nil), "only in kingbus", "(1)", "never received", "none",
		"history 2 has begun")
	rig.Execute(t, behind, "START REPLICA")
	rig.AwaitValue(t, behind, rows, "1,2,3,10")
	awaitStop(t, ahead, "abandoned when history 2 began")

	leader := c.AwaitLeader()
	leader.Kill()
	leader.Start()
	rig.Execute(t, standby, "INSERT INTO d.t VALUES (11)")
	rig.Execute(t, behind, "STOP REPLICA; START REPLICA")
	rig.AwaitValue(t, behind, rows, "1,2,3,10,11")
	rig.Wants(t, n.Insist("binlog", "search", "--table=d.t", "--kind=delete"), "d.t", "(abandoned: ", "1 transaction")
	rig.Execute(t, ahead, "STOP REPLICA; START REPLICA")
	awaitStop(t, ahead, "abandoned when history 2 began")
	rig.AwaitValue(t, ahead, rows, "3")
	if out, err := c.AwaitLeader().AwaitPeers().Run("verify"); err != nil {
		t.Errorf("verify: %v\n%s", err, out)
	}
	rig.Inspect(t, c)
}

// TestDivergedSource: after a reset, the source gives the GTIDs of old transactions to new ones. A switchover
// would lose these, so the leader and a follower both refuse it.
func TestDivergedSource(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true})
	replica := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true})
	c, secret := rig.NewCluster(t, dir, src, 2), rig.PasswordFile(t, dir)
	rig.Execute(t, src, "CREATE DATABASE a; CREATE DATABASE b")
	c.Follow(t.Context(), replica, "n1")
	rig.AwaitCaughtUp(t, replica, src)
	n := c.AwaitLeader()
	rig.Manage(t, n, src, secret)
	rig.Manage(t, n, replica, secret)
	n.Insist("source", "switch", "db2", "--dry-run")
	for _, n := range c.Nodes { // only the leader judges the servers
		wait.For(t, "a finding of the source in the metrics of "+n.Name, rig.Paced(rig.PollPause, func() error {
			const want = `kingbus_findings{code="semi_sync_plugin",name="",server="db1"`
			metrics, err := n.Text(api.OpGetMetrics)
			return wait.That(strings.Contains(metrics, want), "no %s: %v", want, err)
		}))
	}

	n.Insist("source", "stop")
	rig.Execute(t, src, "RESET BINARY LOGS AND GTIDS; CREATE DATABASE c")
	n.Insist("source", "start")
	for _, n := range c.Nodes {
		wait.For(t, "the refusal of "+n.Name, rig.Paced(rig.PollPause, func() error {
			out, err := n.Run("source", "switch", "db2", "--dry-run")
			return wait.That(err != nil && strings.Contains(out, "no longer continues the binlog"), "%v: %s", err, out)
		}))
	}
}

// awaitStop waits until a replica has got error 1236 with a text.
func awaitStop(t *testing.T, replica *mysqltest.Instance, text string) {
	t.Helper()
	wait.For(t, "error 1236 at "+replica.Name, rig.Paced(rig.PollPause, func() error {
		row, err := replica.QueryRow(t.Context(), "SHOW REPLICA STATUS")
		if got := row["Last_IO_Error"]; err == nil && (!strings.Contains(got, "1236") || !strings.Contains(got, text)) {
			err = fmt.Errorf("its last error is %q", got)
		}
		return err
	}))
}
