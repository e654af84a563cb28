package failover

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// addTool creates the account cdc with table grants, and its MySQL user with the printed statements.
func addTool(t *testing.T, n *rig.Process, source *mysqltest.Instance, tables string) {
	t.Helper()
	secret := rig.PasswordFile(t, t.TempDir())
	args := []string{
		"user", "add", "cdc", "--tables", tables, "--privileges", "replication client,select,reload",
		"--password-file", secret, "--reads-user", "cdc_reads", "--reads-password-file", secret,
	}
	if source.Server.Flavour.MariaDB() {
		args = append(args, "--native")
	}
	if out, err := n.Run(args...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var statements string
	wait.For(t, "the statements for the login", func() (err error) {
		statements, err = n.Run("user", "reads-sql", "cdc")
		return err
	})
	rig.Execute(t, source, strings.TrimRight(statements, ";\n"))
}

// toolGets waits until the rows or the error of a statement of the account cdc have a text.
func toolGets(t *testing.T, n *rig.Process, sql, want string) {
	t.Helper()
	wait.For(t, sql, func() error {
		c, err := n.LoginAs(t.Context(), "cdc", rig.Password)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		res, err := c.Query(t.Context(), sql)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s", res.Rows)
		}
		return wait.That(strings.Contains(got, want), "got %s", got)
	})
}

// TestPartialReplica: check judges an account with table grants, and nothing uses a replica with that account.
func TestPartialReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	long := need.More(t, false, true)
	run := func(t *testing.T, o mysqltest.Options) {
		p := newPartialSite(t, o)
		p.findings()
		p.refusals()
		if long {
			p.unmanaged()
			p.rebuild()
		}
	}
	t.Run("MariaDB", func(t *testing.T) { run(t, guardedMaria()) })
	if long {
		t.Run("MySQL", func(t *testing.T) { run(t, mysqltest.Options{Persist: true, Own: true}) })
	}
}

// partialSite has a source and a replica.
type partialSite struct {
	*lifetime
	archive string
}

func newPartialSite(t *testing.T, o mysqltest.Options) partialSite {
	start := func(name string) *mysqltest.Instance {
		o.Name = name
		inst := mysqltest.Start(t, o)
		rig.Execute(t, inst, "SET sql_log_bin = 0; "+ledgerTable)
		return inst
	}
	p := partialSite{archive: "file://" + rig.Dir(t)}
	p.lifetime = &lifetime{db1: start("db1"), db2: start("db2"), maria: o.Flavour.MariaDB()}
	p.unprepared = newUnpreparedWith(t, []string{"--archive", p.archive}, p.db1, p.db2)
	p.succeeds(named(p.db1), named(p.db2), "--yes")
	p.must("server", "rejoin", "db2")
	rig.Execute(t, p.db1, `CREATE DATABASE my_shop; CREATE DATABASE app; CREATE DATABASE myXshop;
		CREATE TABLE myXshop.t (id INT PRIMARY KEY);
		CREATE TABLE app.secrets (id INT PRIMARY KEY); CREATE TABLE my_shop.t (id INT PRIMARY KEY);
		CREATE TABLE app.orders (id INT PRIMARY KEY, s INT,
			FOREIGN KEY (s) REFERENCES app.secrets (id) ON DELETE CASCADE)`)
	addTool(t, p.node, p.db1, "my_shop.*,app.orders")
	return p
}

// says waits until the output of a command has all texts, and none of those that begin with !.
func (p partialSite) says(command string, texts ...string) {
	p.Helper()
	wait.For(p.T, command, rig.Paced(rig.CommandPause, func() error {
		out, err := p.node.Run(strings.Fields(command)...)
		for _, text := range texts {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(fmt.Sprint(out, err), text) == absent {
				return fmt.Errorf("%q should be absent: %v\n%s", text, absent, fmt.Sprint(out, err))
			}
		}
		return nil
	}))
}

func (p partialSite) findings() {
	for sql, want := range map[string]string{
		"SELECT COUNT(*) FROM my_shop.t, app.orders": "[[0]]",
		"SHOW CREATE TABLE app.secrets":              "CREATE TABLE `secrets`",
		"SELECT * FROM app.secrets":                  "denied to user 'cdc_reads'",
		"SELECT * FROM myXshop.t":                    "denied to user 'cdc_reads'",
		"SHOW MASTER STATUS":                         ".00000",
	} {
		toolGets(p.T, p.node, sql, want)
	}
	p.says("user list", "REPLICATION SLAVE (app.orders, my_shop.*)", "reads as cdc_reads")
	p.says("user alter cdc --reads-user kingbus_admin", "for other purposes")
	p.says("check --json", "app.orders to app.secrets", "!reads_login", "!grants_need_row")
	rig.Execute(p.T, p.db1, "GRANT SELECT ON myXshop.* TO cdc_reads; REVOKE SELECT ON app.orders FROM cdc_reads; "+
		"SET GLOBAL binlog_format = MIXED")
	p.says("check --json", "it has SELECT ON `myXshop`.*", "has no SELECT on app.orders", "grants_need_row")
	rig.Execute(p.T, p.db1, "SET GLOBAL binlog_format = 'ROW'")
}

