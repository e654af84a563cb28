package failover

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// unattended is the installation of TestUnattended. For a rebuild, MySQL has a tested backup with -kills, and
// otherwise a third server.
type unattended struct {
	t       *testing.T
	hosts   *rig.Hosts
	c       *rig.Cluster
	book    *rig.Book
	maria   bool
	servers []*mysqltest.Instance
	// unsupervise stops the supervisor of a server.
	unsupervise map[*mysqltest.Instance]func()
	// rush makes the applications write without a pause, so that a fault finds commits in progress.
	rush atomic.Bool
}

// unattendedTables make each commit insert, update and delete rows. An errant update that stays, or a trigger that
// fires during a rewind, leaves the tables different.
const unattendedTables = `CREATE DATABASE d; CREATE TABLE d.t (id BIGINT PRIMARY KEY);
	CREATE TABLE d.sums (id INT PRIMARY KEY, total BIGINT, at TIMESTAMP(6) DEFAULT NOW(6) ON UPDATE NOW(6));
	CREATE TABLE d.queue (id BIGINT PRIMARY KEY, note JSON);
	CREATE TRIGGER d.adds AFTER INSERT ON d.t FOR EACH ROW INSERT INTO d.sums (id, total)
		VALUES (NEW.id DIV 200 * 20 + NEW.id MOD 20, NEW.id) ON DUPLICATE KEY UPDATE total = total + NEW.id;
	CREATE TRIGGER d.puts AFTER INSERT ON d.t FOR EACH ROW INSERT INTO d.queue VALUES (NEW.id, JSON_ARRAY(NEW.id));
	CREATE TRIGGER d.takes AFTER INSERT ON d.t FOR EACH ROW DELETE FROM d.queue WHERE id = NEW.id - 30;
	CREATE TABLE d.orders (id BIGINT PRIMARY KEY); INSERT INTO d.orders VALUES (1);
	CREATE TABLE d.items (id BIGINT PRIMARY KEY, FOREIGN KEY (id) REFERENCES d.orders (id) ON DELETE CASCADE);
	INSERT INTO d.items VALUES (1);
	CREATE TABLE d.files (id INT PRIMARY KEY, version BIGINT, body LONGBLOB);
	CREATE TABLE d.marks (mark CHAR(26) PRIMARY KEY);
	CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app`

// unattendedMix makes one commit in 20 cascade, and one in 50 change a large row.
const unattendedMix = `CREATE TRIGGER d.mixes AFTER INSERT ON d.t FOR EACH ROW
	IF NEW.id MOD 20 = 0 THEN
		INSERT INTO d.orders VALUES (NEW.id); INSERT INTO d.items VALUES (NEW.id);
		DELETE FROM d.orders WHERE id = NEW.id - 40;
	ELSEIF NEW.id MOD 50 = 1 THEN
		UPDATE d.files SET version = NEW.id;
	END IF`

// The changes for loseWith.
const (
	plainChange     = "INSERT INTO d.orders VALUES (2)"
	cascadingChange = "DELETE FROM d.orders WHERE id = 1"
	largeChange     = "UPDATE d.files SET version = version + 1"
)

func startUnattended(t *testing.T, flavour mysqltest.Flavour) *unattended {
	hosts := rig.NewHosts(t, "db1", "db2", "db3", "n1", "n2", "n3")
	u := &unattended{t: t, hosts: hosts, maria: flavour.MariaDB(), unsupervise: map[*mysqltest.Instance]func(){}}
	dir, random := rig.Dir(t), *unattendedKills > 0
	names := []string{"db1", "db2"}
	if !u.maria && !random {
		names = append(names, "db3")
	}
	prepare := []string{"server", "prepare", "--user=dba", "--password-file", rig.PasswordFile(t, dir), "--yes"}
	for _, name := range names {
		prepare = append(prepare, named(u.startServer(dir, name, flavour)))
	}
	key, err := rig.Command(t.Context(), t, "archive", "key").Output()
	u.must(err)
	u.must(os.WriteFile(filepath.Join(dir, "archive.key"), key, 0o600))
	archive := []string{"--archive=file://" + t.TempDir(), "--archive-identity-file", filepath.Join(dir, "archive.key")}
	u.c = hosts.NewForwardingCluster(dir, u.servers[0], []string{"n1", "n2", "n3"},
		append([]string{"--failover=auto", "--rejoin=rebuild", "--failover-limit=1000"}, archive...)...)
	body := make([]byte, 300<<10) // an update has it twice, which is too much for a rewind
	_, _ = rand.Read(body)
	rig.Execute(t, u.servers[0], fmt.Sprintf("%s; INSERT INTO d.files VALUES (1, 0, x'%x')", unattendedTables, body))
	if random {
		rig.Execute(t, u.servers[0], unattendedMix)
		prepare = append(prepare, "--backup-password-file=backup.pw")
	}
	u.c.AwaitLeader().Insist(prepare...)
	u.c.AwaitLeader().Insist("finding", "accept", "unseen_rewind")
	if u.maria {
		u.c.AwaitLeader().Insist("finding", "accept", "mariadb_rewind")
		u.awaitEqualGTIDs(u.servers[0], u.servers[1])
		u.must(u.servers[1].Restart(t.Context())) // kingbus sees the configured semi-sync only after a start
		rig.AwaitValue(t, u.servers[1], "SELECT @@GLOBAL.rpl_semi_sync_master_enabled", "0")
	} else if random {
		u.testBackup(append(archive, "--mysqld", mysqltest.Installed(t, flavour), "--work-dir", mysqltest.OpenDir(t)))
	}
	u.book = rig.NewBook(t)
	for i := range 8 {
		n := u.c.Nodes[u.c.Names[i%len(u.c.Names)]]
		u.book.StartWriter(func(ctx context.Context) { u.write(ctx, n) })
	}
	u.awaitProtection()
	return u
}

