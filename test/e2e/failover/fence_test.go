package failover

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// managedPair starts a source db1 and a managed replica db2 behind one node.
func managedPair(t *testing.T, args ...string) (n *rig.Node, one, two *mysqltest.Instance) {
	t.Helper()
	return managedPairWith(t, nil, args...)
}

// managedPairWith is managedPair with settings for the node.
func managedPairWith(t *testing.T, settings []string, args ...string) (n *rig.Node, one, two *mysqltest.Instance) {
	t.Helper()
	dir := rig.Dir(t)
	one = rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: args})
	c := rig.NewCluster(t, dir, one, 1, settings...)
	two = mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Args: args})
	c.Follow(context.Background(), two, "n1")
	n = c.AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, n, one, secret)
	rig.Manage(t, n, two, secret)
	rig.Execute(t, one, "SET autocommit = 1; CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); "+
		"INSERT INTO d.t VALUES (), (), ()")
	rig.AwaitCaughtUp(t, two, one)
	return n, one, two
}

// session logs in to a server as an application.
func session(t *testing.T, inst *mysqltest.Instance, user string) *mysql.Client {
	t.Helper()
	c, err := mysql.Dial(t.Context(), mysql.ClientConfig{
		Address: inst.Addr(), User: user, Password: []byte(rig.Password), TLSMode: mysql.TLSRequired,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// holdAttach returns a setting with which a switch waits before it makes the old source a replica. It waits
// until release is called, or until the time limit of a hook.
func holdAttach(t *testing.T) (setting string, release func()) {
	t.Helper()
	hook := filepath.Join(t.TempDir(), "hook")
	hold := hook + ".hold"
	const script = "#!/bin/sh\n" + `while [ "$1" = after ] && [ -e "$0.hold" ]; do sleep 0.05; done`
	if err := cmp.Or(child.WriteScript(hook, script, 0o700), os.WriteFile(hold, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	return "--switch-hook=" + hook, func() {
		if err := os.Remove(hold); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSpecXASwitch commits a prepared XA transaction at the old source after that has become read-only,
// which MySQL allows. The new source must have each transaction for which a client gets a confirmation.
// kingbus may end the connection of one application. It may not end that of the other one, but there,
// commits wait for kingbus. The commit must arrive before the old source is a replica, which has no semi-sync.
func TestSpecXASwitch(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for name, tc := range map[string]struct {
		grants   string
		semiSync string
	}{
		"ended connection": {grants: "INSERT", semiSync: "OFF"},
		"semi-sync":        {grants: "ALL", semiSync: "ON"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hook, release := holdAttach(t)
			n, one, two := managedPairWith(t, []string{hook}, "--plugin-load-add=semisync_source.so")
			for _, inst := range []*mysqltest.Instance{one, two} {
				user := mysqltest.User{Name: "app", Password: rig.Password, Grants: tc.grants}
				if err := inst.CreateUser(t.Context(), user); err != nil {
					t.Fatal(err)
				}
				rig.Execute(t, inst, "SET sql_log_bin = 0; REVOKE SYSTEM_USER ON *.* FROM manager")
			}
			rig.Execute(t, one, "SET GLOBAL rpl_semi_sync_source_timeout = 4294967295; "+
				"SET GLOBAL rpl_semi_sync_source_enabled = "+tc.semiSync)
			app := session(t, one, "app")
			prepare := []string{"XA START 'x'", "INSERT INTO d.t VALUES (777)", "XA END 'x'", "XA PREPARE 'x'"}
			for _, sql := range prepare {
				if _, err := app.Exec(t.Context(), sql); err != nil {
					t.Fatal(err)
				}
			}
			rig.AwaitCaughtUp(t, two, one)
			done := make(chan string, 1)
			go func() {
				out, err := n.Run("source", "switch", "db2")
				if err != nil {
					out += err.Error()
				}
				done <- out
			}()
			rig.AwaitValue(t, two, "SELECT COUNT(*) FROM performance_schema.replication_connection_status "+
				"WHERE service_state = 'ON'", "0") // it is being promoted
			result := startCommit(t, one, app, "XA COMMIT 'x'")
			release()
			out := <-done
			err := result()
			t.Logf("XA COMMIT at db1, which is fenced: %v\n%s", err, out)
			awaitWritable(t, two)
			rows, asked := two.Query(t.Context(), "SELECT COUNT(*) FROM d.t WHERE a = 777")
			if asked != nil || err == nil && rows[0][0] != "1" {
				t.Errorf("a client got a confirmation, and the new source has %v such rows: %v", rows, asked)
			}
		})
	}
}

// startCommit sends a statement to a server. It returns when the statement has ended, or waits for a semi-sync
// replica. result gives the statement another second, and returns its error.
func startCommit(t *testing.T, inst *mysqltest.Instance, c *mysql.Client, sql string) (result func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := c.Exec(ctx, sql)
		ended <- err
	}()
	wait.For(t, sql+" to end or to wait", func() error {
		if len(ended) > 0 {
			return nil
		}
		waiting, err := inst.QueryValue(ctx, "SELECT variable_value FROM performance_schema.global_status "+
			"WHERE variable_name = 'Rpl_semi_sync_source_wait_sessions'")
		return cmp.Or(err, wait.That(waiting != "0", "no session waits"))
	})
	return func() error {
		defer time.AfterFunc(time.Second, cancel).Stop() // a confirmation may be on its way
		return <-ended
	}
}

// TestSpecDisabledEvent disables an event on the source. After a switch and after a failover, it must
// still be disabled, and the other event must be enabled.
func TestSpecDisabledEvent(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t)
	rig.Execute(t, one, "CREATE USER app IDENTIFIED BY 'x'; GRANT ALL ON d.* TO app; "+
		"CREATE DEFINER = app EVENT d.count ON SCHEDULE EVERY 1 DAY DO INSERT INTO d.t VALUES (); "+
		"CREATE DEFINER = app EVENT d.purge ON SCHEDULE EVERY 1 SECOND DISABLE DO DELETE FROM d.t")
	for _, inst := range []*mysqltest.Instance{one, two} {
		rig.Execute(t, inst, "SET sql_log_bin = 0; GRANT SET_ANY_DEFINER ON *.* TO manager; "+
			"SET GLOBAL event_scheduler = ON")
	}
	rig.AwaitAtLeast(t, two, rig.ExecutedOf(t, one)) // the event may run at any moment
	const enabled = "SELECT COALESCE(GROUP_CONCAT(event_name), '') FROM information_schema.events " +
		"WHERE status = 'ENABLED'"
	n.Insist("source", "switch", "db2")
	rig.AwaitValue(t, two, enabled, "count")
	rig.AwaitAtLeast(t, one, rig.ExecutedOf(t, two))
	two.Kill()
	n.Insist("source", "failover", "--despite", "loss")
	rig.AwaitValue(t, one, enabled, "count")
	rig.AwaitValue(t, one, "SELECT COUNT(*) > 2 FROM d.t", "1")
}

// TestSpecMaxExecutionTime switches to a replica that lags for longer than the time limit of both servers
// for a SELECT.
func TestSpecMaxExecutionTime(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t, "--max-execution-time=1000", "--autocommit=0", "--sql-mode=NO_BACKSLASH_ESCAPES")
	s, err := two.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Exec(t.Context(), "LOCK TABLES d.t READ"); err != nil {
		t.Fatal(err)
	}
	rig.Execute(t, one, "INSERT INTO d.t VALUES (); COMMIT")
	time.AfterFunc(3*time.Second, func() { _ = s.Exec(context.Background(), "UNLOCK TABLES") })
	n.Insist("source", "switch", "db2", "--timeout=30s")
	n.Insist("source", "switch", "db1")
}

// TestSpecNoPersisted adds servers that do not load mysqld-auto.cnf. kingbus refuses a server that would
// start writable after it was lost.
func TestSpecNoPersisted(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	ignores := "--persisted-globals-load=OFF"
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: []string{ignores}})
	n := rig.NewCluster(t, dir, one, 1).AwaitLeader()
	secret := rig.PasswordFile(t, dir)
	rig.CreateManager(t, one)
	add := []string{"server", "add", "db1", one.Addr(), "--user=manager", "--password-file", secret}
	if out, err := n.Run(add...); err == nil || !strings.Contains(out, "persisted_globals_load is OFF") {
		t.Errorf("server add: %v\n%s", err, out)
	}
	one.SetArgs(ignores, "--super-read-only=ON")
	if err := one.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.Insist(add...)
	awaitWritable(t, one)
}

// TestSpecChannels switches to a server that has a second replication channel, from another source. A
// switch would delete it.
func TestSpecChannels(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t)
	rig.Execute(t, two, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, "+
		"SOURCE_USER='x', SOURCE_PASSWORD='y' FOR CHANNEL 'billing'", one.Port))
	out, err := n.Run("source", "switch", "db2")
	if err == nil || !strings.Contains(out, "another replication channel") {
		t.Errorf("switch to a server with two channels: %v\n%s", err, out)
	}
	rig.AwaitValue(t, two, "SELECT COUNT(*) FROM performance_schema.replication_connection_configuration", "2")
}
