package replication

import (
	"context"
	"fmt"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestMariaDB: a MariaDB source waits for kingbus with every commit. Two MariaDB replicas are
// semi-synchronous, one behind the source and one behind kingbus. Source and kingbus count the same
// acknowledgements: with one writer, while the replicas hang, and after that. In the end, files and
// tables are equal.
func TestMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, flavours[:1], flavours) {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			testMariaDB(t, flavour)
		})
	}
}

func testMariaDB(t *testing.T, flavour mysqltest.Flavour) {
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Flavour: flavour, Args: []string{
		"--rpl-semi-sync-master-enabled=1", "--rpl-semi-sync-master-timeout=600000",
		"--rpl-semi-sync-master-wait-point=AFTER_SYNC",
	}})
	p := rig.NewProcess(t, dir, "kingbus", src, "--semi-sync=off", "--replica-semi-sync-timeout=10m")
	p.Start()
	replica := func(name string) *mysqltest.Instance {
		args := []string{"--rpl-semi-sync-slave-enabled=1"}
		return mysqltest.Start(t, mysqltest.Options{Name: name, Flavour: flavour, Args: args})
	}
	under, direct := replica("under-kingbus"), replica("under-source")
	p.Await("the first file", func(s api.Status) bool { return s.Stream.End.File != "" })
	rig.FollowOld(ctx, t, under, p.MySQLPort, "replica", "binlog.000001")
	rig.FollowOld(ctx, t, direct, src.Port, "repl", "binlog.000001")
	same := func(when string, want map[string]string) {
		t.Helper()
		agree(t, src, p, when, want)
	}
	exec := func(sql string) {
		t.Helper()
		if err := src.Exec(ctx, sql); err != nil {
			t.Fatal(err)
		}
	}
	same("before", map[string]string{"clients": "1", "status": "ON", "no_times": "0"})
	exec("CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b LONGBLOB)")
	for i := range 50 {
		exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES (REPEAT('x', %d))", i*i*100))
	}
	same(
		"with one writer",
		map[string]string{"yes_tx": "52", "no_tx": "0", "no_times": "0", "status": "ON", "wait_sessions": "0"},
	)
	for i := range 3 {
		exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('rotates %d'); FLUSH BINARY LOGS", i))
	}
	same(
		"with rotations",
		map[string]string{"yes_tx": "55", "no_tx": "0", "no_times": "0", "status": "ON", "wait_sessions": "0"},
	)
	if out, err := under.Query(ctx, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_slave_status'"); err != nil ||
		out[0][1] != "ON" {
		t.Errorf("the replica's own status: %v, %v", out, err)
	}
	under.Pause()
	direct.Pause()
	waitFor(t, src, p, "1000")
	for i := range 3 {
		exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('hangs %d')", i))
	}
	same("while the replicas hang", map[string]string{"status": "OFF", "no_tx": "3", "no_times": "1", "yes_tx": "55"})
	waitFor(t, src, p, "600000")
	under.Resume()
	direct.Resume()
	same("after the replicas hung", map[string]string{"status": "ON", "no_tx": "3"})
	exec("INSERT INTO d.t (b) VALUES ('again')")
	same("again with one writer", map[string]string{"yes_tx": "56", "no_tx": "3", "status": "ON"})
	// The replica stops, and later receives the transactions that it has missed.
	if err := under.Exec(ctx, "STOP SLAVE"); err != nil {
		t.Fatal(err)
	}
	exec("INSERT INTO d.t (b) VALUES ('while it is away')")
	if err := under.Exec(ctx, "START SLAVE"); err != nil {
		t.Fatal(err)
	}
	rig.AwaitValue(t, under, "SELECT COUNT(*) FROM d.t", "58")
	if diff, err := mysqltest.CompareTables(ctx, src, under); err != nil || diff != "" {
		t.Errorf("source and replica differ: %s %v", diff, err)
	}
	rig.SameFiles(t, &rig.Cluster{
		Source: src, Dir: dir, Names: []string{"kingbus"}, Nodes: map[string]*rig.Node{"kingbus": {Process: p}},
	})
}
