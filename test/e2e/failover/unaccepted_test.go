package failover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestUnaccepted: an application that keeps retrying writes nothing to a server until the cluster has accepted that
// as its source. The source has no semi-sync, so only the port can keep the application away.
func TestUnaccepted(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := []mysqltest.Flavour{mysqltest.MariaDB118, mysqltest.MySQL97}
	for _, flavour := range need.More(t, flavours[:1], flavours) {
		t.Run(string(flavour), func(t *testing.T) {
			x := newUnaccepted(t, flavour)
			x.restoredInPlace()
			x.changed()
			x.recovered()
		})
	}
}

// unaccepted is one node with an archive.
type unaccepted struct {
	t            *testing.T
	flavour      mysqltest.Flavour
	dir          string
	archive, key string
	db           *mysqltest.Instance
	node         *rig.Process
	address      string // of the port
	rows         int    // the last id in d.t
}

const unacceptedSchema = "CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE USER app IDENTIFIED BY 'app'; " +
	"GRANT ALL ON d.* TO app"

func newUnaccepted(t *testing.T, flavour mysqltest.Flavour) *unaccepted {
	x := &unaccepted{t: t, flavour: flavour, dir: rig.Dir(t), address: fmt.Sprint("127.0.0.1:", rig.FreePort(t))}
	x.archive, x.key = "file://"+t.TempDir(), filepath.Join(x.dir, "archive.key")
	key, err := rig.Command(t.Context(), t, "archive", "key").Output()
	if err = errors.Join(err, os.WriteFile(x.key, key, 0o600)); err != nil {
		t.Fatal(err)
	}
	x.db = rig.StartSource(t, x.dir, mysqltest.Options{Name: "db1", Flavour: flavour, Persist: true})
	rig.Execute(t, x.db, unacceptedSchema)
	x.node = rig.NewProcess(t, x.dir, "n1", x.db, "--primary-listen", x.address, "--archive", x.archive,
		"--archive-identity-file", x.key, "--archive-lag=100ms")
	x.node.Start()
	x.retry()()
	return x
}

