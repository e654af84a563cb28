package secrets

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// canary is written to each kind of place on purpose. It shows that the search would find a secret there.
const canary = "canary-in-plain-sight"

// TestLife runs a site from its set-up until it leaves kingbus, and then searches for all its secrets.
func TestLife(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB118, mysqltest.MySQL84} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			l := &life{site: newSite(t, startServer(t, flavour, "db1"), startServer(t, flavour, "db2"))}
			l.db1, l.db2, l.work = l.servers[0], l.servers[1], mysqltest.OpenDir(t)
			l.setUp()
			l.notify()
			l.backUp(flavour)
			l.rotate()
			l.addRestored(flavour)
			l.failOver()
			l.leave()
			l.search()
		})
	}
}

type life struct {
	*site
	cluster  *rig.Cluster
	db1, db2 *mysqltest.Instance
	work     string // has the restored directory
}

func (l *life) setUp() {
	archive := l.path("archive")
	l.must(os.Mkdir(archive, 0o755))
	l.cluster = rig.NewInstalledCluster(l.T, l.dir, "--archive", "file://"+archive, "--reads")
	for _, n := range l.cluster.Nodes {
		if n.Installing == "" {
			l.Errorf("the output of init or join on %s is missing", n.Name)
		}
		l.printed.WriteString(n.Installing)
	}
	l.node = l.cluster.Nodes["n1"].Process
	l.archive = []string{"--archive", "file://" + archive, "--archive-identity-file", l.node.KeyFile("archive.key")}
	l.run(l.prepare()...)
	if l.db1.Server.Flavour.MariaDB() {
		l.db1.SetArgs(guardedMaria...)
		l.must(l.db1.Restart(l.Context()))
		l.awaitWritable(l.db1)
		l.insist(l.prepare()...)
	}
	l.insist("server", "rejoin", "db2")
	for _, name := range []string{keys.MySQLPasswordFile, keys.TokenFile, "reads.pw", "archive.key", "peer-secret"} {
		l.learn(l.node.KeyFile(name))
	}
	l.learn(l.path("backup.pw"))
	l.awaitWritable(l.db1)
	rig.Execute(l.T, l.db1, strings.Join(l.addReader().Statements, "; "))
	rig.AwaitValue(l.T, l.db2, "SELECT COUNT(*) FROM mysql.db WHERE user = 'cdc_reads'", "1")
	l.learnChannel(l.db2)
	if f := l.exposure(); f != nil {
		l.Errorf("a new site has the finding %+v", f)
	}
}

func (l *life) awaitWritable(db *mysqltest.Instance) {
	rig.AwaitValue(l.T, db, "SELECT @@read_only IN ('0', 'OFF')", "1")
}

// learnChannel adds the password with which a replica logs in.
func (l *life) learnChannel(db *mysqltest.Instance) {
	var secret string
	var err error
	if db.Server.Flavour.MariaDB() {
		secret = strings.Split(l.read(filepath.Join(db.DataDir, "master.info")), "\n")[5]
	} else {
		secret, err = db.QueryValue(l.Context(), "SELECT User_password FROM mysql.slave_master_info")
	}
	l.must(err)
	l.secrets[secret] = "the password of the channel of " + db.Name
}

// notify gives the cluster a webhook through one node, and tests it at another one.
func (l *life) notify() {
	var calls atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	l.Cleanup(hook.Close)
	l.run("notify", "set", "--webhook-file", l.write("webhook", hook.URL+"/never-to-be-seen"))
	l.printed.WriteString(l.cluster.Nodes["n2"].Insist("notify", "test"))
	l.run("config", "show")
	l.run("events")
	if calls.Load() == 0 {
		l.Error("the webhook has got no test")
	}
}

func (l *life) rotate() {
	rotate := l.asDBA("server", "rotate-password", "--backup-password-file", l.path("backup.pw"))
	l.run(append(rotate, "--dry-run")...)
	before := len(l.secrets)
	l.run(rotate...)
	l.learnRotated()
	if len(l.secrets) != before+4 {
		l.Errorf("%d passwords are new, want those of four accounts", len(l.secrets)-before)
	}
}

// backUp names no server, so the command takes those of the cluster.
func (l *life) backUp(flavour mysqltest.Flavour) {
	if flavour.MariaDB() { // as on a file system of its own
		for _, db := range l.servers {
			l.must(os.Mkdir(filepath.Join(db.DataDir, "lost+found"), 0))
		}
	}
	create := []string{"backup", "create", "--password-file", l.path("backup.pw")}
	l.awaitArchive()
	l.printed.WriteString(l.onArchive(append(create, "--dry-run", "--and-compare", "--strict")...))
	ask := rig.Command(l.Context(), l.T, "backup", "create", "--dry-run", "--config", l.node.Config)
	onNode, err := ask.CombinedOutput()
	l.printed.Write(onNode)
	if err != nil {
		l.Errorf("the command has not got the password from the node: %v\n%s", err, onNode)
	}
	wrong := append([]string{"backup", "create", "--dry-run", "--password-file", l.path("dba.pw")}, l.archive...)
	if out, err := rig.Command(l.Context(), l.T, wrong...).CombinedOutput(); err == nil {
		l.Errorf("the dry run has accepted a wrong password:\n%s", out)
	}
	l.printed.WriteString(l.onArchive(append(create, "--mysqld", mysqltest.Installed(l.T, flavour), "--work-dir",
		l.work)...))
}

