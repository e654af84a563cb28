package cdc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// hiddenWork has the word HIDDEN in all that a grant on shop.* hides. Its trigger writes a granted table.
const hiddenWork = `USE HIDDEN; CREATE TABLE t (v TEXT); INSERT INTO t VALUES ('HIDDEN');
	CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW INSERT INTO shop.marks VALUES ('%s');
	INSERT INTO t VALUES ('HIDDEN'); CREATE USER HIDDEN; DROP USER HIDDEN; DROP TABLE t`

// grantedClient is a client of TestCDCGrants.
type grantedClient struct {
	name     string
	build    *cdctest.Client
	snapshot bool
	resumes  bool // after a restart
	command  func(target) *exec.Cmd
}

// TestCDCGrants: clients with table grants take their snapshot, get each granted row, and nothing hidden. CI
// runs only mysqlbinlog.
func TestCDCGrants(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	compressed := []string{"--binlog-transaction-compression=ON", "--binlog-row-metadata=FULL"}
	sources := []struct {
		mysqltest.Options
		clients string
	}{
		{mysqltest.Options{Name: "plain"}, "debezium flink canal maxwell vlasky powersync gomysql"},
		{mysqltest.Options{Name: "metadata", Args: compressed[1:]}, "python python-gtid"},
		{mysqltest.Options{Name: "compressed", Args: compressed}, "debezium flink python-gtid"},
		{mysqltest.Options{Name: "no-gtids", Args: []string{"--gtid-mode=OFF"}}, "debezium flink"},
		{mysqltest.Options{Name: "mariadb", Flavour: mysqltest.MariaDB118}, "debezium flink"},
	}
	for _, source := range need.More(t, sources[:1], sources) {
		t.Run(source.Name, func(t *testing.T) {
			r := newCDCRig(t, source.Options, 1)
			r.c.Nodes[r.node].Insist("user", "alter", cdcUser, "--tables=shop.*", "--reads-user=cdc_reads", "--native",
				"--password-file", rig.PasswordFile(t, r.dir))
			r.exec(r.c.Nodes[r.node].Insist("user", "reads-sql", cdcUser) + "CREATE DATABASE HIDDEN")
			r.readWithMysqlbinlog(source.Name == "compressed")
			for _, c := range need.More(t, nil, r.grantedClients()) {
				if slices.Contains(strings.Fields(source.clients), c.name) {
					t.Run(c.name, func(t *testing.T) { r.in(t).followGranted(c) })
				}
			}
		})
	}
}

// hide runs hiddenWork, and returns the text of its granted row.
func (r *cdcRig) hide() string {
	r.marks++
	mark := fmt.Sprintf("mark-%d.", r.marks)
	r.exec(fmt.Sprintf(hiddenWork, mark))
	return mark
}

func (r *cdcRig) readWithMysqlbinlog(byGTID bool) {
	mark, from := r.hide(), "--read-from-remote-server"
	if byGTID {
		from = "--read-from-remote-source=BINLOG-DUMP-GTIDS"
	}
	r.awaitBinlog()
	out, err := rig.Tool(r.src.Server, r.c.Nodes[r.node].MySQLPort, "mysqlbinlog", "--user="+cdcUser, from, "--verbose",
		"--base64-output=DECODE-ROWS", "--verify-binlog-checksum", "--to-last-log", "binlog.000001").CombinedOutput()
	if err != nil || !strings.Contains(string(out), mark) || strings.Contains(string(out), "HIDDEN") {
		r.t.Errorf("mysqlbinlog: %v\n%s", err, out)
	}
}

