package failover

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// lifetime has three prepared servers, and an application that writes through the node. db3 is delayed.
type lifetime struct {
	unprepared
	db1, db2, db3 *mysqltest.Instance
	book          *rig.Book
	maria         bool
}

// TestRotateAndLeave rotates the passwords across a failover, and then leaves kingbus.
func TestRotateAndLeave(t *testing.T) {
	need.MoreVersions(t)
	rotateAndLeave(t, mysqltest.Options{Persist: true, Own: true})
}

func TestRotateAndLeaveMariaDB(t *testing.T) { rotateAndLeave(t, guardedMaria()) }

// guardedMaria returns the options of a MariaDB that prepare accepts as it is.
func guardedMaria() mysqltest.Options {
	return mysqltest.Options{Flavour: mysqltest.MariaDB118, Args: []string{
		"--log-slave-updates", "--read-only", "--rpl-semi-sync-master-enabled", "--sync-binlog=1",
		"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
		"--innodb-flush-log-at-trx-commit=1",
	}}
}

func rotateAndLeave(t *testing.T, o mysqltest.Options) {
	rig.Declare(t)
	t.Parallel()
	start := func(name string) *mysqltest.Instance {
		o.Name = name
		return mysqltest.Start(t, o)
	}
	l := &lifetime{db1: start("db1"), db2: start("db2"), db3: start("db3"), maria: o.Flavour == mysqltest.MariaDB118}
	all := []*mysqltest.Instance{l.db1, l.db2, l.db3}
	port := fmt.Sprintf("127.0.0.1:%d", rig.FreePort(t))
	l.unprepared = newUnpreparedWith(t, []string{"--primary-listen", port}, all...)
	for _, inst := range all {
		rig.Execute(t, inst, "SET sql_log_bin = 0; "+ledgerTable)
	}
	l.succeeds(named(l.db1), named(l.db2), named(l.db3), "--yes", "--no-clone")
	l.book = rig.NewBook(t)
	l.book.StartApplication(func() string { return port })
	l.book.AwaitNext()
	l.must("server", "rejoin", "db2")
	l.must("server", "rejoin", "db3")
	addTool(t, l.node, l.db1, "d.t")
	for _, inst := range all {
		rig.AwaitValue(t, inst, "SELECT COUNT(*) FROM mysql.tables_priv WHERE user = 'cdc_reads'", "1")
	}
	l.delay(3600)
	l.must("config", "set", "failover=auto")
	l.awaitProtected()
	l.rotate()
	l.leave()
}

func (l *lifetime) must(args ...string) {
	l.Helper()
	if out, err := l.node.Run(args...); err != nil {
		l.Fatalf("%s: %v\n%s", args, err, out)
	}
}

func (l *lifetime) delay(seconds int) {
	change := "CHANGE REPLICATION SOURCE TO SOURCE_DELAY"
	if l.maria {
		change = "CHANGE MASTER TO MASTER_DELAY"
	}
	rig.Execute(l.T, l.db3, fmt.Sprintf("STOP REPLICA; %s = %d; START REPLICA", change, seconds))
}