// startServer starts the source, or a replica of it.
func (u *unattended) startServer(dir, name string, flavour mysqltest.Flavour) *mysqltest.Instance {
	args := []string{"--transaction-isolation=READ-COMMITTED", fmt.Sprint("--server-id=", len(u.servers)+1)}
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_USER = 'repl', " +
		"SOURCE_PASSWORD = '%s', SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1; START REPLICA"
	if u.maria {
		args = append(args,
			"--read-only=ON", "--log-slave-updates", "--gtid-strict-mode", "--rpl-semi-sync-master-enabled=ON",
			"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
			"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1")
		follow = "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_USER = 'repl', MASTER_PASSWORD = '%s', " +
			"MASTER_USE_GTID = slave_pos; SET GLOBAL rpl_semi_sync_master_enabled = OFF; START SLAVE"
	}
	h := u.hosts.All[name]
	inst := rig.StartSource(u.t, dir, mysqltest.Options{
		Name: name, Flavour: flavour, Own: true, Persist: true, Args: args,
		Through: h.Through(), Host: h.Address, Port: 3306, Dial: h.Dial,
	})
	rig.Execute(u.t, inst, fmt.Sprintf("SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY '%s'; "+
		"GRANT ALL ON *.* TO dba WITH GRANT OPTION", rig.Password))
	if len(u.servers) > 0 {
		rig.Execute(u.t, inst, fmt.Sprintf(follow, u.servers[0].Host, rig.Password))
	}
	u.servers, u.unsupervise[inst] = append(u.servers, inst), rig.Supervise(u.t, inst)
	u.t.Cleanup(func() { u.unsupervise[inst]() })
	return inst
}

