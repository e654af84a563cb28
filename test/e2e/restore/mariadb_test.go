package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestRestoreMariaDB restores backups of mariadb-dump and mariadb-backup that are taken under writes.
// The binlog has two domains and two server ids. Its statements succeed twice, so only the data show
// a transaction that was applied twice.
func TestRestoreMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range mysqltest.MariaDBs(t) {
		t.Run(string(flavour), func(t *testing.T) { testRestoreMariaDB(t, flavour) })
	}
}

func testRestoreMariaDB(t *testing.T, flavour mysqltest.Flavour) {
	dir := rig.Dir(t)
	options := mysqltest.Options{Name: "source", Flavour: flavour, Args: []string{"--binlog-format=MIXED"}}
	src := rig.StartSource(t, dir, options)
	b := &backupRig{T: t, node: rig.NewProcess(t, dir, "n1", src), secret: rig.PasswordFile(t, dir)}
	b.node.Start()
	rig.Execute(
		t,
		src,
		"SET server_id = 77; CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT, b INT, KEY (a)); "+
			"SET gtid_domain_id = 5; CREATE TABLE d.kept (x INT)",
	)
	h := startHistory(t, src)
	h.more(t)
	dump := dumpOf(t, src, "--single-transaction", "--master-data=2", "--gtid", "--databases", "d")
	copied := mysqltest.MariaBackup(t, src)
	h.more(t)
	h.stop()
	rig.Execute(t, src, "FLUSH BINARY LOGS; SET gtid_domain_id = 5; INSERT INTO d.kept VALUES (1); "+
		"CREATE EVENT d.daily ON SCHEDULE EVERY 1 DAY DO DO 1")
	b.moment.data = dataOf(t, src)
	rig.Execute(t, src, prepareXA("last", 99999))
	// The mistake begins before the moment, and is committed after it.
	rows, err := src.Query(t.Context(), "SET gtid_domain_id = 5, @moment = UTC_TIMESTAMP() + INTERVAL 2 SECOND; "+
		"DELETE FROM d.kept WHERE SLEEP(6) = 0; SELECT @@last_gtid, @moment")
	b.must(err)
	mistake, err := gtid.ParseAnyGTID(rows[0][0])
	b.must(err)
	b.end = "--to=" + rows[0][1]
	b.node.Await("the mistake", func(s api.Status) bool { return s.Stream.Executed.Contains(mistake) })
	prepare := func(info string) {
		t.Helper()
		b.createRestorer(mysqlctl.MariaReplayGrants + ", EVENT")
		b.refused("nothing confirms")
		b.follow(b.refused("its gtid_slave_pos is", info))
	}
	restore := func(info string) {
		t.Helper()
		b.says(true, []string{info}, "MariaDB", "`d`.`daily`", xid("last"), "'last' is open")
		b.restored("--backup-gtids=server")
		b.must(b.server.Close())
	}

	options = mysqltest.Options{Name: "loaded", Flavour: flavour, Args: []string{"--event-scheduler=ON"}}
	b.server = mysqltest.Start(t, options)
	b.source("SET sql_log_bin = OFF;\n" + string(dump))
	prepare(b.file("backup.sql", dump))
	restore(b.file("backup.sql", dump))

	infos, err := filepath.Glob(filepath.Join(copied, "*backup_binlog_info"))
	if err != nil || len(infos) != 1 {
		t.Fatalf("the backup has %q: %v", infos, err)
	}
	info, err := os.ReadFile(infos[0])
	b.must(err)
	b.end = "--before-gtid=" + mistake.String()
	options.Name, options.Copy = "copy", &mysqltest.Instance{DataDir: copied, ServerID: src.ServerID + 1}
	b.server = mysqltest.Start(t, options)
	prepare(b.file("info", info))
	b.refused("BINLOG_GTID_POS", b.file("info", info)) // the file lacks the domain of the other server_id
	at := strings.Fields(string(info))
	position, err := src.QueryValue(t.Context(), "SELECT BINLOG_GTID_POS('"+at[0]+"', "+at[1]+")")
	b.must(err)
	rig.Execute(t, b.server, "SET GLOBAL gtid_slave_pos = '"+position+"'")
	restore("--backup-gtids=" + position)
	rig.Execute(t, src, "XA ROLLBACK 'last'")
}
