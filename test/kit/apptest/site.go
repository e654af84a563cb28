package apptest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/child"
	"kingbus/test/kit/haproxy"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// Database is where applications find the source. It is HAProxy on their own host, in front of the nodes' ports.
const Database = "127.0.0.1:3306"

// Site is the set-up of docs/production.md, with a host for applications. Cluster.Source is the present source.
type Site struct {
	*rig.Cluster
	Replica *mysqltest.Instance
	// Node takes the operator's commands. Web is the host of the applications.
	Node *rig.Node
	Web  *rig.Host

	flavour mysqltest.Flavour
	hosts   *rig.Hosts
	proxy   *haproxy.Proxy
	archive string // its URL
	work    string // a directory that scratch servers can enter
}

// NewSite returns a site that can fail over. It needs root.
func NewSite(t *testing.T, flavour mysqltest.Flavour) *Site {
	dir := rig.Dir(t)
	s := &Site{flavour: flavour, hosts: rig.NewHosts(t, "n1", "n2", "n3", "web"), work: mysqltest.OpenDir(t)}
	s.hosts.StartResolvers("web")
	must(t, os.Mkdir(filepath.Join(dir, "archive"), 0o700))
	s.archive = "file://" + filepath.Join(dir, "archive")
	data := map[string]string{}
	for _, name := range []string{"n1", "n2", "n3"} {
		data[name] = filepath.Join(dir, name+".data")
	}
	s.Cluster = s.hosts.NewInstalledCluster(dir, data, "--archive", s.archive, "--reads", "--failover=auto")
	s.Node, s.Web = s.Nodes["n3"], s.hosts.All["web"]
	s.Source, s.Replica = s.startServer("db1", "n1"), s.startServer("db2", "n2")
	s.replicate()
	s.Node.Insist("config", "set", "rejoin=rewind", "failover-limit=100")
	s.Node.Insist("server", "prepare", "db1="+s.Source.Addr(), "db2="+s.Replica.Addr(), "--user=dba", "--yes",
		"--password-file", rig.PasswordFile(t, dir), "--backup-password-file", s.backupPassword())
	s.Node.Insist("finding", "accept", "unseen_rewind")
	if flavour.MariaDB() {
		s.Node.Insist("finding", "accept", "mariadb_rewind")
		s.Node.Insist("finding", "accept", "replica_writers")
	}
	s.startProxy()
	s.AwaitHealth()
	return s
}

func (s *Site) backupPassword() string { return filepath.Join(s.Dir, "backup.pw") }

func (s *Site) startServer(name, on string) *mysqltest.Instance {
	host := s.hosts.All[on]
	o := mysqltest.Options{
		Name: name, Flavour: s.flavour, Persist: true, Own: true, Through: host.Through(), Host: host.Address,
		Dial: host.Dial, Args: []string{"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1"},
	}
	if s.flavour.MariaDB() {
		o.Args = append(o.Args, "--read-only=ON", "--log-slave-updates", "--rpl-semi-sync-master-enabled=ON",
			"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
			"--slave-parallel-threads=16", "--skip-slave-start", "--init-slave=/*kingbus-starts*/")
		o.Env = []string{"UMASK=0644", "UMASK_DIR=0755"} // for mariadb-backup
	} else {
		o.Args = append(o.Args, "--performance-schema-max-stage-classes=300", // for the states in the process list
			"--innodb-log-writer-threads=OFF") // these threads spin, which is slow on a busy machine
	}
	db := mysqltest.Start(s.T, o)
	mysqltest.Readable(s.T, db)
	rig.Execute(s.T, db, "SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY '"+rig.Password+"'; "+
		"GRANT ALL ON *.* TO dba WITH GRANT OPTION")
	return db
}

