package failover

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/input"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// stopCommand runs the command of the systemd drop-in against a server.
type stopCommand struct {
	t   *testing.T
	db  *mysqltest.Instance
	dir string // has the mysql client and the login
	pid string
}

// newStopCommand starts a server with the account of docs/restart.md.
func newStopCommand(t *testing.T) *stopCommand {
	t.Helper()
	product.Track(t, "packaging/mysql", "docs/restart.md")
	s := &stopCommand{t: t, dir: t.TempDir(), db: mysqltest.Start(t, mysqltest.Options{
		Name: "db1", Own: true, Persist: true,
		Args: []string{"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295"},
	})}
	page, err := os.ReadFile(filepath.Join(product.Root(t), "docs/restart.md"))
	if err != nil {
		t.Fatal(err)
	}
	rig.Execute(t, s.db, regexp.MustCompile(`CREATE USER .*\n.*;`).FindString(string(page))+
		"CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app")
	client := s.db.Tool(t.Context(), "mysql").Args
	script := "#!/bin/sh\nexec"
	for _, word := range client[:slices.Index(client, "--no-defaults")] {
		script += " " + input.Shell(word)
	}
	s.write("mysql", script+` "$@"`)
	s.logInWith("stop-secret")
	return s
}

func (s *stopCommand) write(name, text string) {
	s.t.Helper()
	if err := child.WriteScript(filepath.Join(s.dir, name), text+"\n", 0o700); err != nil {
		s.t.Fatal(err)
	}
}

func (s *stopCommand) logInWith(password string) {
	s.write("login", "[client]\nuser = kingbus_stop\npassword = "+password+"\nsocket = "+s.db.Socket)
}

// start starts the server if it has ended, and checks that the last stop has persisted nothing.
func (s *stopCommand) start() {
	s.t.Helper()
	rig.Restart(s.t, s.db)
	v, err := s.db.QueryRow(s.t.Context(), "SELECT @@pid_file AS file, @@offline_mode OR @@read_only AS closed")
	if err != nil || v["closed"] != "0" {
		s.t.Fatalf("the server is not open: %v, %v", v, err)
	}
	pid, err := os.ReadFile(v["file"])
	if err != nil {
		s.t.Fatal(err)
	}
	s.pid = strings.TrimSpace(string(pid))
	s.db.ExpectCrash()
}

// run runs the command, and checks its exit code and its output.
func (s *stopCommand) run(mode string, limit time.Duration, code int, want string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*wait.Limit())
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(product.Root(s.t), "packaging/mysql/kingbus-mysql-stop"),
		mode, filepath.Join(s.dir, "login"), fmt.Sprint(int(limit.Seconds())), s.pid)
	cmd.Env, cmd.WaitDelay = []string{"PATH=" + s.dir + ":/usr/bin:/bin"}, time.Second
	out, err := cmd.CombinedOutput()
	s.t.Logf("%s: %s", mode, out)
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		s.t.Fatalf("%v; want exit code %d and %q", err, code, want)
	}
	if mode == "stop" && code == 0 {
		wait.For(s.t, "the end of the server", func() error { return wait.That(!s.db.Running(), "it runs") })
	}
}

// whileCommitsWait calls stop while applications and an administrator wait for an acknowledgement that
// never comes. None of them may get a confirmation. The applications reconnect.
func (s *stopCommand) whileCommitsWait(stop func()) {
	s.t.Helper()
	rig.Execute(s.t, s.db, "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	book := rig.NewBook(s.t)
	for range 3 {
		book.StartApplication(s.db.Addr)
	}
	book.StartWriter(func(ctx context.Context) {
		if s.db.Exec(ctx, "INSERT INTO d.t VALUES (0)") == nil {
			s.t.Error("the commit of root was confirmed")
		}
	})
	rig.AwaitValue(s.t, s.db, "SELECT COUNT(*) >= 4 AND COUNT(DISTINCT user) = 2 "+
		"FROM performance_schema.processlist WHERE info LIKE 'INSERT%'", "1")
	stop()
	book.Stop()
	if n := book.Count(); n > 0 {
		s.t.Errorf("%d commits were confirmed without an acknowledgement", n)
	}
}

// TestStopCommand: with the systemd drop-in, a stop of MySQL confirms no waiting commit.
func TestStopCommand(t *testing.T) {
	need.MoreVersions(t)
	rig.Declare(t)
	t.Parallel()
	s, long := newStopCommand(t), wait.Limit()
	s.start()
	s.run("check", long, 0, "the login works")
	s.logInWith("wrong")
	s.run("stop", long, 1, "Access denied")
	s.logInWith("stop-secret")
	rig.Execute(t, s.db, "REVOKE PROCESS ON *.* FROM kingbus_stop@localhost")
	s.run("stop", long, 1, "lacks PROCESS")
	rig.Execute(t, s.db, "GRANT PROCESS ON *.* TO kingbus_stop@localhost")
	s.pid = fmt.Sprint(os.Getpid())
	s.run("check", long, 1, "a different server")

	s.start()
	s.whileCommitsWait(func() { s.run("stop", long, 0, "SIGTERM") })

	s.start()
	s.whileCommitsWait(func() {
		s.db.Pause()
		s.run("stop", time.Second, 0, "has not responded for 1 s; sending SIGKILL")
	})

	s.start()
	rig.Execute(t, s.db, "GRANT CONNECTION_ADMIN ON *.* TO app")
	s.whileCommitsWait(func() { s.run("stop", 3*time.Second, 0, "sending SIG") }) // KILL, if they return in time

	s.start()
	book := rig.NewBook(t) // without waiting commits, an exempt account is no reason to kill
	book.StartApplication(s.db.Addr)
	book.AwaitNext()
	s.run("stop", long, 0, "SIGTERM")
}