// addRestored makes a replica from the backup, which has the passwords from before the rotation.
func (l *life) addRestored(flavour mysqltest.Flavour) {
	rig.Execute(l.T, l.db1, "INSERT INTO d.t VALUES ('"+canary+"')")
	rig.AwaitValue(l.T, l.db2, "SELECT COUNT(*) FROM d.t", "1")
	l.awaitArchive()
	restored := &mysqltest.Instance{DataDir: filepath.Join(l.work, "restored"), ServerID: 1 << 30}
	l.printed.WriteString(l.onArchive("restore", "into", restored.DataDir, "--to", "latest", "--replica", "--mysqld",
		mysqltest.Installed(l.T, flavour)))
	o := serverOptions(flavour, "db3")
	o.Copy = restored
	db3 := mysqltest.Start(l.T, o)
	l.run(l.asDBA("server", "prepare", "db3="+db3.Addr(), "--priority", "db3=never")...)
	l.servers = append(l.servers, db3)
	l.learnChannel(db3)

	// The node's reads.pw still has the first password, which must not come back.
	l.run(append(l.prepare(), "--reset-passwords")...)
	all, err := api.OpReadPasswords.Call(l.Context(), l.node.API(), api.None{})
	l.must(err)
	for _, db := range l.servers {
		for user, r := range all.Rotated {
			as := mysqlctl.Server{Name: db.Name, Host: db.Host, Port: uint16(db.Port), User: user, Password: r.Current}
			l.must(mysqlctl.Patiently(nil).On(l.Context(), as, func(mysqlctl.Conn) error { return nil }))
		}
	}
}

func (l *life) failOver() {
	wait.For(l, "the protection", rig.Paced(rig.CommandPause, func() error {
		out, err := l.try("check", "--all", "--goal=no-loss")
		return wait.That(err == nil, "%s", out)
	}))
	l.db1.Kill()
	l.insist("source", "failover")
	l.awaitWritable(l.db2)
	rig.Restart(l.T, l.db1)
	l.insist("server", "rejoin", "db1")
	l.learnChannel(l.db1)
}

// insist repeats a command that the cluster refuses until it has noticed a change at a server.
func (l *life) insist(args ...string) {
	wait.For(l, strings.Join(args, " "), rig.Paced(rig.CommandPause, func() error {
		out, err := l.try(args...)
		return wait.That(err == nil, "%s", out)
	}))
}

func (l *life) leave() {
	l.run("user", "add", canary, "--password-file", l.path("cdc.pw"))
	for _, command := range []string{"status", "status --json", "events", "config show", "user list", "server list"} {
		l.run(strings.Fields(command)...)
	}
	leave := l.asDBA("server", "leave", "--confirm-config")
	l.run(append(leave, "--dry-run")...)
	l.run(leave...)
	l.learn(l.node.KeyFile("replicator.pw"))
	rig.AwaitValue(l.T, l.db1, "SELECT GROUP_CONCAT(user) FROM mysql.user WHERE user REGEXP '^(kingbus|replicator)'",
		"replicator")
}

func (l *life) search() {
	all := l.binlogs()
	for _, n := range l.cluster.Nodes {
		n.Stop() // so that its files stay as they are
		all.add("log", n.Name, l.read(n.Log))
	}
	for _, db := range l.servers {
		all.add("log", db.Name, l.read(db.ErrorLog))
	}
	l.addQueryLogs(all)
	all.add("printed output", "", l.printed.String())
	l.must(os.WriteFile(l.path("canary"), []byte(canary), 0o600))
	l.must(os.Chmod(l.path("canary"), 0o644))
	l.addOpenFiles(all, l.dir)
	l.addOpenFiles(all, l.work)
	l.checkNoLeak(all)

	l.secrets = map[string]string{canary: "the canary"}
	found := l.leaks(all)
	for _, kind := range append([]string{
		"archived binlog", "binlog of db1", "binlog of db2", "log", "printed", "open file",
	}, queryLogs...) {
		if !slices.ContainsFunc(found, func(leak string) bool { return strings.HasPrefix(leak, kind) }) {
			l.Errorf("the search misses the canary in: %s", kind)
		}
	}
}
