package past

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// server is a MySQL or MariaDB with a past.
type server struct {
	*mysqltest.Instance
	dialect
	t    *testing.T
	site *site
	past past
	// stalled means that the test has stopped its replication, or that kingbus has refused to rejoin it.
	stalled bool
	// unlock ends the lock of a backup, or offline_mode. It is nil without them.
	unlock func()
	// had has its rows at the last comparison, by table.
	had map[string]rows
}

const (
	invoices = "billing.invoices"
	// The table d.t has no key, so it shows a transaction that is applied twice. d.notes and copy.invoices
	// are not in the ledger.
	schema = `CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE TABLE d.notes (id INT);
		CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY);
		CREATE DATABASE billing; CREATE TABLE billing.invoices (id INT PRIMARY KEY);
		CREATE DATABASE copy; CREATE TABLE copy.invoices LIKE billing.invoices;
		CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT, EVENT ON *.* TO app;
		CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl;
		CREATE USER dba IDENTIFIED BY '` + rig.Password + `'; GRANT ALL ON *.* TO dba WITH GRANT OPTION`
	writeNote = "INSERT INTO d.notes VALUES (1)"

	// mariaSettings are those of docs/mariadb.md.
	mariaSettings = "--read-only=ON --rpl-semi-sync-master-enabled=ON --rpl-semi-sync-master-timeout=4294967295 " +
		"--rpl-semi-sync-master-wait-point=AFTER_SYNC"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// options returns the options of a small server, then more, and then those of the traits.
func (s *server) options(more string) []string {
	args := []string{"--sync-binlog=1 --innodb-flush-log-at-trx-commit=1 --innodb-buffer-pool-size=16M", s.pick(
		// Without stage classes, the process list shows no states.
		"--innodb-redo-log-capacity=8M --innodb-log-writer-threads=OFF --performance-schema-max-stage-classes=300",
		"--innodb-log-file-size=8M --log-slave-updates --aria-pagecache-buffer-size=4M --key-buffer-size=1M",
	), more}
	for _, tr := range s.past {
		args = append(args, tr.args)
	}
	return strings.Fields(strings.Join(args, " "))
}

// try runs statements as root, in a session without the defaults of the traits.
func (s *server) try(sql string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Limit())
	defer cancel()
	return s.Query(ctx, "SET NAMES utf8mb4, autocommit = 1, sql_mode = 'STRICT_ALL_TABLES', sql_safe_updates = 0, "+
		"sql_select_limit = 1000000, "+s.pick("max_execution_time", "max_statement_time")+" = 0; "+sql)
}

func (s *server) query(sql string) [][]string {
	s.t.Helper()
	result, err := s.try(sql)
	must(s.t, err)
	return result
}

func (s *server) isOn(variable string) bool {
	s.t.Helper()
	return slices.Contains([]string{"1", "ON"}, s.query("SELECT @@GLOBAL." + variable)[0][0])
}

func (s *server) despiteReadOnly(sql string) {
	s.t.Helper()
	if !s.maria && s.isOn("super_read_only") {
		sql = "SET GLOBAL super_read_only = OFF; " + sql + "; SET GLOBAL super_read_only = ON"
	}
	s.query(sql)
}

func (s *server) writeErrant() {
	s.t.Helper()
	s.despiteReadOnly("USE d; " + writeNote)
}

func (s *server) end() (file, position string) {
	s.t.Helper()
	row := s.query(s.pick("SHOW BINARY LOG STATUS", "SHOW MASTER STATUS"))[0]
	return row[0], row[1]
}

// channel returns the status of the default channel, with MySQL's names. It is empty after an error.
func (s *server) channel() map[string]string {
	row, _ := s.QueryRow(s.t.Context(), "SHOW REPLICA STATUS")
	status, names := map[string]string{}, strings.NewReplacer("Master", "Source", "Slave", "Replica")
	for name, value := range row {
		status[names.Replace(name)] = value
	}
	return status
}

func replicationLogin(port int) string {
	return fmt.Sprintf("SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %d, SOURCE_USER = 'repl', SOURCE_PASSWORD = 'repl', "+
		"SOURCE_SSL = 1, SOURCE_SSL_VERIFY_SERVER_CERT = 0, SOURCE_CONNECT_RETRY = 2", port)
}

// follow makes the server a replica of another one, without kingbus.
func (s *server) follow(from *server) {
	s.t.Helper()
	options := replicationLogin(from.Port) + s.pick(", SOURCE_RETRY_COUNT = 1000", ", MASTER_USE_GTID = slave_pos")
	if !s.maria && s.isOn("gtid_mode") {
		options += ", SOURCE_AUTO_POSITION = 1"
	}
	s.query(s.change("", options))
	for _, tr := range s.past {
		if tr.channel != "" {
			s.query(s.change("", tr.channel))
		}
	}
	s.query("START REPLICA" + s.pick(" FOR CHANNEL ''", ""))
}

func (s *server) changeChannel(options string) {
	s.t.Helper()
	s.query("STOP REPLICA; " + s.change("", options) + "; START REPLICA" + s.pick(" FOR CHANNEL ''", ""))
}

// restart restarts the server as its operator would, who knows whether replication starts by itself.
func (s *server) restart() {
	s.t.Helper()
	must(s.t, s.Restart(s.t.Context()))
	if s != s.site.source() && slices.Contains(s.options(""), "--skip-slave-start") {
		s.query("START REPLICA")
	}
}
