package failover

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/health/verdict"
	"kingbus/internal/setup/prepare"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const dbaPassword = "the administrator's secret"

// unprepared is a node without a source, and servers with nothing but an administrator.
type unprepared struct {
	*testing.T
	node  *rig.Process
	flags []string
	verb  string // the subcommand of `kingbus server`
}

// of returns a copy that runs another subcommand.
func (u unprepared) of(verb string) unprepared {
	u.verb = verb
	return u
}

func newUnprepared(t *testing.T, servers ...*mysqltest.Instance) unprepared {
	return newUnpreparedWith(t, nil, servers...)
}

func newUnpreparedWith(t *testing.T, args []string, servers ...*mysqltest.Instance) unprepared {
	dir := rig.Dir(t)
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, inst := range servers {
		createDBA(t, inst)
	}
	settings := write("kingbus.yaml", "reads-user: kingbus_reads\nreads-password-file: "+write("reads.pw", "r3ads"))
	n := rig.NewProcess(t, dir, "n1", servers[0], append([]string{"--config", settings}, args...)...)
	i := slices.Index(n.Args, "--source")
	n.Args = slices.Delete(n.Args, i, i+4)
	n.Start()
	n.Await("it leads", func(s api.Status) bool { return s.Node.Leader })
	return unprepared{
		t,
		n,
		[]string{"--config", settings, "--user", "dba", "--password-file", write("dba.pw", dbaPassword)},
		"prepare",
	}
}

func createDBA(t *testing.T, inst *mysqltest.Instance) {
	rig.Execute(t, inst, fmt.Sprintf("SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY %q; "+
		"GRANT ALL ON *.* TO dba WITH GRANT OPTION", dbaPassword))
}

func named(inst *mysqltest.Instance) string { return inst.Name + "=" + inst.Addr() }

// run runs the command, and checks that it shows no password.
func (u unprepared) run(args ...string) (string, error) {
	u.Helper()
	out, err := u.node.Run(slices.Concat([]string{"server", u.verb}, u.flags, args)...)
	log, _ := os.ReadFile(u.node.Log) // the node has started, so the file exists
	secrets := []string{dbaPassword}
	if generated, err := os.ReadFile(u.passwordFile()); err == nil && !slices.Contains(args, "--dry-run") {
		secrets = append(secrets, "r3ads", strings.TrimSpace(string(generated)))
	}
	for _, secret := range secrets {
		if strings.Contains(out+string(log), secret) {
			u.Errorf("the output or the log has the password %q", secret)
		}
	}
	return out, err
}

func (u unprepared) passwordFile() string {
	return filepath.Join(filepath.Dir(u.node.TokenFile()), keys.MySQLPasswordFile)
}

func (u unprepared) succeeds(args ...string) string {
	u.Helper()
	out, err := u.run(args...)
	if err != nil {
		u.Fatalf("%s: %v\n%s", args, err, out)
	}
	return out
}

func (u unprepared) fails(want string, args ...string) {
	u.Helper()
	if out, err := u.run(args...); err == nil || !strings.Contains(out, want) {
		u.Fatalf("%s: want an error with %q, got %v\n%s", args, want, err, out)
	}
}

func (u unprepared) plan(args ...string) (plan prepare.Plan) {
	u.Helper()
	if err := json.Unmarshal([]byte(u.succeeds(append(args, "--dry-run", "--json")...)), &plan); err != nil {
		u.Fatal(err)
	}
	return plan
}

// interrupt kills the command in each step that it reaches for the first time, until a run
// succeeds. A run may fail, because a statement of the last one can still be running.
func (u unprepared) interrupt(args ...string) {
	u.Helper()
	args = slices.Concat(
		[]string{"server", u.verb},
		u.flags,
		args,
		[]string{
			"--admin-listen",
			fmt.Sprintf("127.0.0.1:%d", u.node.AdminPort),
			"--admin-token-file",
			u.node.TokenFile(),
		},
	)
	seen := map[string]bool{}
	for done := false; !done; {
		wait.For(u.T, "a run reaches another step", func() error {
			ctx, kill := context.WithTimeout(u.Context(), wait.Limit())
			defer kill()
			var failure strings.Builder
			cmd := rig.Command(ctx, u.T, args...)
			cmd.Stderr = &failure
			out, err := cmd.StdoutPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				return err
			}
			known := len(seen)
			for lines := bufio.NewScanner(out); lines.Scan(); {
				if _, step, is := strings.Cut(lines.Text(), "] "); is && !seen[step] {
					seen[step] = true
					u.Log("killed in: " + step)
					kill()
				}
			}
			err = cmd.Wait()
			done = err == nil && len(seen) == known
			return wait.That(done || len(seen) > known, "%v: %s", err, &failure)
		})
	}
}

// awaitProtected waits until no commit can be lost, and a server can take over.
func (u unprepared) awaitProtected() {
	u.Helper()
	u.node.Await("commits are protected", func(s api.Status) bool {
		v := s.Source.Verdict
		return v != nil && v.Loss.Code == verdict.LossNothing && v.Failover.To != ""
	})
}

