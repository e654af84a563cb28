package failover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// stoppingUnit stands for a systemd that is about to stop one server. test/packages has the real one.
const stoppingUnit = `#!/bin/sh
case "$*" in
show*' db.service')
	printf 'Id=db.service\nLoadState=loaded\nActiveState=active\nJob=7\nExecStart={ argv[]=%s ; ignore_errors=no }' ;;
'kill --signal=KILL -- db.service') kill -KILL "$(cat %s)" ;;
esac
`

// stopCommand runs the command of the handover's unit on a machine whose node does not work.
type stopCommand struct {
	t     *testing.T
	db    *mysqltest.Instance
	dir   string // has systemctl, and stands for the root directory
	maria bool
}

func newStopCommand(t *testing.T, flavour mysqltest.Flavour) *stopCommand {
	t.Helper()
	o := mysqltest.Options{Name: "db1", Flavour: flavour, Own: true, Persist: true, Args: []string{
		"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295",
	}}
	if flavour.MariaDB() {
		o.Args = []string{"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC"}
	}
	s := &stopCommand{t: t, dir: t.TempDir(), db: mysqltest.Start(t, o), maria: flavour.MariaDB()}
	rig.Execute(t, s.db, "CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE USER app IDENTIFIED BY 'app'; "+
		"GRANT INSERT ON d.* TO app; CREATE USER weak@localhost IDENTIFIED BY 'weak'")
	if err := os.Mkdir(s.dir+"/root", 0o700); err != nil {
		t.Fatal(err)
	}
	s.write("my.cnf", fmt.Sprintf("[mysqld]\nsocket=%s\ndatadir=%s", s.db.Socket, s.db.DataDir))
	s.write("systemctl", fmt.Sprintf(stoppingUnit, mysqltest.Installed(t, flavour)+" --defaults-file="+s.dir+"/my.cnf",
		filepath.Join(s.db.Dir, "mysqld.pid")))
	return s
}

func (s *stopCommand) write(name, text string) {
	s.t.Helper()
	if err := child.WriteScript(filepath.Join(s.dir, name), text+"\n", 0o700); err != nil {
		s.t.Fatal(err)
	}
}

// run runs the command with a node that has no port, and checks its exit code and its output.
func (s *stopCommand) run(code int, want string) {
	s.t.Helper()
	cmd := rig.Command(s.t.Context(), s.t, "server", "handover", "--unit", "db.service", "--config", s.dir+"/missing")
	cmd.Env = append(cmd.Environ(), "PATH="+s.dir+":"+os.Getenv("PATH"), "HOME=", "KINGBUS_TEST_MYSQL_ROOT="+s.dir)
	out, err := cmd.CombinedOutput()
	s.t.Logf("%s", out)
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) ||
		strings.Contains(string(out), killed) != (want == killed) {
		s.t.Fatalf("%v; want exit code %d and %q", err, code, want)
	}
}

const ended, killed = "the sessions of its applications were ended", "the server was killed"

// kills runs the command, and waits until it has killed the server.
func (s *stopCommand) kills() {
	s.t.Helper()
	s.db.ExpectCrash()
	s.run(0, killed)
	wait.For(s.t, "the end of the server", func() error { return wait.That(!s.db.Running(), "it runs") })
}

func (s *stopCommand) semiSyncOn() {
	role := "source"
	if s.maria {
		role = "master"
	}
	rig.Execute(s.t, s.db, "SET GLOBAL rpl_semi_sync_"+role+"_enabled = ON")
}

// whileCommitsWait calls before, and restarts the server, while applications and root wait for an acknowledgement
// that never comes. None of them may get a confirmation. The applications reconnect.
func (s *stopCommand) whileCommitsWait(before func()) {
	s.t.Helper()
	s.semiSyncOn()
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
		"FROM information_schema.processlist WHERE info LIKE 'INSERT%'", "1")
	before()
	if s.db.Running() {
		if err := s.db.Stop(); err != nil {
			s.t.Fatal(err)
		}
	}
	book.Stop()
	if n := book.Count(); n > 0 {
		s.t.Errorf("%d commits were confirmed without an acknowledgement", n)
	}
	rig.Restart(s.t, s.db)
}

// withEvents: the shutdown of a MariaDB would wait forever for a commit of a scheduled event. read_only alone does not
// stop an event of root.
func (s *stopCommand) withEvents() {
	s.t.Helper()
	rig.Execute(s.t, s.db, "CREATE EVENT d.e ON SCHEDULE EVERY 1 SECOND DO INSERT INTO d.t VALUES (-1)")
	s.semiSyncOn()
	rig.Execute(s.t, s.db, "SET GLOBAL event_scheduler = ON")
	const waiting = "SELECT COUNT(*) > 0 FROM information_schema.processlist WHERE info LIKE 'INSERT%'"
	rig.AwaitValue(s.t, s.db, waiting, "1")
	s.run(0, ended)
	now, err := s.db.QueryValue(s.t.Context(), "SELECT NOW() + INTERVAL 1 SECOND")
	if err != nil {
		s.t.Fatal(err)
	}
	rig.AwaitValue(s.t, s.db, "SELECT last_executed > '"+now+"' FROM information_schema.events", "1")
	if got, err := s.db.QueryValue(s.t.Context(), waiting); err != nil || got != "0" {
		s.t.Fatalf("an event still commits: %s, %v", got, err)
	}
	s.restart()
}

func (s *stopCommand) restart() {
	s.t.Helper()
	if err := s.db.Restart(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// TestStopWithoutNode: with the handover, a stop confirms no waiting commit, even if no node works.
func TestStopWithoutNode(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB1011, mysqltest.MariaDB118}
	for _, flavour := range flavours[:need.More(t, 2, 3)] {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			s := newStopCommand(t, flavour)
			s.run(0, ended)
			rig.AwaitValue(t, s.db, "SELECT @@GLOBAL.read_only", "1")
			s.restart()
			rig.AwaitValue(t, s.db, "SELECT @@GLOBAL.read_only", "0") // nothing was persisted
			s.whileCommitsWait(func() { s.run(0, ended) })

			if s.maria {
				s.withEvents()
			}

			// This account can end no session. Only a writable server is killed for that.
			s.write("root/.my.cnf", "[client]\nuser = weak\npassword = weak")
			s.whileCommitsWait(s.kills)
			if need.More(t, false, true) {
				s.whileCommitsWait(func() {
					s.db.Pause()
					s.kills()
				})
			}
			rig.Execute(t, s.db, "SET GLOBAL read_only = ON")
			s.run(0, "can stop without a switchover")
			s.semiSyncOn()
			s.run(1, "NOT PROTECTED")

			// A refused login says nothing about the server.
			s.write("root/.my.cnf", "")
			s.restart()
			rig.Execute(t, s.db, "DROP USER root@localhost")
			s.run(1, "/root/.my.cnf")
			if !s.db.Running() {
				t.Error("the server has not survived a refused login")
			}
		})
	}
}
