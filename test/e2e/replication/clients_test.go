package replication

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// clientRig has a kingbus, a real source, a real replica, and an administrator. Tests use it with
// the clients of people and programs.
type clientRig struct {
	src, rep *mysqltest.Instance
	p        *rig.Process
}

// TestClients: kingbus answers real clients as a MySQL server does.
func TestClients(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	r := &clientRig{}
	r.src = rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	r.rep = mysqltest.Start(t, mysqltest.Options{Name: "replica", Args: []string{"--report-host=127.0.0.1"}})
	for _, inst := range []*mysqltest.Instance{r.src, r.rep} {
		user := mysqltest.User{Name: rig.OpsUser, Password: rig.Password, Grants: "ALL"}
		if err := inst.CreateUser(ctx, user); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.src.Exec(
		ctx,
		"CREATE DATABASE e2e; CREATE TABLE e2e.t (id INT AUTO_INCREMENT PRIMARY KEY, b INT); INSERT INTO e2e.t"+
			" VALUES (1, 2); FLUSH BINARY LOGS; INSERT INTO e2e.t VALUES (2, 2)",
	); err != nil {
		t.Fatal(err)
	}
	r.p = rig.NewProcess(t, dir, "kingbus", r.src)
	r.p.Start()
	r.p.Follow(ctx, r.rep, "SOURCE_AUTO_POSITION=1")
	rig.Same(t, r.p, r.src, r.rep)
	pw := filepath.Join(dir, "kingbus.password")
	for user, how := range map[string]string{rig.OpsUser: "--native=false", rig.LegacyUser: "--native"} {
		out, err := r.p.Run("user", "add", user, "--super", how, "--require-tls=false", "--password-file", pw)
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	t.Run("mysql", r.mysql)
	t.Run("mariadb", r.mariadb)
	t.Run("mysqladmin", r.mysqladmin)
	t.Run("mysqldump", r.mysqldump)
	t.Run("go-sql-driver", r.driver)
	t.Run("connectors", r.connectors)
	t.Run("prometheus", r.prometheus)
	t.Run("percona-toolkit", r.toolkit)
}

// typed runs a client program that reads statements from its standard input. Its errors are printed
// between the results.
func typed(t *testing.T, cmd *exec.Cmd, lines ...string) string {
	t.Helper()
	var out bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(strings.Join(lines, "\n")+"\n"), &out, &out
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return out.String()
}

// other is a second session. Clients list it and kill it.
func (r *clientRig) other(t *testing.T) (c *mysql.Client, id string) {
	t.Helper()
	c, err := mysql.Dial(
		context.Background(),
		mysql.ClientConfig{
			Address:     fmt.Sprintf("127.0.0.1:%d", r.p.MySQLPort),
			User:        rig.OpsUser,
			Password:    []byte(rig.Password),
			TLSMode:     mysql.TLSRequired,
			ReadTimeout: wait.Limit(),
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	res, err := c.Query(context.Background(), "SELECT CONNECTION_ID()")
	if err != nil {
		t.Fatal(err)
	}
	return c, string(res.Rows[0][0])
}

// asked are statements. kingbus has to answer them as the source does.
var asked = []string{
	"SHOW BINARY LOGS;", "SHOW BINARY LOG STATUS;", "SHOW BINLOG EVENTS;",
	"SHOW BINLOG EVENTS IN 'binlog.000002' LIMIT 2, 5;", "SHOW VARIABLES LIKE 'gtid_mode';",
	"SHOW VARIABLES LIKE 'binlog_row%';", "SELECT @@GLOBAL.GTID_EXECUTED, @@GLOBAL.GTID_PURGED;",
	"SELECT GTID_SUBSET(@@GLOBAL.GTID_PURGED, @@GLOBAL.GTID_EXECUTED);",
	"SELECT GTID_SUBTRACT(@@GLOBAL.GTID_EXECUTED, '11111111-1111-1111-1111-111111111111:1-5');",
	"SELECT WAIT_FOR_EXECUTED_GTID_SET(@@GLOBAL.GTID_EXECUTED, 10);",
	"SELECT WAIT_FOR_EXECUTED_GTID_SET('11111111-1111-1111-1111-111111111111:1', 0.01);",
	"SELECT VERSION(), USER(), CURRENT_USER();", "SELECT nosuch;", "SHOW WARNINGS;", "SHOW NOSUCH;",
	"KILL 4000000000;", "SELECT 'it''s', \"a\\nb\", NULL, 1.5e0, -7;",
	"SELECT UNIX_TIMESTAMP('2026-01-01') > 0;", "SHOW DATABASES LIKE 'm%';", "USE mysql;", "SELECT DATABASE();",
	"USE nosuch;", "SET @a = 1;", "SELECT @a;", "SET @@global.nosuch = 1;", "DO 1;", "BEGIN;", "COMMIT;",
	"SHOW ENGINES LIKE 'x';", "SHOW VARIABLES LIKE 'ndbinfo\\_version';", "SHOW STATUS LIKE 'nosuch%';",
	"SELECT @@version_comment LIMIT 0;",
}

// mysql is an interactive session of the 9.7 client.
func (r *clientRig) mysql(t *testing.T) {
	if !r.src.Server.AtLeast(9, 0) {
		t.Skip("the client has no --commands")
	}
	kingbus := func(lines ...string) string {
		return typed(t, rig.Tool(r.src.Server, r.p.MySQLPort, "mysql", "--force", "--table", "--commands"), lines...)
	}
	want := strings.Split(
		typed(t, rig.Tool(r.src.Server, r.src.Port, "mysql", "--force", "--table", "--commands"), asked...), "\n",
	)
	got := strings.Split(kingbus(asked...), "\n")
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) {
			t.Fatalf("%d lines, 9.7 has %d", len(got), len(want))
		}
		if got[i] != want[i] {
			t.Errorf("line %d\n%s\nwant\n%s", i, got[i], want[i])
		}
	}
	other, id := r.other(t)
	out := kingbus(
		"SHOW REPLICA STATUS\\G", "SHOW PROCESSLIST;", "SHOW REPLICAS;", "status", "SELECT @@hostname, @@port;",
		"CREATE USER 'hand'@'10.%' IDENTIFIED BY 'typed';", "GRANT REPLICATION SLAVE ON *.* TO 'hand'@'10.%';",
		"SHOW GRANTS FOR 'hand'@'10.%';", "CREATE USER 'hand'@'10.%' IDENTIFIED BY 'again';",
		"ALTER USER 'hand'@'10.%' ACCOUNT LOCK;", "DROP USER 'hand'@'10.%';", "SHOW GRANTS FOR 'hand'@'10.%';",
		"KILL "+id+";", "resetconnection", "connect", "SELECT CONNECTION_ID() > "+id+" AS later;",
		"INSERT INTO e2e.t VALUES (3, 3);", "SHOW BINARY LOGS;",
	)
	hostname, _ := os.Hostname()
	rig.Wants(
		t,
		out,
		"Replica_IO_State: Waiting for source to send event",
		"Source_Host: 127.0.0.1",
		"Source_User: repl",
		fmt.Sprintf("Source_Port: %d", r.src.Port),
		"Replica_IO_Running: Yes",
		"Source_UUID: "+r.src.UUID,
		"| replica |",
		"| Binlog Dump GTID |",
		"| "+rig.OpsUser+" ",
		"SHOW PROCESSLIST |",
		fmt.Sprintf("| %9d | 127.0.0.1 |", r.rep.ServerID),
		r.rep.UUID,
		"Current user:\t\t"+rig.OpsUser+"@127.0.0.1",
		"Cipher in use is TLS",
		"Server version:\t\t"+r.src.Server.Version+" kingbus",
		"Threads: ",
		hostname,
		fmt.Sprint(r.p.MySQLPort),
		"GRANT REPLICATION SLAVE ON *.* TO `hand`@`10.%`",
		"ERROR 1396 (HY000)",
		"Operation CREATE USER failed for 'hand'@'10.%'",
		"ERROR 1141 (42000)",
		"There is no such grant defined for user 'hand' on host '10.%'",
		"| later |",
		"|     1 |",
		"does not support INSERT",
		"binlog.000001",
	)
	if err := other.Ping(context.Background()); err == nil {
		t.Error("the killed session still exists")
	}
}

// mariadb is a session of MariaDB's client, with MariaDB's statements.
func (r *clientRig) mariadb(t *testing.T) {
	server, err := mysqltest.Find(context.Background(), mysqltest.MariaDB118, nil)
	if err != nil {
		t.Fatal(err)
	}
	other, id := r.other(t)
	out := typed(
		t, rig.Tool(server, r.p.MySQLPort, "mysql", "--force", "--table"), "SHOW REPLICA STATUS\\G",
		"SHOW MASTER STATUS;", "SHOW BINARY LOGS;", "SHOW REPLICA HOSTS;", "SHOW BINLOG EVENTS LIMIT 3;",
		"SHOW FULL PROCESSLIST;", "status", "SHOW GRANTS;", "KILL QUERY "+id+";", "KILL CONNECTION "+id+";",
		"SHOW ALL SLAVES STATUS;", "SELECT 1;",
	)
	masterStatus := [2]string{"| File ", "| Executed_Gtid_Set "} // also if the source does not know the statement
	rig.Wants(
		t,
		out,
		"Replica_IO_State: Waiting for source to send event",
		"Source_Host: 127.0.0.1",
		"Replica_IO_Running: Yes",
		"Replica_SQL_Running: Yes",
		"Seconds_Behind_Source: 0",
		masterStatus[0],
		masterStatus[1],
		"| Log_name ",
		"binlog.000001",
		"| Replica_UUID ",
		r.rep.UUID,
		"| Format_desc ",
		"| Previous_gtids ",
		"Binlog Dump GTID",
		"SHOW FULL PROCESSLIST",
		"Server:\t\t\tMySQL",
		"Server version:\t\t"+r.src.Server.Version+" kingbus",
		"GRANT REPLICATION SLAVE, REPLICATION CLIENT, SUPER, "+
			"REFERENCES, SELECT, RELOAD, LOCK TABLES ON *.* TO `"+rig.LegacyUser+"`@`%`",
		"ERROR 1064 (42000)",
		"| 1 |",
	)
	if err := other.Ping(context.Background()); err == nil {
		t.Error("the killed session still exists")
	}
	for command, text := range map[string]string{
		"ping": "mysqld is alive", "status": "Queries per second avg", "variables": "| server_uuid ",
		"version": "Server version\t\t" + r.src.Server.Version, "processlist": "Binlog Dump GTID",
	} {
		rig.Wants(t, typed(t, rig.Tool(server, r.p.MySQLPort, "mysqladmin", command)), text)
	}
}

// mysqladmin runs the commands with which scripts monitor a server.
func (r *clientRig) mysqladmin(t *testing.T) {
	_, id := r.other(t)
	for command, text := range map[string]string{
		"ping": "mysqld is alive", "status": "Queries per second avg", "variables": "| server_uuid ",
		"version": "Server version\t\t" + r.src.Server.Version, "processlist": "Binlog Dump GTID",
		"extended-status": "| Uptime ", "kill " + id: "", "kill 4000000000": "Unknown thread id: 4000000000",
		"flush-logs": "GRANT RELOAD", "debug": "failed",
	} {
		out := typed(t, rig.Tool(r.src.Server, r.p.MySQLPort, "mysqladmin", strings.Fields(command)...))
		rig.Wants(t, out, text)
		if text == "" && out != "" {
			t.Errorf("%s: %s", command, out)
		}
	}
}

// mysqldump finds out the position of its dump. The statements that it sends before, also with
// --source-data, are in asked.
func (r *clientRig) mysqldump(t *testing.T) {
	for _, args := range [][]string{
		{"--all-databases", "--no-data", "--source-data=2"},
		{"--all-databases", "--source-data=2", "--single-transaction"},
		{"--databases", "mysql", "--source-data"},
	} {
		cmd := rig.Tool(r.src.Server, r.p.MySQLPort, "mysqldump", args...)
		out := typed(t, cmd)
		rig.Wants(
			t, out, "kingbus has no tables to flush or lock", "dump from the source",
		)
		if cmd.ProcessState.ExitCode() == 0 ||
			regexp.MustCompile(`(?m)^SET @@GLOBAL.GTID_PURGED|^CREATE`).MatchString(out) {
			t.Errorf("%v: exit code %d, %s", args, cmd.ProcessState.ExitCode(), out)
		}
	}
}
