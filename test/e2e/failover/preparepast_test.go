package failover

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// followFromHere returns the statement with which a server follows another one by position, from now on.
func followFromHere(t *testing.T, from *mysqltest.Instance) string {
	files, err := from.BinlogFiles(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	last := files[len(files)-1]
	options := fmt.Sprintf("SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'dba', SOURCE_PASSWORD = %q, "+
		"SOURCE_SSL = 1, SOURCE_LOG_FILE = '%s', SOURCE_LOG_POS = %d", from.Host, from.Port, dbaPassword, last.Name,
		last.Size)
	if from.Server.Flavour.MariaDB() {
		return "CHANGE MASTER TO " + strings.ReplaceAll(options, "SOURCE_", "MASTER_") + ", MASTER_USE_GTID = no"
	}
	return "CHANGE REPLICATION SOURCE TO " + options
}

// dumped has statements that a replica could apply twice without an error.
const dumped = "CREATE DATABASE IF NOT EXISTS d; CREATE TABLE IF NOT EXISTS d.t (id INT); INSERT INTO d.t VALUES (1)"

// TestPrepareOldPair has a two-way pair whose standby comes from a dump without GTIDs, and verifies its source.
func TestPrepareOldPair(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	db1 := mysqltest.Start(t, mysqltest.Options{Name: "db1", Persist: true, Own: true})
	db2 := mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Own: true})
	u := newUnprepared(t, db1, db2)
	all := []string{named(db1), named(db2), "--yes"}
	rig.Execute(t, db1, dumped+"; "+followFromHere(t, db2)+"; START REPLICA")
	rig.Execute(
		t,
		db2,
		"SET sql_log_bin = 0; "+dumped+"; INSERT INTO mysql.plugin VALUES ('clone', 'mysql_clone.so'); "+
			"SET GLOBAL binlog_format = MIXED; "+followFromHere(t, db1)+
			", SOURCE_SSL_CA = '"+filepath.Join(db1.DataDir, "ca.pem")+"'; START REPLICA",
	)
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (2)")
	rig.AwaitValue(t, db2, "SELECT SUM(id) FROM d.t", "3")

	u.fails("both accept writes", all...)
	rig.Execute(t, db2, "SET GLOBAL super_read_only = ON")
	rig.Wants(t, u.succeeds(all...), "do not describe its data", "REMOVE THE CHANNEL", "  sync_binlog = 1")
	fix := u.plan(all...).Left[0].SQL[0]
	for _, args := range [][]string{{"server", "rejoin", "db2"}, {"source", "switch", "--to", "db2"}} {
		if out, err := u.node.Run(args...); err == nil || !strings.Contains(out, fix) {
			t.Fatalf("%s: want a refusal with %q, got %v: %s", args, fix, err, out)
		}
	}
	rig.Execute(t, db2, fix+"; STOP REPLICA SQL_THREAD; CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 1; START REPLICA")
	rig.Execute(t, db1, "ALTER USER kingbus_admin PASSWORD EXPIRE DEFAULT")
	rig.Wants(t, u.succeeds(all...), "db2 keeps its delay of 1s")
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (3)")
	rig.AwaitValue(t, db2, "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.t", "1,2,3")
	rig.AwaitValue(t, db2, "SELECT GROUP_CONCAT(user_name, ' ', sql_delay, ' ', @@sync_binlog) "+
		"FROM mysql.slave_master_info, mysql.slave_relay_log_info", "kingbus-db2 1 1")
	rig.AwaitValue(t, db1, "SELECT COUNT(*) FROM mysql.user WHERE user LIKE 'kingbus%' AND password_lifetime = 0", "2")
}

// TestPrepareOldMariaDB has a two-way pair whose standby comes from a dump, and has not connected yet. Later,
// the standby has a delay, and then writes of its own.
func TestPrepareOldMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	start := func(name string) *mysqltest.Instance {
		return mysqltest.Start(t, mysqltest.Options{
			Name: name, Flavour: mysqltest.MariaDB118, Args: []string{"--log-slave-updates"},
		})
	}
	db1, db2 := start("db1"), start("db2")
	u := newUnprepared(t, db1, db2)
	all := []string{named(db1), named(db2), "--yes"}
	rig.Execute(t, db1, dumped+"; "+followFromHere(t, db2)+"; START REPLICA")
	rig.Execute(t, db2, "SET sql_log_bin = 0; "+dumped+"; SET GLOBAL read_only = ON; "+followFromHere(t, db1))
	rig.Wants(t, u.succeeds(all...), "may not describe its data", "REMOVE THE CHANNEL")
	if out, err := u.node.Run("server", "rejoin", "db2"); err == nil || !strings.Contains(out, "gtid_slave_pos") {
		t.Fatalf("want a refusal, got %v: %s", err, out)
	}
	rig.Execute(t, db2, "CHANGE MASTER TO MASTER_DELAY = 3600; START REPLICA")
	rig.Execute(t, db1, "ALTER USER kingbus_admin PASSWORD EXPIRE DEFAULT; INSERT INTO d.t VALUES (2)")
	end, err := db1.GTIDExecuted(t.Context())
	wait.For(t, "a new connection sets gtid_slave_pos ahead of the data", func() error {
		rig.Execute(t, db2, "STOP REPLICA IO_THREAD; START REPLICA; DO MASTER_GTID_WAIT('"+end+"', 1)")
		has, failed := db2.QueryValue(t.Context(), "SELECT @@gtid_slave_pos")
		return errors.Join(err, failed, wait.That(has == end, "it is %s", has))
	})
	rig.Wants(t, u.succeeds(all...), "db2: make it a read-only replica of kingbus")
	rig.Execute(t, db1, "INSERT INTO d.t VALUES (3)")
	rig.AwaitValue(t, db2, "SELECT SUM(id) FROM d.t", "1")
	rig.Execute(t, db2, "STOP REPLICA; CHANGE MASTER TO MASTER_DELAY = 0; START REPLICA")
	rig.AwaitValue(t, db2, "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.t", "1,2,3")
	rig.AwaitValue(t, db2, "SELECT JSON_VALUE(priv, '$.password_lifetime') FROM mysql.global_priv "+
		"WHERE user = 'kingbus_admin'", "0")

	rig.Execute(t, db2, "STOP REPLICA; "+followFromHere(t, db1)+"; START REPLICA; SET GLOBAL read_only = OFF; "+
		"SET gtid_domain_id = 7; CREATE DATABASE reports")
	rig.Wants(t, u.succeeds(all...), "because it has errant transactions")
	rig.AwaitValue(t, db2, "SELECT @@read_only IN ('0', 'OFF')", "1")
}
