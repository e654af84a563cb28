package restore

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

var (
	restoreMoments  = flag.Int("moments", 3, "number of moments to which TestRestore restores")
	restoreSwitches = flag.Int("restore-switches", 1, "number of switches of the source before that")
)

// moment is a copy of the data, and when it was taken.
type moment struct {
	at   time.Time
	data string
}

// TestRestore changes data by statements while the role of the source moves, and copies the data at
// some moments. Then it restores a backup to each of these moments, and compares the data with the
// copy. By then, most of the binlog is only in the archive. Some restores are interrupted, or lose the node
// that does them, and continue on another node.
func TestRestore(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Args: []string{"--binlog-format=STATEMENT"}}
	}
	one := rig.StartSource(t, dir, options("db1"))
	c := rig.NewCluster(t, dir, one, 3, "--archive", "file://"+t.TempDir(), "--archive-lag", "200ms")
	two := rig.StartSource(t, dir, options("db2"))
	c.Follow(t.Context(), two, "n1")
	n, secret := c.AwaitLeader(), rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	createRestorer(t, one)
	rig.Execute(t, one, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT, b INT); "+
		"CREATE TABLE d.kept (x INT PRIMARY KEY)")
	before := rig.ExecutedOf(t, one)
	rig.Execute(t, one, "INSERT INTO d.kept VALUES (0)")
	gap := rig.ExecutedOf(t, one).Subtract(before)
	rig.AwaitCaughtUp(t, two, one)
	rig.Execute(t, two, "SET PERSIST super_read_only = ON")
	old := backupOf(t, one)

	h, r := startHistory(t, one, two), seed.Rand(t)
	var moments []moment
	servers := []*mysqltest.Instance{one, two}
	each := max(1, (*restoreMoments+*restoreSwitches)/(*restoreSwitches+1))
	for i := range *restoreSwitches + 1 {
		for range min(each, *restoreMoments-len(moments)) {
			moments = append(moments, h.copy(t, servers[i%2]))
		}
		h.temporary(t, servers[i%2], func() { moments = append(moments, h.copy(t, servers[i%2])) })
		if i < *restoreSwitches {
			c.SwitchSource(r, servers[(i+1)%2], i%4 == 3)
		}
	}
	h.more(t)
	h.stop()
	onlyArchive(c, servers[*restoreSwitches%2])

	restored := mysqltest.Start(t, mysqltest.Options{Name: "restored", Args: []string{"--event-scheduler=ON"}})
	names := []string{"n1", "n2", "n3"}
	args := []string{"--server", restored.Addr(), "--user", "restorer", "--password-file", secret}
	for i, j := range r.Perm(len(moments)) {
		load(t, restored, old, gap, i%2 == 1)
		at := "--to=" + moments[j].at.UTC().Format("2006-01-02 15:04:05.000000")
		node := c.Nodes[names[i%3]]
		switch again := append([]string{"restore", at}, args...); i % 3 {
		case 1: // the next node continues while this one is down
			interrupted(node, r, func(*os.Process) { node.Kill() }, again...)
			c.AwaitLeader()
			node = c.Nodes[names[2]]
		case 2:
			interrupted(node, r, func(p *os.Process) { _ = p.Signal(os.Interrupt) }, again...) // it may have ended
			node = c.Nodes[names[0]]
		}
		out, err := node.Run(append([]string{"restore", at}, args...)...)
		if err != nil {
			t.Fatalf("restore to %s: %v\n%s", at, err, out)
		}
		if i%3 == 1 {
			c.Nodes[names[1]].Start()
		}
		if data := dataOf(t, restored); data != moments[j].data {
			t.Fatalf("%s:\n%s\nthe data are\n%s\nand were\n%s", at, out, data, moments[j].data)
		}
		checkRestored(t, restored)
	}
	// n may be behind the node that has dropped the account.
	wait.For(t, "no account of a restore to be left", rig.Paced(rig.CommandPause, func() error {
		out := n.Insist("user", "list")
		return wait.That(!strings.Contains(out, "kingbus-restore"), "the accounts are\n%s", out)
	}))
	for _, inst := range servers {
		args[1] = inst.Addr()
		if out, err := n.Run(append([]string{"restore", "--to=latest"}, args...)...); err == nil {
			t.Errorf("%s was restored:\n%s", inst.Name, out)
		}
	}
}