const partialText = "it has replicated with the table grants of cdc"

func (p partialSite) refusals() {
	rig.AwaitValue(p.T, p.db2, "SELECT COUNT(*) FROM mysql.db WHERE db = 'myXshop'", "1")
	// The replica logs in with the older one of two passwords.
	p.must("user", "alter", "cdc", "--password-file", p.passwordFile(), "--retain-current-password")
	change := "CHANGE REPLICATION SOURCE TO SOURCE_USER = 'cdc', SOURCE_PASSWORD"
	if p.maria {
		change = "CHANGE MASTER TO MASTER_USER = 'cdc', MASTER_PASSWORD"
	}
	rig.Execute(p.T, p.db2, "STOP REPLICA; "+change+" = '"+rig.Password+"'; START REPLICA")
	rig.Execute(p.T, p.db1, "SET binlog_format = 'ROW'; INSERT INTO app.secrets VALUES (1); "+
		"INSERT INTO my_shop.t VALUES (1)")
	rig.AwaitValue(p.T, p.db2, "SELECT COUNT(*) FROM my_shop.t", "1")
	rig.AwaitValue(p.T, p.db2, "SELECT COUNT(*) FROM app.secrets", "0")

	p.says("source switch db2 --dry-run", partialText)
	p.must("config", "set", "reads-from="+p.db2.Addr())
	toolGets(p.T, p.node, "SELECT * FROM my_shop.t", partialText)
	p.says("server rejoin db2", partialText)
}

// unmanaged removes the server and its mark. Its next event needs a new one.
func (p partialSite) unmanaged() {
	p.says("finding accept partial_replica", "no partial replica has the name")
	p.must("server", "remove", "db2")
	identity := "SELECT @@server_uuid"
	if p.maria {
		identity = "SELECT CONCAT('server-id-', @@server_id)"
	}
	name, err := p.db2.QueryValue(p.Context(), identity)
	if err != nil {
		p.Fatal(err)
	}
	p.must("finding", "accept", "partial_replica", name)
	rig.Execute(p.T, p.db1, "INSERT INTO my_shop.t VALUES (2)")
	rig.AwaitValue(p.T, p.db2, "SELECT COUNT(*) FROM my_shop.t", "2")
	p.says("check --json", "accept partial_replica "+name)
	toolGets(p.T, p.node, "SELECT * FROM my_shop.t", partialText)

	follow := func(inst *mysqltest.Instance) {
		p.must("source", "stop", "--yes")
		p.must("source", "change", "--port", fmt.Sprint(inst.Port))
		_, _ = p.node.Run("source", "start") // the status has the result
	}
	follow(p.db2)
	p.node.Await("it refuses db2", func(s api.Status) bool { return strings.Contains(s.Source.Error, "table grants") })
	follow(p.db1)
	p.node.Await("it follows db1", func(s api.Status) bool { return s.Source.Connected })
	p.must("server", "add", "db2", p.db2.Addr(), "--user", "kingbus_admin", "--password-file", p.passwordFile())
	p.says("source switch db2 --dry-run", partialText)

	backup := append([]string{
		"backup", "create", "--archive", p.archive, "--from", p.db2.Addr(), "--work-dir", mysqltest.OpenDir(p.T),
		"--unencrypted", "--mysqld", mysqltest.Installed(p.T, p.db2.Server.Flavour),
	}, p.flags[2:]...)
	out, _ := rig.Command(p.Context(), p.T, backup...).CombinedOutput()
	rig.Wants(p.T, string(out), partialText)
}

func (p partialSite) rebuild() {
	const finding = `"id": "partial_replica"` // the finding for the refused backup names it too, and stays
	p.says("check --json", finding)
	advice := checked{t: p.T, node: &rig.Node{Process: p.node}}.adviceFor("partial_replica")
	if p.maria {
		rig.RebuildMaria(p.T, p.db1, p.db2)
		advice.Choose("accept").Follow(p.node.Run, nil)
		p.must("server", "rejoin", "db2")
	} else {
		defer rig.Supervise(p.T, p.db2)()
		advice.Choose("--rebuild").Follow(p.node.Run, nil)
	}
	rig.AwaitValue(p.T, p.db2, "SELECT COUNT(*) FROM app.secrets", "1")
	p.says("check --json", "hidden_parents", "!"+finding)
	toolGets(p.T, p.node, "SELECT COUNT(*) FROM my_shop.t", "[[2]]")
}