func (u *unattended) testBackup(flags []string) {
	for _, args := range [][]string{
		{"backup", "create", "--from", u.servers[1].Addr(), "--password-file", filepath.Join(u.c.Dir, "backup.pw")},
		{"backup", "test"},
	} {
		cmd := child.Through(u.hosts.All["db3"].Through(), rig.Command(u.t.Context(), u.t, append(args, flags...)...))
		if out, err := cmd.CombinedOutput(); err != nil {
			u.t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	u.c.AwaitOnLeader("the tested backup", func(s api.Status) bool {
		return s.Archive != nil && s.Archive.Backups != nil && !s.Archive.Backups.Proven.IsZero()
	})
}

// write is an application.
func (u *unattended) write(ctx context.Context, n *rig.Node) {
	for ; ctx.Err() == nil; rig.Pause(ctx, 300*time.Millisecond) {
		c, err := wire.Dial(ctx, wire.ClientConfig{
			Address: n.PrimaryListen, Dial: n.Host.Dial, User: "app", Password: []byte("app"),
			TLSMode: wire.TLSPreferred, ReadTimeout: time.Minute,
		})
		if err != nil {
			continue
		}
		for ctx.Err() == nil && u.book.Insert(ctx, c, "app") == nil {
			for i := 0; i < 6 && !u.rush.Load(); i++ {
				rig.Pause(ctx, 100*time.Millisecond)
			}
		}
		_ = c.Close()
	}
}

// inRush calls fault after a time in which the applications write without a pause.
func (u *unattended) inRush(source *mysqltest.Instance, after time.Duration, fault func()) {
	if !u.maria { // like a disk that takes time to sync
		rig.Execute(u.t, source, "SET GLOBAL binlog_group_commit_sync_delay = 10000")
	}
	u.rush.Store(true)
	rig.Pause(u.t.Context(), after)
	fault()
	u.rush.Store(false)
}

// crash kills the source, and starts it only after the failover. Otherwise, it could remain the source.
func (u *unattended) crash(old *mysqltest.Instance) {
	u.unsupervise[old]()
	old.Kill()
	u.awaitFailover(old)
	u.unsupervise[old] = rig.Supervise(u.t, old)
}

func (u *unattended) cut(old *mysqltest.Instance) {
	u.hosts.Cut(partition{one: []string{old.Name}, others: u.c.Names, direction: "<->"}.ways(), false)
}

// reconnect ends the cut after the failover.
func (u *unattended) reconnect(old *mysqltest.Instance) {
	u.awaitFailover(old)
	u.hosts.Heal()
}

// loseWith cuts the source off until its failover. It calls behindCut when a change is in the binlog, and waits for
// semi-sync. That transaction contains the text mark.
func (u *unattended) loseWith(change string, behindCut func(*mysqltest.Instance)) (_ *mysqltest.Instance, mark string) {
	u.t.Helper()
	old, mark := u.source(), rand.Text()
	release := u.book.Hold() // other waiting commits could keep this one from the binlog
	files, err := old.BinlogFiles(u.t.Context())
	u.must(err)
	u.cut(old)
	release()
	u.background(old, fmt.Sprintf("BEGIN; %s; INSERT INTO d.marks VALUES ('%s'); COMMIT", change, mark))
	wait.For(u.t, "the change in the binlog", func() error {
		file, err := os.ReadFile(filepath.Join(old.DataDir, files[len(files)-1].Name))
		return wait.That(bytes.Contains(file, []byte(mark)), "it is not there: %v", err)
	})
	rig.AwaitValue(u.t, old,
		"SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for semi-sync ACK%'", "1")
	behindCut(old)
	u.reconnect(old)
	return old, mark
}

// background runs statements that a fault will interrupt.
func (u *unattended) background(inst *mysqltest.Instance, sql string) {
	var client sync.WaitGroup
	client.Go(func() { _ = inst.Exec(u.t.Context(), sql) })
	u.t.Cleanup(client.Wait)
}

func (u *unattended) source() *mysqltest.Instance { return u.awaitFailover(nil) }

// awaitFailover returns the source once that is not old.
func (u *unattended) awaitFailover(old *mysqltest.Instance) *mysqltest.Instance {
	u.t.Helper()
	var i int
	u.c.AwaitOnLeader("another source", func(s api.Status) bool {
		i = int(s.Source.ServerID) - 1
		return i >= 0 && i != slices.Index(u.servers, old)
	})
	return u.servers[i]
}

// protected returns nil if all other servers replicate, and check says yes.
func (u *unattended) protected() error {
	n := u.c.AwaitLeader()
	list, err := api.OpListServers.Call(u.t.Context(), n.API())
	if err != nil {
		return err
	}
	for _, l := range list {
		if l.State == nil || !l.Source && (!l.State.Replicating || l.Obstacle != "") {
			return fmt.Errorf("%s is no candidate: %s%s", l.Name, l.Error, l.Obstacle)
		}
	}
	out, err := n.Run("check", "--all", "--goal=no-loss,failover")
	return wait.That(err == nil, "%v\n%s", err, out)
}

func (u *unattended) awaitProtection() {
	u.t.Helper()
	wait.For(u.t, "check to say yes", rig.Paced(2*rig.CommandPause, u.protected))
	u.book.AwaitNext()
}

func (u *unattended) lastRewind() (last roster.Rewind) {
	u.c.AwaitOnLeader("its status", func(s api.Status) bool {
		if s.Rewinds != nil {
			last = s.Rewinds.Last
		}
		return true
	})
	return last
}

// compare stops the applications, and compares all servers and the ledger.
func (u *unattended) compare() {
	u.book.AwaitNext()
	u.book.Stop()
	source := u.source()
	u.book.Check(source, true)
	for _, inst := range u.servers {
		if inst != source {
			u.awaitEqualGTIDs(source, inst)
			rig.SameTables(u.t, source, inst)
		}
	}
	u.t.Log(u.c.AwaitLeader().Insist("events"))
}

func (u *unattended) awaitEqualGTIDs(source, replica *mysqltest.Instance) {
	u.t.Helper()
	query := "SELECT @@GLOBAL.gtid_executed"
	if u.maria {
		query = "SELECT @@GLOBAL.gtid_current_pos"
	}
	rig.AwaitValue(u.t, replica, query, u.value(source, query))
}

func (u *unattended) value(inst *mysqltest.Instance, query string) string {
	u.t.Helper()
	v, err := inst.QueryValue(u.t.Context(), query)
	u.must(err)
	return v
}

func (u *unattended) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}