// restorerGrants include REFERENCES, without which a replay cannot rule out tables from before the backup.
const restorerGrants = mysqlctl.ReplayGrants + ", REFERENCES"

// createRestorer creates the account with which kingbus restores a server.
func createRestorer(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	user := mysqltest.User{Name: "restorer", Password: rig.Password, Grants: restorerGrants}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
}

// checkRestored checks that a restored server accepts writes, replicates nothing, and runs no events.
func checkRestored(t *testing.T, restored *mysqltest.Instance) {
	t.Helper()
	rows, err := restored.Query(t.Context(), "SELECT @@GLOBAL.read_only, @@GLOBAL.event_scheduler; SHOW REPLICA STATUS")
	if err != nil || len(rows) != 1 || rows[0][0] != "0" || rows[0][1] != "OFF" {
		t.Errorf("after a restore: %v %v", rows, err)
	}
}

// onlyArchive removes all binlog files from the nodes except for the newest, once they are archived.
func onlyArchive(c *rig.Cluster, source *mysqltest.Instance) {
	c.T.Helper()
	rig.Execute(c.T, source, "FLUSH BINARY LOGS")
	all, last := rig.ExecutedOf(c.T, source), ""
	leader := c.AwaitOnLeader("the archive has all finished files", func(s api.Status) bool {
		last = s.Stream.End.File
		return s.Stream.Executed.Equal(all) && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			s.Archive.Files >= len(s.Stream.Files)-1
	})
	wait.For(c.T, "a purge", rig.Paced(rig.CommandPause, func() error {
		out := leader.Insist("binlog", "purge", "--to", last)
		return wait.That(!strings.Contains(out, "nothing"), "%s", out)
	}))
}

// interrupted runs a command, and calls end after a moment.
func interrupted(n *rig.Node, r *rand.Rand, end func(*os.Process), args ...string) {
	n.T.Helper()
	args = append(args, "--admin-listen", fmt.Sprintf("127.0.0.1:%d", n.AdminPort), "--admin-token-file", n.TokenFile())
	var out bytes.Buffer
	cmd := rig.Command(n.T.Context(), n.T, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		n.T.Fatal(err)
	}
	time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
	end(cmd.Process)
	n.T.Logf("interrupted: %v\n%s", cmd.Wait(), out.String())
}

// backupOf dumps a server.
func backupOf(t *testing.T, inst *mysqltest.Instance) []byte {
	t.Helper()
	return dumpOf(t, inst, "--all-databases", "--single-transaction", "--source-data=2", "--set-gtid-purged=ON",
		"--triggers", "--routines", "--events")
}

// dumpOf runs mysqldump.
func dumpOf(t *testing.T, inst *mysqltest.Instance, options ...string) []byte {
	t.Helper()
	options = append([]string{"--socket=" + inst.Socket, "--user=root"}, options...)
	cmd := inst.Tool(t.Context(), "mysqldump", options...)
	var failed bytes.Buffer
	cmd.Stderr = &failed
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("mysqldump: %v: %s", err, failed.String())
	}
	return out
}

