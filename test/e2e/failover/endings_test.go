package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestEndings ends a source in each way, while an application writes. kingbus fails over exactly when the
// verdict has said so, and no confirmed commit is lost.
func TestEndings(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := newEndings(t)
	db1, db2 := x.db1, x.db2

	t.Log("a proxy hangs, and the source answers at its managed address")
	heal := x.proxy.Shut()
	x.c.WatchLeader(x.c.Nodes["n1"], "advice about the proxy", func(s api.Status) bool {
		return strings.Contains(s.Source.NextStep, "because it answers at "+db1.Addr()) &&
			s.Source.NeedsFailover && s.Source.Verdict.Failover.Code == verdict.FailoverBlocked
	})

	t.Log("the source is stopped normally without a link, and confirms the commit that waits")
	if err := db1.Stop(); err != nil {
		t.Fatal(err)
	}
	x.awaitOperator("stopped normally")
	for _, n := range x.c.Nodes {
		n.Kill()
		if err := os.WriteFile(filepath.Join(n.Dir, "watch-ended"), nil, 0o600); err != nil { // as 0.10.0 leaves it
			t.Fatal(err)
		}
	}
	for _, n := range x.c.Nodes {
		n.Start()
	}
	n := x.awaitOperator("stopped normally")
	refusesLoss(t, n, "stopped normally")
	rig.Wants(t, n.Insist("server", "list"), "0 transactions  yes")
	heal()
	rig.Restart(t, db1)
	x.awaitVerdict(verdict.FailoverReady, db2)

	t.Log("the nodes crash, the source is stopped, and the nodes start before it")
	for _, n := range x.c.Nodes {
		n.Kill()
	}
	if err := db1.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, n := range x.c.Nodes {
		n.Start()
	}
	refusesLoss(t, x.awaitOperator("no node has watched"), "no node has watched")
	rig.Restart(t, db1)
	x.awaitVerdict(verdict.FailoverReady, db2)

	t.Log("a source that does not wait for kingbus is replaced only after a crash, and only with a setting")
	rig.Execute(t, db1, "SET GLOBAL rpl_semi_sync_source_timeout = 3600000")
	x.awaitVerdict(verdict.FailoverBlocked, db2)
	x.c.AwaitLeader().Insist("config", "set", "failover-accept-loss=after-crash")
	x.awaitVerdict(verdict.FailoverAfterCrash, db2)
	db1.Pause()
	x.awaitOperator("no node has seen a crash")
	db1.Resume()
	x.awaitVerdict(verdict.FailoverAfterCrash, db2)
	release := x.book.Hold() // no errant transaction, so db1 needs no rebuild
	db1.Kill()
	x.awaitSource(db2)
	release()

	t.Log("a rejoin ends the hour without failovers")
	x.awaitVerdict(verdict.FailoverBlocked, nil)
	rig.Restart(t, db1)
	x.c.AwaitLeader().Insist("server", "rejoin", db1.Name)
	x.awaitVerdict(verdict.FailoverReady, db1)

	t.Log("the source is stopped normally, and the link reads its binlog to the end")
	if err := db2.Stop(); err != nil {
		t.Fatal(err)
	}
	x.awaitSource(db1)
	x.book.AwaitNext()
	x.book.Stop()
	rig.AwaitCommits(t, db1)
	x.book.Check(db1, true)
}

// refusesLoss checks that a failover needs --despite loss, and that --force is not enough.
func refusesLoss(t *testing.T, n *rig.Node, reason string) {
	t.Helper()
	out, err := n.Run("source", "failover", "--force")
	if err == nil {
		t.Fatalf("the failover has gone on: %s", out)
	}
	rig.Wants(t, out+err.Error(), "db2 can become the source", "CAN BE LOST", reason, "--despite loss")
}

// endings is a cluster that follows db1 through a proxy, and manages db1 and db2 at their own addresses.
type endings struct {
	c        *rig.Cluster
	db1, db2 *mysqltest.Instance
	proxy    *rig.Gate
	book     *rig.Book
}

func newEndings(t *testing.T) *endings {
	dir := rig.Dir(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Persist: true, Args: mysqltest.Durable(
			"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295",
		)}
	}
	x := &endings{db1: rig.StartSource(t, dir, options("db1")), db2: mysqltest.Start(t, options("db2"))}
	x.proxy = rig.NewGate(t, x.db1.Addr())
	rig.Execute(t, x.db1, "SET PERSIST rpl_semi_sync_source_enabled = ON")
	x.c = rig.NewCluster(t, dir, x.db1, 3, "--source=mysql://repl@"+x.proxy.Addr(), "--source-heartbeat=500ms")
	n := x.c.AwaitOnLeader("the link", func(s api.Status) bool { return s.Source.Connected })
	rig.Wants(t, n.Insist("config", "set", "kingbus_failover=auto"), "NOT AUTOMATIC", "kingbus server add")
	rig.Execute(t, x.db1, "CREATE DATABASE d; CREATE TABLE d.t (id BIGINT NOT NULL, KEY (id)); "+
		"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app")
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, x.db1, secret)
	rig.Manage(t, n, x.db2, secret)
	n.Insist("server", "rejoin", x.db2.Name)
	rig.AwaitCaughtUp(t, x.db2, x.db1)
	x.book = rig.NewBook(t)
	x.book.StartApplication(x.db1.Addr)
	x.book.StartApplication(x.db2.Addr)
	x.awaitVerdict(verdict.FailoverReady, x.db2)
	return x
}

// awaitVerdict waits until all nodes say the same about a failover, and until writes work. to is nil if no
// server can take over.
func (x *endings) awaitVerdict(code verdict.FailoverCode, to *mysqltest.Instance) {
	x.c.T.Helper()
	for _, n := range x.c.Nodes {
		n.Await("the failover to be "+string(code), func(s api.Status) bool {
			v := s.Source.Verdict
			return v.Writes.Code == verdict.WritesFree && v.Failover.Code == code &&
				(to == nil || v.Failover.To == to.Name)
		})
	}
	x.book.AwaitNext()
}

func (x *endings) awaitSource(db *mysqltest.Instance) {
	x.c.T.Helper()
	x.c.WatchLeader(x.c.Nodes["n1"], db.Name+" to be the source", func(s api.Status) bool {
		return s.Source.Connected && strings.EqualFold(s.Source.ServerUUID, db.UUID)
	})
}

// awaitOperator waits until the leader leaves db1 to an operator, for a reason.
func (x *endings) awaitOperator(reason string) *rig.Node {
	x.c.T.Helper()
	return x.c.WatchLeader(x.c.Nodes["n1"], "advice with "+reason, func(s api.Status) bool {
		if !strings.EqualFold(s.Source.ServerUUID, x.db1.UUID) {
			x.c.T.Fatalf("kingbus has replaced db1 by %s", s.Source.Address)
		}
		return s.Source.NeedsFailover && strings.Contains(s.Source.NextStep, reason)
	})
}