func (r *cdcRig) followGranted(c grantedClient) {
	c.build.Build(r.t)
	r.clients++
	to := target{r.c.Nodes[r.node].MySQLPort, r.t.TempDir(), 1000 + r.clients}
	r.awaitBinlog()
	f := startFollower(r.t, r.dir, c.name, c.command(to))
	if c.snapshot {
		f.await(lastRow)
	}
	wait.For(r.t, "the client to read the binlog", func() error {
		st, err := r.c.Nodes[r.node].Status()
		return wait.That(len(st.Replicas) > 0 || f.Ended(), "it does not: %v", err)
	})
	var lines []string
	for i, sql := range changes {
		if i == 3 && c.resumes {
			wait.For(r.t, "canal to store a position", func() error {
				stored, _ := os.ReadFile(filepath.Join(to.dir, "example/meta.dat"))
				return wait.That(c.name != "canal" || strings.Contains(string(stored), "binlog."), "it has %q", stored)
			})
			lines = f.stop()
			missed := r.hide()
			f = startFollower(r.t, r.dir, c.name, c.command(to))
			f.await(missed)
		}
		r.exec(sql)
		f.await(r.hide())
	}
	all := strings.Join(append(lines, f.stop()...), "\n")
	r.exec(undo)
	rig.Wants(r.t, all, "Rome", "bread", "Cy")
	if strings.Contains(all, "HIDDEN") {
		r.t.Error(all)
	}
}

func (r *cdcRig) grantedClients() []grantedClient {
	settings := map[string]string{}
	if r.src.Server.Flavour.MariaDB() {
		settings["connector.class"] = "io.debezium.connector.mariadb.MariaDbConnector"
		settings["database.ssl.mode"] = "trust"
	}
	byPosition := func(cmd *exec.Cmd) func(target) *exec.Cmd {
		return func(to target) *exec.Cmd {
			again := exec.Command(cmd.Path, cmd.Args[1:]...)
			return withSettings(to, again, "CDC_POSITION="+r.position(), "CDC_FOLDER="+to.dir)
		}
	}
	python := exec.Command(filepath.Join(cdctest.Programs, "python/bin/python"), "../../cdc/python/follow.py")
	zongji, java := filepath.Join(cdctest.Programs, "zongji/follow.js"), cdctest.JavaClients
	return []grantedClient{
		{"debezium", java, true, true, r.debezium(settings)},
		{"flink", java, true, true, flink},
		{"canal", java, false, true, byPosition(cdctest.Java("canal"))},
		{"maxwell", java, false, false, r.maxwell()},
		{"python", cdctest.PythonClient, false, false, byPosition(python)},
		{"python-gtid", cdctest.PythonClient, false, false, func(to target) *exec.Cmd {
			return withSettings(to, python, "CDC_GTIDS="+rig.ExecutedOf(r.t, r.src).String())
		}},
		{"vlasky", cdctest.ZongJiClient, false, false, byPosition(exec.Command("node", zongji, "@vlasky/zongji"))},
		{"powersync", cdctest.ZongJiClient, false, false,
			byPosition(exec.Command("node", zongji, "@powersync/mysql-zongji"))},
		{"gomysql", cdctest.GoClient, true, false, func(to target) *exec.Cmd {
			return withSettings(to, exec.Command(filepath.Join(cdctest.Programs, "gomysql/gomysql")),
				"CDC_MYSQLDUMP="+r.mysqldump(), "CDC_DATABASES=shop")
		}},
	}
}

// maxwell returns a client that keeps its state in a server of its own.
func (r *cdcRig) maxwell() func(target) *exec.Cmd {
	return func(to target) *exec.Cmd {
		store := mysqltest.Start(r.t, mysqltest.Options{Name: "state", Flavour: mysqltest.MySQL56})
		user := mysqltest.User{Name: rig.OpsUser, Password: rig.Password, Grants: "ALL"}
		if err := store.CreateUser(r.t.Context(), user); err != nil {
			r.t.Fatal(err)
		}
		return maxwell(to, store, r.position())
	}
}

// mysqldump returns the path of a script that runs the source's mysqldump.
func (r *cdcRig) mysqldump() string {
	dump := r.src.Tool(r.t.Context(), "mysqldump")
	script := filepath.Join(r.dir, "mysqldump")
	text := fmt.Sprintf("#!/bin/sh\nexec '%s' \"$@\"\n", strings.Join(dump.Args, "' '"))
	if err := child.WriteScript(script, text, 0o755); err != nil {
		r.t.Fatal(err)
	}
	return script
}