// load replaces the data of a server by a backup. With a gap, the backup lacks the row 0 of d.kept,
// and the transaction that inserted it.
func load(t *testing.T, inst *mysqltest.Instance, backup []byte, gap gtid.Set, withGap bool) {
	t.Helper()
	rig.Execute(t, inst, "SET sql_log_bin = 0; DROP DATABASE IF EXISTS d; DROP DATABASE IF EXISTS gone; "+
		"RESET BINARY LOGS AND GTIDS")
	cmd := inst.Tool(t.Context(), "mysql", "--socket="+inst.Socket, "--user=root")
	cmd.Stdin = bytes.NewReader(backup)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("load the backup: %v: %s", err, out)
	}
	rig.Execute(t, inst, "FLUSH LOCAL PRIVILEGES")
	if withGap {
		rest := rig.ExecutedOf(t, inst).Subtract(gap)
		rig.Execute(t, inst, "SET sql_log_bin = 0; DELETE FROM d.kept WHERE x = 0; RESET BINARY LOGS AND GTIDS; "+
			nextSecond+"SET GLOBAL gtid_purged = '"+rest.Line()+"'")
	}
}

func dataOf(t *testing.T, inst *mysqltest.Instance) string {
	t.Helper()
	rows, err := inst.Query(t.Context(), "SHOW DATABASES; SELECT * FROM d.kept ORDER BY x; "+
		"SELECT * FROM d.t ORDER BY a")
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(rows)
}

// history changes rows on whichever server accepts it.
type history struct {
	cancel context.CancelFunc
	group  sync.WaitGroup
	mu     sync.Mutex // held during a statement
	count  int
	rand   *rand.Rand // of the goroutine of the test
}

func startHistory(t *testing.T, servers ...*mysqltest.Instance) *history {
	ctx, cancel := context.WithCancel(context.Background())
	h := &history{cancel: cancel, rand: seed.Rand(t)}
	r := rand.New(rand.NewPCG(h.rand.Uint64(), 1))
	t.Cleanup(h.stop)
	h.group.Go(func() {
		for ; ctx.Err() == nil; rig.Pause(ctx, 3*time.Millisecond) {
			sql := []string{
				"INSERT INTO d.t (b) VALUES (%d)", "INSERT INTO d.t (b) VALUES (%d)",
				"UPDATE d.t SET b = b + 1 WHERE a = %d", "DELETE FROM d.t WHERE a = %d",
			}[r.IntN(4)]
			for _, inst := range servers {
				h.mu.Lock()
				if inst.Exec(context.Background(), fmt.Sprintf(sql, 1+r.IntN(h.count+10))) == nil {
					h.count++
				}
				h.mu.Unlock()
			}
		}
	})
	return h
}

func (h *history) stop() {
	h.cancel()
	h.group.Wait()
}

// more waits for some changes.
func (h *history) more(t *testing.T) {
	t.Helper()
	h.mu.Lock()
	want := h.count + 10 + h.rand.IntN(50)
	h.mu.Unlock()
	wait.For(t, "more changes", func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		return wait.That(h.count >= want, "there are %d, want %d", h.count, want)
	})
}

// copy copies the data after some more changes, while there are none.
func (h *history) copy(t *testing.T, source *mysqltest.Instance) moment {
	t.Helper()
	h.more(t)
	h.mu.Lock()
	defer h.mu.Unlock()
	const apart = 2 * time.Millisecond // from the commits before and after it
	time.Sleep(apart)
	m := moment{time.Now(), dataOf(t, source)}
	time.Sleep(apart)
	return m
}

// temporary uses a temporary table over two binlog files, and creates and drops a database. It
// calls f in the middle.
func (h *history) temporary(t *testing.T, source *mysqltest.Instance, f func()) {
	t.Helper()
	s, err := source.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	h.mu.Lock()
	n := h.count + 1
	h.mu.Unlock()
	do := func(sql string) {
		t.Helper()
		if err := s.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	do(fmt.Sprintf("CREATE TEMPORARY TABLE d.tmp (x INT); INSERT INTO d.tmp VALUES (%d); CREATE DATABASE gone; "+
		"CREATE TABLE gone.t (a INT); INSERT INTO gone.t VALUES (1)", n))
	f()
	do("FLUSH BINARY LOGS; INSERT INTO d.kept SELECT x FROM d.tmp; DROP TEMPORARY TABLE d.tmp; DROP DATABASE gone")
}
