package secrets

import (
	"os"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/keys"
	"kingbus/internal/health/severity"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

const (
	validate    = "INSTALL SONAME 'simple_password_check'"
	allowHashes = "SET GLOBAL strict_password_validation = OFF"
)

// refuses checks that a command fails with the advice to allow hashes.
func (s *site) refuses(args ...string) {
	s.Helper()
	if out, err := s.try(args...); err == nil || !strings.Contains(out, allowHashes) {
		s.Fatalf("%s: got %v\n%s", args, err, out)
	}
}

// TestStrictValidation: servers that refuse hashes get their accounts outside of the binlog and the query logs.
func TestStrictValidation(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	db1, db2 := startServer(t, mysqltest.MariaDB118, "db1"), startServer(t, mysqltest.MariaDB118, "db2")
	s := newSite(t, db1, db2)
	for _, db := range s.servers {
		rig.Execute(t, db, validate)
	}
	s.startNode(formats.Newest)
	rig.Wants(t, s.run(s.prepare()...), "name each replica")
	s.run("server", "rejoin", "db2")
	sql := s.addReader()
	rig.Wants(t, s.run("user", "reads-sql", "cdc"), "each replica")
	s.printed.Reset()
	for _, db := range s.servers {
		session, err := db.Session(t.Context())
		s.must(err)
		for _, statement := range sql.Statements { // one at a time, as the client sends them
			s.must(session.Exec(t.Context(), statement))
		}
		s.must(session.Close())
		rig.AwaitValue(t, db, "SELECT COUNT(*) FROM mysql.user WHERE user REGEXP '^kingbus_|cdc_reads'", "3")
	}
	s.refuses(s.asDBA("server", "rotate-password")...)
	s.run(s.asDBA("server", "leave", "--confirm-config")...)
	rig.Execute(t, db1, "INSERT INTO d.t VALUES ('after leaving')")
	rig.AwaitValue(t, db2, "SELECT COUNT(*) FROM d.t", "1")
	s.learn(s.node.KeyFile(keys.MySQLPasswordFile), s.node.KeyFile("replicator.pw"), s.path("backup.pw"))
	all := s.binlogs()
	s.addQueryLogs(all)
	s.checkNoLeak(all)
}

// TestGalera: Galera logs each account statement. So it gets hashes, or nothing.
func TestGalera(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	db := mysqltest.StartGalera(t, 1, mysqltest.Options{Flavour: mysqltest.MariaDB118})[0]
	s := newSite(t, db)
	rig.Execute(t, db, createDBA+"; "+validate)
	delete(s.secrets, dbaPassword) // the test itself has logged it
	s.startNode(formats.Newest)
	s.refuses(s.prepare()...)
	rig.AwaitValue(t, db, "SELECT COUNT(*) FROM mysql.user WHERE user LIKE 'kingbus%'", "0")
	rig.Execute(t, db, allowHashes)
	s.run(s.prepare()...)
	s.learn(s.node.KeyFile(keys.MySQLPasswordFile), s.path("backup.pw"))
	s.run(s.asDBA("server", "rotate-password", "--backup-password-file", s.path("backup.pw"))...)
	s.learnRotated()
	all := s.binlogs()
	s.checkNoLeak(all)
	s.secrets = map[string]string{"ALTER USER 'kingbus_admin'@'%' IDENTIFIED VIA": "the rotation"}
	if s.leaks(all) == nil {
		t.Error("the binlog lacks the rotation")
	}
}

// TestEarlierSite: a site from before data format 12 has the finding until it follows the advice. A recovery from the
// archive does not end it.
func TestEarlierSite(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newSite(t, startServer(t, mysqltest.MariaDB118, "db1"))
	s.startNode(11)
	s.run(s.prepare()...)
	s.recoverCluster()
	s.run(s.asDBA("server", "rotate-password")...)
	f := s.exposure()
	if f == nil || !strings.Contains(f.Text, "passwords of kingbus_backup as") ||
		severity.LevelOf(*f) != severity.Warning {
		t.Fatalf("after a rotation without the account for backups: %+v", f)
	}
	rig.AdviceOf(t, *f).Follow(func(args ...string) (string, error) { return s.try(s.asDBA(args...)...) }, nil)
	if f := s.exposure(); f != nil {
		t.Fatalf("after the advice: %+v", f)
	}
}

// recoverCluster replaces the node by one from the archive, which must have the same finding.
func (s *site) recoverCluster() {
	s.awaitArchive()
	s.node.Await("the settings are archived", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Settings == "archived"
	})
	s.node.Stop()
	s.must(os.RemoveAll(s.node.Dir))
	out, err := rig.Command(s.Context(), s.T, "recover", "--data-dir", s.node.Dir, "--from-archive", s.archive[1],
		s.archive[2], s.archive[3], "--yes-i-know-that-data-can-be-lost", "--take-over-archive").CombinedOutput()
	if err != nil {
		s.Fatalf("%v\n%s", err, out)
	}
	s.node.Start()
	if f := s.exposure(); f == nil || !strings.Contains(f.Text, "kingbus_admin, kingbus_backup") {
		s.Fatalf("after the recovery: %+v", f)
	}
}