// replicate makes db2 a plain replica, so that `server prepare` needs no copy.
func (s *Site) replicate() {
	change := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'dba', " +
		"SOURCE_PASSWORD = '%s', SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1"
	if s.flavour.MariaDB() {
		change = "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, MASTER_USER = 'dba', " +
			"MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos"
		for _, db := range []*mysqltest.Instance{s.Source, s.Replica} {
			rig.Execute(s.T, db, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
			// kingbus sees the configuration only in variables that nobody has set since the start.
			defer func() { must(s.T, db.Restart(s.T.Context())) }()
		}
	}
	rig.Execute(s.T, s.Source, "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY)")
	rig.Execute(s.T, s.Replica, fmt.Sprintf(change, s.Source.Host, s.Source.Port, rig.Password)+"; START REPLICA")
	rig.AwaitValue(s.T, s.Replica, "SELECT COUNT(*) FROM d.t", "0")
}

// startProxy runs the HAProxy of the manual.
func (s *Site) startProxy() {
	binary, err := haproxy.Find(s.T.Context(), nil)
	must(s.T, err)
	recipe := haproxy.Recipe{CA: s.Node.KeyFile("ca.pem")}
	for i, name := range s.Names {
		n := s.Nodes[name]
		recipe.Nodes[i] = haproxy.Node{Primary: n.PrimaryListen, API: fmt.Sprint(name, ":", n.AdminPort)}
	}
	config, err := recipe.Writes(Database)
	must(s.T, err)
	s.proxy, err = binary.Start(haproxy.Options{Dir: s.Dir, Config: config, Connections: 100, Through: s.Web.Through()})
	must(s.T, err)
	s.T.Cleanup(s.proxy.Kill)
}

// CreateDatabase creates a database, and an account of the same name with rig.Password.
func (s *Site) CreateDatabase(name string) {
	s.T.Helper()
	rig.Execute(s.T, s.Source, fmt.Sprintf(
		"CREATE DATABASE %[1]s; CREATE USER %[1]s IDENTIFIED BY '%[2]s'; GRANT ALL ON %[1]s.* TO %[1]s",
		name, rig.Password))
}

// AwaitHealth waits until the cluster follows Source, and could fail over without a loss.
func (s *Site) AwaitHealth() {
	s.T.Helper()
	s.awaitSource()
	wait.For(s.T, "check to say yes", rig.Paced(time.Second, func() error {
		out, err := s.Node.Run("check", "--goal=no-loss,failover")
		return wait.That(err == nil, "%v\n%s", err, out)
	}))
}

func (s *Site) awaitSource() {
	s.T.Helper()
	s.AwaitOnLeader("the source "+s.Source.Name, func(st api.Status) bool {
		return st.Source.Connected && st.Source.ServerID == s.Source.ServerID
	})
}

// SwitchOver makes the replica the source. After a stall, kingbus may refuse or cancel a switchover. The operator then
// runs the command again. The result is the number of commands that have failed.
func (s *Site) SwitchOver() (failed int) {
	s.T.Helper()
	wait.For(s.T, "the switchover to "+s.Replica.Name, rig.Paced(rig.CommandPause, func() error {
		out, err := s.Node.Run("switchover", s.Replica.Name)
		if err != nil {
			failed++
			s.T.Logf("the switchover to %s: %v: %s", s.Replica.Name, err, out)
		}
		return err
	}))
	s.Source, s.Replica = s.Replica, s.Source
	s.awaitSource()
	return failed
}

// AwaitFailover waits until kingbus has replaced a source that was killed. Then it starts that server, and waits for
// its automatic rejoin.
func (s *Site) AwaitFailover() {
	s.T.Helper()
	s.Source, s.Replica = s.Replica, s.Source
	s.awaitSource()
	rig.Restart(s.T, s.Replica)
	s.AwaitHealth()
}

func (s *Site) executed(db *mysqltest.Instance) gtid.Set {
	text, err := db.GTIDExecuted(s.T.Context())
	must(s.T, err)
	set, err := gtid.ParseAnySet(text)
	must(s.T, err)
	return set
}

// CompareServers waits for the replica, and compares all tables of both servers. Nothing may write meanwhile.
func (s *Site) CompareServers() {
	s.T.Helper()
	wait.For(s.T, "the same tables on both servers", rig.Paced(time.Second, func() error {
		diff, err := mysqltest.CompareTables(s.T.Context(), s.Source, s.Replica)
		return wait.That(err == nil && diff == "", "%s %v", diff, err)
	}))
}

// OnBackupMachine runs a command that has only the archive and its key, and returns its output.
func (s *Site) OnBackupMachine(args ...string) string {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), 3*wait.Limit())
	defer cancel()
	cmd := rig.Command(ctx, s.T, append(s.withArchive(args...), "--mysqld", mysqltest.Installed(s.T, s.flavour))...)
	cmd.Env = append(cmd.Env, "TMPDIR="+s.work)
	out, err := child.Through(s.hosts.All["n2"].Through(), cmd).CombinedOutput()
	if err != nil {
		s.T.Fatalf("kingbus %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// Backup adds a backup to the archive.
func (s *Site) Backup() {
	s.T.Helper()
	s.OnBackupMachine("backup", "create", "--from", s.Replica.Addr()+","+s.Source.Addr(),
		"--password-file", s.backupPassword(), "--work-dir", s.work)
}

// AwaitArchive waits until the archive has all commits so far.
func (s *Site) AwaitArchive() {
	s.T.Helper()
	all := s.executed(s.Source)
	end := s.Node.Await(
		"all commits",
		func(st api.Status) bool { return st.Stream.Executed.ContainsSet(all) },
	).Stream.End
	reaches := func(f inspect.File) bool { return !end.After(binlog.Position{File: f.Name, Pos: f.Size}) }
	wait.For(s.T, "the archive", rig.Paced(time.Second, func() error {
		var l inspect.Listing
		out, err := rig.Command(s.T.Context(), s.T, s.withArchive("archive", "list", "--json")...).Output()
		err = cmp.Or(err, json.Unmarshal(out, &l))
		return cmp.Or(err, wait.That(slices.ContainsFunc(l.Files, reaches), "it lacks %s", end))
	}))
}

// withArchive adds the flags for the archive and its key.
func (s *Site) withArchive(args ...string) []string {
	return append(args, "--archive", s.archive, "--archive-identity-file", s.Nodes["n1"].KeyFile("archive.key"))
}

// MoveToRestored restores all commits from the archive, and puts that server in the place of HAProxy. The
// applications use it from then on. Nothing may write meanwhile.
func (s *Site) MoveToRestored() *mysqltest.Instance {
	s.T.Helper()
	s.AwaitArchive()
	data := filepath.Join(s.work, "restored")
	s.OnBackupMachine("restore", "into", data, "--to", "latest")
	s.proxy.Kill()
	return mysqltest.Start(s.T, mysqltest.Options{
		Name: "restored", Flavour: s.flavour, Own: true, Through: s.Web.Through(), Dial: s.Web.Dial, Port: 3306,
		Copy: &mysqltest.Instance{DataDir: data, ServerID: 1 << 30},
	})
}

// Shell runs a command line as an operator would who pastes it on the first node. That machine has the key of the
// archive, and the programs of the server. The line runs in dir, and the result is its output.
func (s *Site) Shell(dir, line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), 5*wait.Limit())
	defer cancel()
	kingbus := rig.Command(ctx, s.T)
	cmd := exec.CommandContext(ctx, "sh", "-c", `kingbus() { "$0" "$@"; }; `+line, kingbus.Path)
	path := filepath.Dir(mysqltest.Installed(s.T, s.flavour)) + ":" + os.Getenv("PATH")
	cmd.Dir, cmd.Env = dir, append(kingbus.Env, "TMPDIR="+s.work, "PATH="+path)
	out, err := child.Through(s.hosts.All["n1"].Through(), cmd).CombinedOutput()
	s.T.Logf("$ %s\n%s", line, out)
	return string(out), err
}
