package failover

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestSurplus writes to the old source after a failover. kingbus saves these transactions as a
// binlog file. mysqlbinlog reads the file, and the new source gets the same rows from it.
func TestSurplus(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1"})
	c := rig.NewCluster(t, dir, one, 1)
	two := mysqltest.Start(t, mysqltest.Options{Name: "db2"})
	c.Follow(ctx, two, "n1")
	secret := filepath.Join(dir, "manager.pw")
	if err := os.WriteFile(secret, []byte(rig.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	n := c.AwaitLeader()
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	must := func(inst *mysqltest.Instance, sql string) {
		t.Helper()
		if err := inst.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %s: %v", inst.Name, sql, err)
		}
	}
	must(one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY, b LONGTEXT); "+
		"INSERT INTO d.t VALUES (1, 'all have it')")
	rig.AwaitCaughtUp(t, two, one)

	one.Kill()
	n.Await("the loss of the source", func(s api.Status) bool { return !s.Source.Connected })
	loss := fmt.Sprint(n.Run("source", "failover"))
	rig.Wants(t, loss, "CONFIRMED COMMITS CAN BE LOST")
	rig.ReadAdvice(t, loss).Choose("--despite loss").Follow(n.Insisting(), nil)
	must(two, "INSERT INTO d.t VALUES (2, 'only the new source has it')")
	if err := one.Start(ctx); err != nil {
		t.Fatal(err)
	}
	awaitLastFence(t, n, one)
	// The transactions are in three files. One is larger than a packet, and the last file has no
	// checksums.
	must(one, `SET GLOBAL super_read_only = OFF; SET GLOBAL read_only = OFF;
		INSERT INTO d.t VALUES (3, 'surplus'); FLUSH BINARY LOGS;
		CREATE TABLE d.more (a INT PRIMARY KEY); INSERT INTO d.t VALUES (4, REPEAT('x', 17 << 20));
		SET GLOBAL binlog_checksum = NONE; INSERT INTO d.more VALUES (5); DELETE FROM d.t WHERE a = 3`)
	fails := func(want string, args ...string) string {
		t.Helper()
		out, err := n.Run(args...)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v\n%s\nwant %q", strings.Join(args, " "), err, out, want)
		}
		return out
	}
	file := filepath.Join(dir, "surplus.binlog")
	fails("it still accepts writes", "server", "surplus", "db1", "--out", file)
	refusal := fails("`kingbus server surplus db1`", "server", "rejoin", "db1")
	surplus := rig.ExecutedOf(t, one).Subtract(rig.ExecutedOf(t, two))
	t.Log(rig.ReadAdvice(t, refusal).Choose("server surplus").Follow(n.Insisting("--out", file), nil))
	fails("exists already", "server", "surplus", "db1", "--out", file)

	read, err := two.Tool(ctx, "mysqlbinlog", "--verify-binlog-checksum", "--skip-gtids", file).Output()
	if err != nil {
		t.Fatalf("mysqlbinlog: %v", err)
	}
	replay := two.Tool(ctx, "mysql", "--user=root", "--socket="+two.Socket, "--max-allowed-packet=64M")
	replay.Stdin = strings.NewReader(string(read))
	if out, err := replay.CombinedOutput(); err != nil {
		t.Fatalf("replay: %v\n%s", err, out)
	}
	must(one, "SET GLOBAL super_read_only = OFF; SET GLOBAL read_only = OFF; SET sql_log_bin = OFF; "+
		"INSERT INTO d.t VALUES (2, 'only the new source has it')")
	if diff, err := mysqltest.CompareTables(ctx, one, two); err != nil || diff != "" {
		t.Errorf("the new source got other rows from the file: %s %v", diff, err)
	}
	saved := transactionsIn(t, two, file)
	if !saved.Equal(surplus) || surplus.Count() != 5 {
		t.Errorf("the file has the transactions %s, want the 5 of %s", saved, surplus)
	}
}

// awaitLastFence waits until the leader has fenced a former source, and will not do so again.
func awaitLastFence(t *testing.T, leader *rig.Node, former *mysqltest.Instance) {
	t.Helper()
	awaitFenceRecorded(t, leader, former)
	rig.AwaitValue(t, former, "SELECT @@GLOBAL.super_read_only", "1")
}

func awaitFenceRecorded(t *testing.T, leader *rig.Node, former *mysqltest.Instance) {
	t.Helper()
	line := regexp.MustCompile(`is no longer pending".* server=` + former.Name + "\n")
	wait.For(t, "the last fence of "+former.Name, func() error {
		log, err := os.ReadFile(leader.Log)
		return cmp.Or(err, wait.That(line.Match(log), "it is pending"))
	})
}

// transactionsIn returns the GTIDs that mysqlbinlog finds in a file.
func transactionsIn(t *testing.T, inst *mysqltest.Instance, file string) (found gtid.Set) {
	t.Helper()
	text, err := inst.Tool(t.Context(), "mysqlbinlog", "--base64-output=decode-rows", file).Output()
	if err != nil {
		t.Fatalf("mysqlbinlog: %v", err)
	}
	for _, next := range regexp.MustCompile(`GTID_NEXT= '([^']+:\d+)'`).FindAllSubmatch(text, -1) {
		g, err := gtid.ParseGTID(string(next[1]))
		if err != nil {
			t.Fatal(err)
		}
		found.Add(g)
	}
	return found
}