func (l *lifetime) password() string {
	text, err := os.ReadFile(l.passwordFile())
	if err != nil {
		l.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

func (l *lifetime) accepts(inst *mysqltest.Instance, user, password string, want bool) {
	l.Helper()
	s := mysqlctl.Server{Name: inst.Name, Host: inst.Host, Port: uint16(inst.Port), User: user, Password: password}
	err := mysqlctl.Patiently(nil).On(l.Context(), s, func(mysqlctl.Conn) error { return nil })
	if want && err != nil || !want && !wire.IsCode(err, wire.ErAccessDenied) {
		l.Fatalf("a login of %s at %s should work: %v, but got %v", user, inst.Name, want, err)
	}
}

// rotate loses the source while each server has two passwords.
func (l *lifetime) rotate() {
	u, old := l.of("rotate-password"), l.password()
	u.fails("is no account of kingbus", "--yes", "--account", "app")
	u.fails("is the source", "--yes", "--skip", "db1")
	hidden := "'<password>'"
	if l.maria {
		hidden = "'<new hash>'"
	}
	rig.Wants(l.T, u.succeeds("--dry-run"), hidden, "Nothing was changed.")
	u.interrupt("--yes", "--keep-old", "--account", "kingbus_admin")
	report, _ := l.node.Run("check", "--all") // other findings decide the exit code
	rig.Wants(l.T, report, "rotation of kingbus_admin is unfinished")
	next := l.password()
	l.accepts(l.db3, "kingbus_admin", old, true)
	l.accepts(l.db3, "kingbus_admin", next, true)
	l.book.AwaitNext()

	l.awaitProtected()
	release := l.book.Hold() // so that db1 has no errant transaction
	l.db1.Kill()
	release()
	l.book.AwaitNext()
	wait.For(l.T, "the end of the failover", func() error {
		out, _ := u.run("--dry-run")
		return wait.That(strings.Contains(out, "give --skip db1"), "%s", out)
	})
	rig.Wants(l.T, u.succeeds("--yes", "--skip", "db1"), "continues an unfinished rotation", "except at db1")
	rig.Restart(l.T, l.db1)
	l.must("server", "rejoin", "db1")
	l.accepts(l.db1, "kingbus_reads", "r3ads", true)
	rig.Execute(l.T, l.db3, "STOP REPLICA SQL_THREAD")
	rig.Wants(l.T, u.succeeds("--yes"), "The passwords are changed.")
	for _, inst := range []*mysqltest.Instance{l.db1, l.db2, l.db3} {
		l.accepts(inst, "kingbus_admin", old, false)
		l.accepts(inst, "kingbus_admin", next, true)
		l.accepts(inst, "kingbus_reads", "r3ads", false)
		l.accepts(inst, "cdc_reads", rig.Password, false)
	}
	if !l.maria {
		rig.AwaitValue(l.T, l.db3, "SELECT @@super_read_only", "1")
	}

	l.node.Stop()
	l.node.Start()
	l.node.Await("it forwards reads", func(s api.Status) bool {
		return s.Source.Connected && s.Reads != nil && s.Reads.Error == "" && !s.Reads.Checked.IsZero()
	})
	toolGets(l.T, l.node, "SELECT 1 FROM d.t LIMIT 1", "[[1]]")
	if err := os.WriteFile(l.passwordFile(), []byte(old), 0o600); err != nil { // as on another node
		l.Fatal(err)
	}
	l.succeeds(named(l.db1), "--yes", "--no-clone")
}

// leave ends with restarts of the servers, without kingbus.
func (l *lifetime) leave() {
	u, args := l.of("leave"), []string{"--yes"}
	u.fails("has the account app already", "--yes", "--replication-user", "app")
	rig.Wants(l.T, u.succeeds("--dry-run"), "db3 is stopped, and stays so")
	if l.maria {
		u.fails("read_only = OFF", args...)
		args = append(args, "--confirm-config")
		l.db1.SetArgs("--log-slave-updates", "--read-only")
		l.db2.SetArgs("--log-slave-updates")
	} else {
		l.db2.SetArgs("--super-read-only") // as in the my.cnf of a replica
	}
	u.interrupt(args...)
	if steps := u.plan(args...).Steps; len(steps) > 0 {
		l.Errorf("these steps are left: %+v", steps)
	}
	l.book.AwaitNext()
	status, err := l.db3.Query(l.Context(), "SHOW REPLICA STATUS")
	if err != nil || len(status) != 1 || !slices.Contains(status[0], "3600") {
		l.Errorf("db3 has lost its delay: %v, %v", status, err)
	}
	rig.AwaitValue(l.T, l.db3, "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'system user'", "1")
	l.delay(0)

	l.node.Stop()
	l.book.StartApplication(l.db2.Addr)
	for _, inst := range []*mysqltest.Instance{l.db2, l.db1} {
		if err := inst.Restart(l.Context()); err != nil {
			l.Fatal(err)
		}
	}
	l.book.AwaitNext()
	l.book.Stop()
	rig.Execute(l.T, l.db2, "INSERT INTO d.t VALUES (-1)")
	for _, inst := range []*mysqltest.Instance{l.db1, l.db3} {
		rig.AwaitValue(l.T, inst, "SELECT COUNT(*) FROM d.t WHERE id = -1", "1")
		l.book.Check(inst, true)
		rig.AwaitValue(l.T, inst, "SELECT COUNT(*) FROM mysql.user WHERE user REGEXP '^kingbus|cdc_reads'", "0")
	}
}