const ledgerTable = "CREATE DATABASE d; CREATE TABLE d.t (id BIGINT); CREATE USER app IDENTIFIED BY 'app'; " +
	"GRANT INSERT ON d.* TO app"

// startDefault starts a MySQL without GTIDs that restarts after a copy.
func startDefault(t *testing.T, name string, args ...string) *mysqltest.Instance {
	return mysqltest.Start(t, mysqltest.Options{
		Name: name, Persist: true, Own: true, Env: []string{fmt.Sprintf("MYSQLD_PARENT_PID=%d", os.Getpid())},
		Args: append(args, "--gtid-mode=OFF", "--enforce-gtid-consistency=OFF"),
	})
}

// TestPrepare prepares a source without GTIDs, its replica and an empty server, while a client
// commits.
func TestPrepare(t *testing.T) {
	need.MoreVersions(t)
	rig.Declare(t)
	t.Parallel()
	db1 := startDefault(t, "db1", "--server-id=1", "--performance-schema-error-size=10000")
	db2 := startDefault(t, "db2")
	db3 := startDefault(t, "db3", "--server-id=1")
	u := newUnprepared(t, db1, db2, db3)
	rig.Execute(t, db1, ledgerTable+"; CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl; "+
		"CREATE TABLE d.old (id INT) ENGINE = MyISAM")
	rig.Execute(
		t,
		db2,
		fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_SSL = 1, "+
			"SOURCE_USER = 'repl', SOURCE_PASSWORD = 'repl'; START REPLICA; SET PERSIST super_read_only = ON",
			db1.Host, db1.Port),
	)
	book := rig.NewBook(t)
	book.StartApplication(db1.Addr)
	book.AwaitNext()
	rig.AwaitValue(t, db2, "SELECT COUNT(*) > 0 FROM d.t", "1")
	all := []string{named(db1), named(db2), named(db3)}

	u.fails("repl from ", named(db1), named(db3), "--yes")
	u.fails("name the source first", named(db3), named(db1), "--yes")
	u.fails("the same server", named(db1), "again="+db1.Addr(), "--yes")
	u.fails("give --yes", all...)
	if left := u.plan(all...).Left; len(left) != 1 || !strings.Contains(left[0].Text, "not InnoDB tables: d.old") {
		t.Errorf("with a MyISAM table, this is left: %+v", left)
	}
	rig.Execute(t, db3, "SET sql_log_bin = 0; REVOKE CLONE_ADMIN ON *.* FROM dba")
	u.fails("GRANT CLONE_ADMIN ON *.* TO 'dba'@'%' WITH GRANT OPTION", append(all, "--yes")...)
	rig.Execute(t, db3, "SET sql_log_bin = 0; GRANT CLONE_ADMIN ON *.* TO 'dba'@'%' WITH GRANT OPTION")
	// db3 looks empty to an administrator who may not see its only database.
	rig.Execute(t, db3, "SET sql_log_bin = 0; CREATE DATABASE hr; CREATE TABLE hr.t (id INT); "+
		"SET GLOBAL partial_revokes = ON; REVOKE ALL ON hr.* FROM dba")
	const reveal = "GRANT SELECT, EVENT ON `hr`.* TO 'dba'@'%'"
	u.fails(reveal, append(all, "--yes")...)
	rig.Execute(t, db3, "SET sql_log_bin = 0; "+reveal+"; DROP DATABASE hr")
	u.plan(all...)
	rig.Execute(t, db3, "SET sql_log_bin = 0; GRANT ALL ON *.* TO dba; SET GLOBAL partial_revokes = OFF")
	for line := range strings.Lines(u.succeeds(append(all, "--dry-run")...)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "--") && !strings.HasSuffix(line, ";") {
			t.Errorf("--dry-run prints %q, which is not SQL", line)
		}
	}
	rig.AwaitValue(t, db1, "SELECT CONCAT(@@enforce_gtid_consistency, ' ', @@sync_binlog, ' ', COUNT(*)) "+
		"FROM mysql.user WHERE user LIKE 'kingbus%'", "OFF 0 0")

	u.fails("with --confirm-gtids", append(all, "--yes")...)
	rig.AwaitValue(t, db1, "SELECT @@enforce_gtid_consistency", "WARN")
	u.fails("refuses the password", append(all, "--yes", "--account-password-file", u.passwordFile()+".other")...)
	rig.Execute(t, db1, "SET GLOBAL log_error_verbosity = 1") // only the counters show it
	rig.Execute(t, db1, "CREATE TABLE d.once (id INT) ENGINE = MyISAM SELECT 1 AS id")
	u.fails("GTIDs would refuse a statement", append(all, "--yes", "--confirm-gtids")...)
	rig.Execute(t, db1, "DROP TABLE d.once, d.old; SET GLOBAL log_error_verbosity = 2")
	for _, inst := range []*mysqltest.Instance{db1, db2} {
		rig.AwaitValue(t, inst, "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'd'", "1")
		rig.Execute(t, inst, "SET PERSIST enforce_gtid_consistency = WARN")
	}

	stop := rig.Supervise(t, db3)
	defer stop()
	u.interrupt(append(all, "--yes", "--confirm-gtids")...)
	rig.Wants(t, u.succeeds(named(db3)), "The servers were prepared already. The source is db1.")
	u.awaitProtected()
	u.awaitAlike()
	u.node.Await("it forwards reads", func(s api.Status) bool { return s.Reads != nil && s.Reads.Error == "" })
	book.AwaitNext()

	db1.Kill()
	wait.For(t, "a failover", func() error {
		out, err := u.node.Run("source", "failover", "--to", "db3")
		return wait.That(err == nil || strings.Contains(out, "is the source already"), "%v: %s", err, out)
	})
	book.Stop()
	rig.AwaitCaughtUp(t, db2, db3)
	book.Check(db3, true)
	rig.SameTables(t, db3, db2)
}

