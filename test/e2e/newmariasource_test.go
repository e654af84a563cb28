package e2e

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// TestNewMariaSource kills a MariaDB source under writes, and lets another MariaDB server take its place.
// Then the leader and the new source are killed under writes, too. The transactions have two domains. A
// replica of kingbus stays connected. In the end it has every confirmed transaction, each of them once.
func TestNewMariaSource(t *testing.T) {
	declare(t)
	t.Parallel()
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			testNewMariaSource(t, flavour)
		})
	}
}

func testNewMariaSource(t *testing.T, flavour mysqltest.Flavour) {
	ctx := context.Background()
	dir := evidence(t)
	args := []string{
		"--gtid-strict-mode=ON", "--log-slave-updates=ON", "--sync-binlog=1", "--rpl-semi-sync-master-timeout=600000",
		"--rpl-semi-sync-master-wait-point=AFTER_SYNC",
	}
	first := startSource(t, dir, mysqltest.Options{Name: "first", Flavour: flavour, Args: args})
	c := newCluster(t, dir, first, 3)
	second := startSource(t, dir, mysqltest.Options{Name: "second", Flavour: flavour, Args: args})
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica", Flavour: flavour, Args: args})
	c.awaitLeader().await("the first file", func(s admin.Status) bool { return s.Stream.End.File != "" })
	followOld(ctx, t, second, c.nodes["n2"].mysqlPort, "replica", "binlog.000001")
	followOld(ctx, t, replica, c.nodes["n3"].mysqlPort, "replica", "binlog.000001")
	execute(t, first, "SET GLOBAL rpl_semi_sync_master_enabled = ON; CREATE DATABASE other; "+
		"CREATE TABLE other.t (a INT AUTO_INCREMENT PRIMARY KEY, b TEXT)")

	l := startLedger(t, first, 2)
	stop := writeDomain(t.Context(), first)
	awaitRows(t, first, 100)
	first.Kill()
	l.stop()
	stop()
	n1 := c.nodes["n1"]
	n1.insist("source", "stop") // then n1 has the last transactions of the lost source
	awaitDomains(c, second)
	execute(t, second, "STOP SLAVE; RESET SLAVE ALL; SET GLOBAL rpl_semi_sync_master_enabled = ON")
	n1.insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(second.Port), "--user=repl",
		"--password-file", passwordFile(t, dir))
	n1.insist("source", "start")

	l.continueAt(t, second, 10, 2)
	stop = writeDomain(t.Context(), second)
	more := func(n int) { t.Helper(); awaitMore(t, second, n) }
	more(100)
	leader := c.awaitLeader()
	leader.kill()
	more(50)
	leader.start()
	second.Kill()
	if err := second.Start(ctx); err != nil {
		t.Fatal(err)
	}
	execute(t, second, "SET GLOBAL rpl_semi_sync_master_enabled = ON")
	more(50)
	l.stop()
	stop()
	execute(t, second, "FLUSH BINARY LOGS; INSERT INTO other.t (b) VALUES ('the last one')")
	awaitDomains(c, second)
	awaitDomains(c, replica)
	sameTables(t, second, replica)
	l.check(t, replica)
	if out, err := c.awaitLeader().awaitPeers().run("verify"); err != nil {
		t.Errorf("verify: %v\n%s", err, out)
	}
	inspect(t, c)
}

// writeDomain writes transactions of the domain 1 until the returned function is called.
func writeDomain(ctx context.Context, inst *mysqltest.Instance) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			// After an error, the transaction may or may not be committed.
			// Without ctx, the last one ends before the writer does.
			_ = inst.Exec(context.WithoutCancel(ctx),
				"SET gtid_domain_id = 1; INSERT INTO other.t (b) VALUES (REPEAT('x', RAND() * 3000))")
			pause(ctx, 3*pace)
		}
	}()
	return func() { cancel(); <-done }
}

// awaitDomains waits until every node and a MariaDB server have the same transactions.
func awaitDomains(c *cluster, inst *mysqltest.Instance) {
	c.t.Helper()
	for _, name := range c.names {
		c.nodes[name].await("the transactions of "+inst.Name+" in "+name, func(s admin.Status) bool {
			text, err := inst.QueryValue(context.Background(), "SELECT @@GLOBAL.gtid_binlog_state")
			if err != nil {
				return false
			}
			state, err := gtid.ParseAnySet(text)
			return err == nil && state.Equal(s.Stream.Executed)
		})
	}
}

// continueAt starts writers at another server, with the given numbers.
func (l *ledger) continueAt(t *testing.T, inst *mysqltest.Instance, from, writers int) {
	t.Helper()
	l.stop()
	var ctx context.Context
	ctx, l.cancel = context.WithCancel(context.Background())
	for i := from; i < from+writers; i++ {
		execute(t, inst, fmt.Sprintf("INSERT INTO book.counter VALUES (%d, 0)", i))
		l.wg.Go(func() { l.write(ctx, inst, i) })
	}
}

// awaitMore waits until a server has n more transactions.
func awaitMore(t *testing.T, inst *mysqltest.Instance, n int) {
	t.Helper()
	from, err := inst.QueryValue(t.Context(), "SELECT COUNT(DISTINCT id) FROM book.tx")
	if err != nil {
		t.Fatal(err)
	}
	await(t, inst, fmt.Sprintf("SELECT COUNT(DISTINCT id) >= %s + %d FROM book.tx", from, n), "1")
}
