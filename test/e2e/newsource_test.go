package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// TestNewSource replaces the MySQL server behind three nodes with another one. One replica reads by
// GTID, one by file and position. Both continue over the same connection. The new source has
// transactions of its own among those that kingbus already has, and its files have other names.
func TestNewSource(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	first := startSource(t, dir, mysqltest.Options{Name: "first"})
	c := newCluster(t, dir, first, 3)
	parallel := []string{"--replica-parallel-workers=4", "--replica-preserve-commit-order=ON"}
	second := startSource(t, dir, mysqltest.Options{Name: "second", Args: append(parallel, "--log-bin=other-bin")})
	byGTID := mysqltest.Start(t, mysqltest.Options{Name: "by-gtid", Args: parallel})
	byPosition := mysqltest.Start(t, mysqltest.Options{Name: "by-position"})
	reader := c.nodes["n3"]
	reader.follow(ctx, byGTID, "SOURCE_AUTO_POSITION=1")
	reader.follow(ctx, byPosition, "SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4")
	c.nodes["n2"].follow(ctx, second, "SOURCE_AUTO_POSITION=1")

	l := startLedger(t, first, 2)
	awaitRows(t, first, 100)
	l.stop()
	diverge(t, first, second)
	sessions := reader.await("two replicas", func(s admin.Status) bool { return len(s.Replicas) == 2 }).Replicas
	replaceSource(t, c, first, second)
	execute(t, second, "INSERT INTO own.t (b) VALUES ('after'), (REPEAT('large', 300000))")
	c.awaitLeader()
	execute(t, second, "FLUSH BINARY LOGS; INSERT INTO own.t (b) VALUES ('another file')")
	execute(t, second, "FLUSH BINARY LOGS; UPDATE book.late SET a = 4 WHERE a = 3")
	all := executedOf(t, second)
	c.awaitExecuted(all)
	for _, rep := range []*mysqltest.Instance{byGTID, byPosition} {
		awaitReplica(t, rep, all)
		if diff, err := mysqltest.CompareTables(ctx, second, rep); err != nil || diff != "" {
			t.Errorf("the second source and %s differ: %s %v", rep.Name, diff, err)
		}
	}
	st := reader.await("two replicas", func(s admin.Status) bool { return len(s.Replicas) == 2 })
	for i, r := range st.Replicas {
		if r.Session != sessions[i].Session {
			t.Errorf("a replica has connected again: %+v, was %+v", r, sessions[i])
		}
	}
	for i, f := range st.Stream.Files {
		if want := fmt.Sprintf("binlog.%06d", i+1); f.Name != want {
			t.Errorf("file %d is %s, want %s", i+1, f.Name, want)
		}
	}

	// The leader is killed, and the next one continues in the middle of a file.
	leader := c.awaitLeader()
	leader.kill()
	execute(t, second, "INSERT INTO own.t (b) VALUES ('another leader')")
	leader.start()
	all = executedOf(t, second)
	awaitReplica(t, byPosition, all)
	awaitReplica(t, byGTID, all)
	c.awaitExecuted(all)
	out, err := c.nodes["n1"].awaitPeers().run("verify")
	if err != nil {
		t.Errorf("verify: %v\n%s", err, out)
	}
	inspect(t, c)
}

// diverge waits until second has all transactions of first, and stops replication. Then each of the
// two servers gets transactions that the other one lacks.
func diverge(t *testing.T, first, second *mysqltest.Instance) {
	t.Helper()
	awaitCaughtUp(t, second, first)
	execute(t, second, "STOP REPLICA")
	execute(t, first, "CREATE TABLE book.late (a INT PRIMARY KEY); INSERT INTO book.late VALUES (1), (2)")
	execute(t, first, "FLUSH BINARY LOGS; INSERT INTO book.late VALUES (3)")
	execute(t, second, "CREATE DATABASE own; CREATE TABLE own.t (a INT PRIMARY KEY AUTO_INCREMENT, b LONGBLOB)")
	execute(t, second, "INSERT INTO own.t (b) VALUES ('between')")
}

// replaceSource makes the cluster follow second instead of first. kingbus refuses second while it
// lacks transactions, and names them. When second has all transactions of first, kingbus
// automatically follows it.
func replaceSource(t *testing.T, c *cluster, first, second *mysqltest.Instance) {
	t.Helper()
	lacking := executedOf(t, first).Subtract(executedOf(t, second))
	leader := c.awaitLeader()
	leader.insist("source", "stop")
	leader.insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(second.Port), "--user=repl",
		"--password-file", passwordFile(t, c.dir))
	leader.insist("source", "start")
	c.watchLeader(leader, "the refusal", func(s admin.Status) bool {
		return strings.Contains(s.Source.Error, "lacks transactions that kingbus has: "+lacking.String())
	})
	execute(t, second, "START REPLICA")
	awaitReplica(t, second, union(executedOf(t, first), executedOf(t, second)))
	execute(t, second, "STOP REPLICA; RESET REPLICA ALL")
}

// awaitExecuted waits until every node has exactly the transactions of a set.
func (c *cluster) awaitExecuted(all gtid.Set) {
	c.t.Helper()
	for _, name := range c.names {
		c.nodes[name].await("all transactions in "+name, func(s admin.Status) bool {
			return s.Stream.Executed.Equal(all)
		})
	}
}

// execute runs statements on a server as root, and fails the test if one of them fails.
func execute(t *testing.T, inst *mysqltest.Instance, sql string) {
	t.Helper()
	if err := inst.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %s: %v", inst.Name, sql, err)
	}
}

func union(a, b gtid.Set) gtid.Set {
	a = a.Clone()
	a.AddSet(b)
	return a
}

// endOf returns the file and the position at which the binlog of a server ends.
func endOf(t *testing.T, inst *mysqltest.Instance) string {
	t.Helper()
	rows, err := inst.Query(t.Context(), "SHOW BINARY LOG STATUS")
	if err != nil {
		t.Fatal(err)
	}
	return rows[0][0] + ":" + rows[0][1]
}

// executedOf returns the executed GTIDs of a server.
func executedOf(t *testing.T, inst *mysqltest.Instance) gtid.Set {
	t.Helper()
	set, err := readExecuted(context.Background(), inst)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func readExecuted(ctx context.Context, inst *mysqltest.Instance) (gtid.Set, error) {
	text, err := inst.QueryValue(ctx, "SELECT @@GLOBAL.gtid_executed")
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseSet(text)
}