// TestPrepareFollowOnly has an administrator with the privileges of a managed service. The source
// has got GTIDs a moment ago, so MySQL refuses to send its oldest file.
func TestPrepareFollowOnly(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	db1 := startDefault(t, "db1")
	u := newUnprepared(t, db1)
	rig.Execute(t, db1, ledgerTable+"; REVOKE ALL ON *.* FROM dba; "+
		"GRANT SELECT, SHOW VIEW, RELOAD, CREATE USER, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO dba "+
		"WITH GRANT OPTION; SET GLOBAL enforce_gtid_consistency = ON; SET GLOBAL gtid_mode = OFF_PERMISSIVE; "+
		"SET GLOBAL gtid_mode = ON_PERMISSIVE; SET GLOBAL gtid_mode = ON")
	u.fails("--follow-only creates only the accounts", named(db1), "--yes")
	u.node.Stop()
	rig.Wants(t, u.succeeds(named(db1), "--dry-run", "--follow-only"), "no node can be asked", "CREATE USER")
	u.node.Start()
	u.node.Await("it leads", func(s api.Status) bool { return s.Node.Leader })
	rig.Wants(
		t,
		u.succeeds(named(db1), "--yes", "--follow-only"),
		"older binlog",
		"Left to do at db1",
		"INSTALL PLUGIN",
	)
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (1)")
	executed := rig.ExecutedOf(t, db1)
	u.node.Await("it has the commit", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(executed) })
}

// TestPrepareMariaDB follows what the command prints, for a MariaDB at its defaults and an empty
// one.
func TestPrepareMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	start := func(name string) *mysqltest.Instance {
		return mysqltest.Start(t, mysqltest.Options{
			Name: name, Flavour: mysqltest.MariaDB118, Args: []string{"--skip-log-bin", "--server-id=1"},
		})
	}
	db1, db2 := start("db1"), start("db2")
	u := newUnprepared(t, db1, db2)
	rig.Execute(t, db1, ledgerTable+"; INSERT INTO d.t VALUES (1)")
	all := []string{named(db1), named(db2), "--yes"}
	left := u.plan(all...).Left
	rig.Wants(t, u.succeeds(all...), "Left to do at db1", "and restart it", "log_bin = binlog", "Left to do at db2")
	for _, inst := range []*mysqltest.Instance{db1, db2} {
		args := []string{"--server-id=1"}
		for _, l := range left {
			for _, line := range l.Config {
				if l.Server == inst.Name {
					args = append(args, "--"+strings.ReplaceAll(line, " ", ""))
				}
			}
		}
		inst.SetArgs(args...)
		if err := inst.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	rig.AwaitValue(t, db1, "SELECT @@read_only IN ('0', 'OFF')", "1")
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (2)")
	dump, err := db1.Tool(t.Context(), "mysqldump", "--socket="+db1.Socket, "--user=root", "--all-databases",
		"--single-transaction", "--master-data", "--gtid", "--events", "--routines", "--flush-privileges").Output()
	if err != nil {
		t.Fatal(err)
	}
	load := db2.Tool(t.Context(), "mysql", "--socket="+db2.Socket, "--user=root", "--init-command=SET sql_log_bin = 0")
	load.Stdin = strings.NewReader(string(dump) +
		"UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED' WHERE status = 'ENABLED';")
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	rig.Wants(t, u.succeeds(all...), "db2: make it a read-only replica of kingbus", "The servers are prepared.")
	rig.Wants(t, u.succeeds(all...), "The servers were prepared already.")
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (3)")
	rig.AwaitValue(t, db2, "SELECT SUM(id) FROM d.t", "6")
	for _, inst := range []*mysqltest.Instance{db1, db2} {
		rig.AwaitValue(t, inst, "SELECT @@init_slave", "/*kingbus-starts*/")
	}
	u.awaitProtected()
	u.awaitAlike()
}