func (x *unaccepted) run(name string, args ...string) {
	x.t.Helper()
	if out, err := exec.CommandContext(x.t.Context(), name, args...).CombinedOutput(); err != nil {
		x.t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

func (x *unaccepted) kingbus(args ...string) {
	x.t.Helper()
	if out, err := x.node.Run(args...); err != nil {
		x.t.Fatalf("%s: %v\n%s", args, err, out)
	}
}

func (x *unaccepted) insert(ctx context.Context, id int) error {
	c, err := wire.Dial(ctx, wire.ClientConfig{
		Address: x.address, User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = c.Exec(ctx, fmt.Sprintf("INSERT INTO d.t VALUES (%d)", id))
	return err
}

// retry repeats the next write in the background. Its result waits until kingbus has that write.
func (x *unaccepted) retry() (await func()) {
	x.rows++
	id, done := x.rows, make(chan struct{})
	go func() {
		defer close(done)
		for ctx := x.t.Context(); x.insert(ctx, id) != nil && ctx.Err() == nil; {
			rig.Pause(ctx, rig.Pace)
		}
	}()
	x.t.Cleanup(func() { <-done })
	return func() {
		x.t.Helper()
		rig.AwaitValue(x.t, x.db, fmt.Sprint("SELECT COUNT(*) FROM d.t WHERE id = ", id), "1")
		<-done
		text, err := x.db.GTIDExecuted(x.t.Context())
		all, invalid := gtid.ParseAnySet(text)
		if err = errors.Join(err, invalid); err != nil {
			x.t.Fatal(err)
		}
		x.node.Await("the write", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(all) })
	}
}

// closed checks that the status gives a reason, and that the write which is being retried has not arrived.
func (x *unaccepted) closed(why string) {
	x.t.Helper()
	x.node.Await("a closed port", func(s api.Status) bool {
		w := s.Verdict.Writes
		return s.Port.Target == "" && w.Code == verdict.WritesBlocked && strings.Contains(w.Text, why)
	})
	out, _ := x.node.Run("status") // its exit code depends on the findings
	rig.Wants(x.t, out, "forwards nothing, because")
	time.Sleep(500 * time.Millisecond) // so that the write could pass
	got, err := x.db.QueryValue(x.t.Context(), fmt.Sprint("SELECT COUNT(*) FROM d.t WHERE id = ", x.rows))
	if got != "0" {
		x.t.Fatalf("the application has written %s rows, although %s: %v", got, why, err)
	}
}

// whileDown changes the files of the source. The application retries meanwhile.
func (x *unaccepted) whileDown(script string) (await func()) {
	if err := x.db.Stop(); err != nil {
		x.t.Fatal(err)
	}
	await = x.retry()
	x.run("sh", "-ec", script, x.db.DataDir, filepath.Join(x.dir, "snapshot"))
	if err := x.db.Start(x.t.Context()); err != nil {
		x.t.Fatal(err)
	}
	return await
}

// restoredInPlace puts a snapshot back while replication is stopped. A mere restart does not close the port.
func (x *unaccepted) restoredInPlace() {
	x.kingbus("source", "stop")
	await := x.whileDown(`cp -a "$0" "$1"`)
	rig.AwaitValue(x.t, x.db, "SELECT MAX(id) FROM d.t", fmt.Sprint(x.rows))
	x.kingbus("source", "start")
	await()
	x.kingbus("source", "stop")
	await = x.whileDown(`rm -r "$0"; mv "$1" "$0"; sleep 1`)
	x.closed("lacks binlog that kingbus has")
	x.kingbus("source", "start")
	x.closed("lacks binlog that kingbus has")
	if x.flavour.MariaDB() {
		rig.Execute(x.t, x.db, "SET GLOBAL server_id = @@server_id + 1000")
	} else {
		x.run("rm", filepath.Join(x.db.DataDir, "auto.cnf"))
		if err := x.db.Restart(x.t.Context()); err != nil {
			x.t.Fatal(err)
		}
	}
	x.closed("")
	x.kingbus("source", "new-history", "--yes")
	await()
}

// changed names another server, which needs a new history.
func (x *unaccepted) changed() {
	x.db = rig.StartSource(x.t, x.dir, mysqltest.Options{Name: "db2", Flavour: x.flavour})
	rig.Execute(x.t, x.db, unacceptedSchema)
	x.kingbus("source", "stop")
	x.kingbus("source", "change", "--host=127.0.0.1", "--port", fmt.Sprint(x.db.Port), "--user=repl",
		"--password-file", rig.PasswordFile(x.t, x.dir))
	x.node.Await("the change", func(s api.Status) bool { return s.Port.Target == "" })
	await := x.retry()
	x.closed("has not begun to follow")
	x.kingbus("source", "start")
	x.closed("has not begun to follow")
	x.kingbus("source", "new-history", "--yes")
	await()
}

// recovered begins a new cluster whose new source has the address of the last one.
func (x *unaccepted) recovered() {
	x.node.Await("the archive", func(s api.Status) bool {
		return s.Archive != nil && s.Archive.Files > 0 && s.Archive.BehindBytes == 0 && s.Archive.Settings == "archived"
	})
	x.node.Kill()
	if err := os.RemoveAll(x.node.Dir); err != nil {
		x.t.Fatal(err)
	}
	await := x.retry()
	out, err := rig.Command(x.t.Context(), x.t, "recover", "--data-dir", x.node.Dir, "--from-archive", x.archive,
		"--archive-identity-file", x.key, "--new-source", x.db.Addr(), "--yes-i-know-that-data-can-be-lost",
		"--take-over-archive").CombinedOutput()
	if err != nil {
		x.t.Fatalf("%v\n%s", err, out)
	}
	x.node.Start()
	x.closed("has not begun to follow")
	if need.More(x.t, false, true) { // the client waits for 10 s first
		rig.Wants(x.t, fmt.Sprint(x.insert(x.t.Context(), 0)), "kingbus: the cluster has not accepted")
	}
	x.kingbus("source", "start")
	await()
}
