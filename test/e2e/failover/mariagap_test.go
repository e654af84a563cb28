package failover

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestMariaBinlogGap promotes a replica whose binlog had stopped until a restart. Applications already wait there.
func TestMariaBinlogGap(t *testing.T) {
	rig.Declare(t)
	const busy = "INSERT INTO d.other VALUES (1);"
	const idle = "SET gtid_domain_id = 1;" + busy + "SET gtid_domain_id = 0;"
	for _, flavour := range mysqltest.MariaDBs(t) {
		for _, c := range []struct {
			name, before, gap, after string
			kill                     bool
		}{
			{"idle", idle, idle + idle + busy, busy, false},
			{"failover", idle, idle + busy, "DO 0", true},
			{"new domain", busy, idle + busy, "DO 0", false},
		} {
			t.Run(string(flavour)+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				x, book := strictMaria(t, flavour), rig.NewBook(t)
				old, next := x.source, x.servers[1]
				rig.Execute(t, old, "CREATE TABLE d.other (a INT);"+c.before)
				x.awaitMaria(next)
				repair := stopBinlog(t, next)
				rig.Execute(t, old, c.gap)
				x.awaitMaria(next)
				command := []string{"source", "switch", next.Name}
				if c.kill {
					old.Kill()
					command = []string{"source", "failover"}
					out, err := x.c.Nodes[x.c.Names[0]].Run(command...)
					if err == nil || !strings.Contains(out, "has stopped writing its binlog") {
						t.Errorf("the failover: %v\n%s", err, out)
					}
				}
				repair()
				if !c.kill {
					x.c.AwaitLeader().Insist("server", "rejoin", next.Name)
					rig.Execute(t, old, c.after)
					x.awaitMaria(next)
				}
				for range 3 {
					startEager(book, next)
				}
				x.c.Nodes[x.c.Names[0]].Insist(command...)
				x.source = next
				x.c.AwaitOnLeader("the source to wait", sourceWaits)
				book.AwaitNext()
				leader := x.c.AwaitLeader().AwaitPeers()
				leader.Insist("node", "transfer", x.c.Names[(slices.Index(x.c.Names, leader.Name)+1)%3])
				x.c.AwaitOnLeader("the source to wait", sourceWaits)
				book.AwaitNext()
				book.Stop()
				commitAcrossLinks(t, x.c, next, busy)
				rig.Execute(t, next, idle)
				if c.kill {
					rig.Restart(t, old)
					x.c.AwaitLeader().Insist("server", "rejoin", old.Name)
				}
				x.awaitMaria(old)
				book.Check(old, true)
				const count = "SELECT COUNT(*) FROM d.other"
				want, err := next.QueryValue(t.Context(), count)
				if err != nil {
					t.Fatal(err)
				}
				rig.AwaitValue(t, old, count, want)

				// As a replica again, the server must not repeat the gap.
				x.c.AwaitLeader().Insist("source", "switch", old.Name)
				x.source = old
				rig.Execute(t, old, "CREATE TABLE d.last (a INT)")
				x.awaitMaria(next)
				if got, err := next.QueryValue(t.Context(), count); got != want {
					t.Errorf("%s has %s rows, want %s; %v", next.Name, got, want, err)
				}
			})
		}
	}
}

// commitAcrossLinks lets one link store a commit. The next link must acknowledge it, without a further commit.
func commitAcrossLinks(t *testing.T, c *rig.Cluster, source *mysqltest.Instance, sql string) {
	t.Helper()
	rig.Execute(t, source, sql) // no earlier commit is left
	c.AwaitLeader().Insist("config", "set", "semi-sync=off")
	c.AwaitOnLeader("no semi-sync", func(s api.Status) bool { return s.Source.SemiSync.State == semisync.StateOff })
	committed := make(chan error, 1)
	go func() { committed <- source.Exec(t.Context(), sql) }()
	rig.AwaitValue(t, source, "SELECT variable_value FROM information_schema.global_status "+
		"WHERE variable_name = 'rpl_semi_sync_master_wait_sessions'", "1")
	last, err := source.QueryValue(t.Context(), "SELECT SUBSTRING_INDEX(@@gtid_binlog_pos, ',', 1)")
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitOnLeader(last, func(s api.Status) bool {
		return strings.Contains(s.Stream.Executed.Position().String(), last)
	})
	c.AwaitLeader().Insist("config", "set", "semi-sync=on")
	wait.For(t, "the stored commit", func() error { return wait.That(len(committed) > 0, "it waits") })
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
}

// startEager starts an application that writes as soon as the server lets it.
func startEager(book *rig.Book, inst *mysqltest.Instance) {
	book.StartWriter(func(ctx context.Context) {
		for ; ctx.Err() == nil; rig.Pause(ctx, time.Millisecond) {
			c, err := mysql.Dial(ctx, mysql.ClientConfig{
				Address: inst.Addr(), User: "app", Password: []byte("app"), TLSMode: mysql.TLSPreferred,
				ConnectTimeout: 3 * time.Second, ReadTimeout: 15 * time.Second, WriteTimeout: 3 * time.Second,
			})
			if err != nil {
				continue
			}
			for ctx.Err() == nil && (err == nil || strings.Contains(strings.ToLower(err.Error()), "only")) {
				err = book.Insert(ctx, c, "app")
				rig.Pause(ctx, time.Millisecond)
			}
			_ = c.Close()
		}
	})
}

// TestMariaUnreadableFile: somebody has freed space on a replica by hand. A failover refuses the server,
// with advice that works.
func TestMariaUnreadableFile(t *testing.T) {
	rig.Declare(t)
	for _, flavour := range mysqltest.MariaDBs(t) {
		for name, free := range map[string]func(string) error{
			"removed": os.Remove, "emptied": func(file string) error { return os.Truncate(file, 0) },
		} {
			t.Run(string(flavour)+"/"+name, func(t *testing.T) {
				t.Parallel()
				x := strictMaria(t, flavour)
				next := x.servers[1]
				x.awaitMaria(next)
				rig.Execute(t, next, "FLUSH LOCAL BINARY LOGS; DO SLEEP(1.5)")
				rig.Execute(t, x.source, "INSERT INTO d.t VALUES (1)")
				x.awaitMaria(next)
				if err := free(filepath.Join(next.DataDir, "binlog.000001")); err != nil {
					t.Fatal(err)
				}
				leader := x.c.AwaitLeader()
				x.source.Kill()
				out, err := leader.Run("source", "failover")
				if err == nil || !strings.Contains(out, "PURGE BINARY LOGS") {
					t.Fatalf("the failover: %v\n%s", err, out)
				}
				rig.Execute(t, next, "PURGE BINARY LOGS TO 'binlog.000002'")
				leader.Insist("source", "failover")
				rig.Execute(t, next, "INSERT INTO d.t VALUES (2)")
			})
		}
	}
}
