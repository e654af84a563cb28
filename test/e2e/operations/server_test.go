package operations

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// server is a managed server.
type server struct {
	*mysqltest.Instance
	t       *testing.T
	binlogs *rig.Disk
	proxy   *rig.Gate
	// proxied means that kingbus knows only the address of the proxy, so it cannot see how the server ends.
	proxied bool
	// console is an open session of root, or nil. At MySQL, a login waits while an account statement does.
	console *mysqltest.Session
}

// application is the account of the applications. It has no privilege that overrides read_only.
var application = mysqltest.User{Name: "app", Password: rig.Password, Grants: "INSERT"}

// Values of semi-sync variables.
const (
	on, off   = "1", "0"
	noTimeout = "4294967295"
)

// startServer starts a server with the configuration and the grants of the docs. It keeps the default
// max_connect_errors, and counts interrupted logins.
func startServer(t *testing.T, dir, name string, flavour mysqltest.Flavour, hosts *rig.Hosts) *server {
	s := &server{t: t, binlogs: rig.NewDisk(t, filepath.Join(dir, name+".binlogs"))}
	args := []string{
		"--log-bin=" + filepath.Join(s.binlogs.Dir, "binlog"), "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
		"--innodb-buffer-pool-size=16M",
	}
	app, manager := application, mysqltest.User{Name: "manager", Password: rig.Password}
	copier, tables := backup, "mysql.user"
	if flavour.MariaDB() {
		args = append(args, "--read-only=ON", "--log-slave-updates", "--rpl-semi-sync-master-enabled=ON",
			"--rpl-semi-sync-master-timeout="+noTimeout, "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
			"--innodb-log-file-size=8M")
		app.Grants += ", BINLOG REPLAY" // to choose the GTID domain and the server id
		manager.Grants, tables = instance.MariaManageGrants+", SET USER", "mysql.*"
	} else {
		args = append(args, "--plugin-load-add=semisync_source.so", "--plugin-load-add=mysql_clone.so",
			"--rpl-semi-sync-source-timeout="+noTimeout, "--innodb-redo-log-capacity=8M",
			"--performance-schema-max-stage-classes=300") // otherwise, the process list shows no states
		manager.Grants = instance.ManageGrants + ", " + instance.CloneGrants + ", REFERENCES"
		copier.Grants += ", BACKUP_ADMIN"
	}
	host := hosts.All[name]
	s.Instance = rig.StartSource(t, dir, mysqltest.Options{
		Name: name, Flavour: flavour, Args: args, Persist: true, Own: true, ResolveNames: true,
		Through: hosts.WithNames(host), Host: host.Address, Dial: hosts.All[goodHost].Dial,
	})
	for _, u := range []mysqltest.User{app, manager, developer, copier, job} {
		if err := s.CreateUser(t.Context(), u); err != nil {
			t.Fatal(err)
		}
	}
	s.query("SET sql_log_bin = 0; GRANT SELECT ON " + tables + " TO manager; " +
		"GRANT SELECT ON d.* TO developer WITH GRANT OPTION")
	if !flavour.MariaDB() && name != "db1" { // without this, kingbus must guess which session blocks a failover
		s.query("SET sql_log_bin = 0; GRANT SELECT ON performance_schema.metadata_locks TO manager")
	}
	s.proxy = rig.NewGateOn(t, host, s.Addr())
	return s
}

// managedAddr returns the address in `kingbus server list`.
func (s *server) managedAddr() string {
	if s.proxied {
		return s.proxy.Addr()
	}
	return s.Addr()
}

// query runs statements as root. It repeats them after an error: kingbus ends connections when it fences a
// server, and may use the one connection that a full server reserves.
func (s *server) query(sql string) (rows [][]string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Limit())
	defer cancel()
	wait.For(s.t, sql, func() (err error) {
		if s.console != nil {
			if rows, err = s.console.Query(ctx, sql); err == nil {
				return nil
			}
		}
		rows, err = s.Query(ctx, sql)
		return err
	})
	return rows
}

// openConsole makes query use one session, until the returned function is called.
func (s *server) openConsole() (closeConsole func()) {
	session, err := s.Session(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	s.console = session
	return func() {
		s.console = nil
		_ = session.Close() // never fails
	}
}

// setSemiSync sets a variable of a semi-sync source, as the docs do. It sets no value again, because
// kingbus could then not see the configuration of a MariaDB.
func (s *server) setSemiSync(name, value string) {
	s.t.Helper()
	scope, prefix := "PERSIST", "rpl_semi_sync_source_"
	if s.Server.Flavour.MariaDB() {
		scope, prefix = "GLOBAL", "rpl_semi_sync_master_"
	}
	if s.query("SELECT @@GLOBAL." + prefix + name)[0][0] != value {
		s.query(fmt.Sprintf("SET %s %s%s = %s", scope, prefix, name, value))
	}
}
