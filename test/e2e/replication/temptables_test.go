package replication

import (
	"context"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestTemporaryTables kills the source while a session has a temporary table (statement format). The
// session can no longer drop the table. Replicas drop it when they read the format description of the
// file that the source begins after its restart, behind kingbus as behind the source. They connect in
// the middle of a file, before or after the source is back.
func TestTemporaryTables(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	d := newPair(t, "--binlog-format=STATEMENT")
	direct, behind := d.attach("replica")
	replicas := []*mysqltest.Instance{direct, behind}
	all := func(sql string) {
		t.Helper()
		for _, rep := range replicas {
			rig.Execute(t, rep, sql)
		}
	}
	const start, stop, none = "START REPLICA IO_THREAD", "STOP REPLICA IO_THREAD", "DO 0"
	for _, tc := range []struct{ name, before, down, after string }{
		{"connected all the time", stop + ";" + start, none, none},
		{"connected before the source was back", none, stop + ";" + start, none},
		{"connected after the source was back", none, stop, start},
	} {
		d.exec("INSERT INTO e2e.t (b) VALUES ('the first transaction of a file')")
		for _, rep := range replicas {
			rig.AwaitCaughtUp(t, rep, d.src)
		}
		all(tc.before)
		session, err := d.src.Session(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if err := session.Exec(ctx, "CREATE TEMPORARY TABLE e2e.tmp (a INT)"); err != nil {
			t.Fatal(err)
		}
		for _, rep := range replicas {
			rig.AwaitCaughtUp(t, rep, d.src)
			if n := temporaryTables(t, rep); n != "1" {
				t.Fatalf("%s has %s temporary tables, want 1", rep.Name, n)
			}
		}
		d.src.Kill()
		_ = session.Close() // its connection is broken
		all(tc.down)
		if err := d.src.Start(ctx); err != nil {
			t.Fatal(err)
		}
		d.exec("INSERT INTO e2e.t (b) VALUES ('after the crash')")
		all(tc.after)
		for _, rep := range replicas {
			rig.AwaitCaughtUp(t, rep, d.src)
			if n := temporaryTables(t, rep); n != "0" {
				t.Fatalf("%s: %s has %s temporary tables after a crash of its source, want 0", tc.name, rep.Name, n)
			}
		}
	}
}

// temporaryTables returns how many temporary tables the replication of a replica has open.
func temporaryTables(t *testing.T, rep *mysqltest.Instance) string {
	t.Helper()
	row, err := rep.Query(t.Context(), "SHOW GLOBAL STATUS LIKE 'Replica_open_temp_tables'")
	if err != nil {
		t.Fatal(err)
	}
	return row[0][1]
}
