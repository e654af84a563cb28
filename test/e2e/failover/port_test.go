package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestPort: a client of primary-listen gets no confirmation for a commit that kingbus lacks, except
// in an emergency.
func TestPort(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, name := range []string{"mysql", "maria"} {
		t.Run(name, func(t *testing.T) {
			x := newPort(t, name == "maria")
			x.visible()
			x.quickCancel()
			x.lowQuota()
			x.emergency()
			x.unacknowledged()
			x.restart()
		})
	}
}

// port is a cluster with one managed server. Applications connect through node.
type port struct {
	t     *testing.T
	c     *rig.Cluster
	node  *rig.Node
	db    *mysqltest.Instance
	maria bool
}

// portServer returns the options of a source with strict semi-sync.
func portServer(maria bool) mysqltest.Options {
	o := mysqltest.Options{Name: "db1", Persist: true, Args: []string{
		"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-enabled=ON",
		"--rpl-semi-sync-source-timeout=4294967295",
	}}
	if maria {
		o = mysqltest.Options{Name: "db1", Flavour: mysqltest.MariaDB118, Args: []string{
			"--read-only=ON", "--log-slave-updates", "--rpl-semi-sync-master-enabled=ON",
			"--rpl-semi-sync-master-timeout=4294967295", "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
		}}
	}
	o.Args = append(o.Args, "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1")
	return o
}

func newPort(t *testing.T, maria bool) *port {
	dir := rig.Dir(t)
	x := &port{t: t, db: rig.StartSource(t, dir, portServer(maria)), maria: maria}
	x.c = rig.NewCluster(t, dir, x.db, 3, "--failover=auto", "--primary-listen=127.0.0.1:0")
	x.manage(dir)
	return x
}

// manage makes the source a managed server, and creates the account of the application.
func (x *port) manage(dir string) {
	t := x.t
	manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: instance.ManageGrants}
	if x.maria {
		manager.Grants = instance.MariaManageGrants
	}
	x.node = x.c.Nodes["n1"]
	if err := x.db.CreateUser(t.Context(), manager); err != nil {
		t.Fatal(err)
	}
	x.c.AwaitLeader().Insist("server", "add", x.db.Name, x.db.Addr(), "--user=manager", "--password-file",
		rig.PasswordFile(t, dir))
	rig.AwaitValue(t, x.db, "SELECT @@GLOBAL.read_only", "0")
	rig.Execute(t, x.db, "CREATE DATABASE d; CREATE TABLE d.t (id INT); CREATE USER app IDENTIFIED BY 'app'; "+
		"GRANT ALL ON d.* TO app")
	x.awaitSafe()
}

func (x *port) awaitSafe() {
	x.t.Helper()
	x.node.Await("the source to be safe", func(s api.Status) bool {
		return s.Verdict.Loss.Code == verdict.LossNothing && s.Verdict.Writes.Code == verdict.WritesFree
	})
}

// exec runs a statement as an application.
func (x *port) exec(sql string) error {
	c, err := wire.Dial(x.t.Context(), wire.ClientConfig{
		Address: x.node.Primary(), User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = c.Query(x.t.Context(), sql)
	return err
}

func (x *port) must(sql string) {
	x.t.Helper()
	if err := x.exec(sql); err != nil {
		x.t.Fatalf("%s: %v", sql, err)
	}
}

const waitingCommits = " FROM information_schema.processlist WHERE state LIKE 'Waiting for semi-sync ACK%'"

// stopAndCommit stops replication, and begins a commit. MariaDB confirms it, because it is cancelled.
func (x *port) stopAndCommit() <-chan error {
	x.node.Insist("source", "stop")
	for _, n := range x.c.Nodes {
		n.Await("the end of the link", func(s api.Status) bool { return s.Source.State == api.SourceStopped })
	}
	result := make(chan error, 1)
	go func() { result <- x.exec("INSERT INTO d.t VALUES (1)") }()
	rig.AwaitValue(x.t, x.db, "SELECT COUNT(*)"+waitingCommits, "1")
	x.must("SELECT * FROM d.t") // reads go on
	if x.maria {
		rig.Execute(x.t, x.db, "SELECT id INTO @id"+waitingCommits+"; KILL QUERY @id")
		rig.AwaitValue(x.t, x.db, "SELECT COUNT(*)"+waitingCommits, "0")
	}
	return result
}

// quickCancel: the other nodes hang, and a busy client cancels its commit at once. MariaDB confirms that commit
// before any node can suspect a fault.
func (x *port) quickCancel() {
	if !x.maria {
		return
	}
	t, others := x.t, []*rig.Node{x.c.Nodes["n2"], x.c.Nodes["n3"]}
	dial := func(address string) *wire.Client {
		c, err := wire.Dial(t.Context(), wire.ClientConfig{
			Address: address, User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
			ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
		})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	client, killer := dial(x.node.Primary()), dial(x.db.Addr())
	defer func() { _, _ = client.Close(), killer.Close() }()
	for _, n := range others {
		n.Freeze()
	}
	result := make(chan error, 1)
	go func() {
		_, err := client.Exec(t.Context(), "INSERT INTO d.t VALUES (5)")
		result <- err
	}()
	for late := time.Now().Add(wait.Limit()); len(result) == 0 && time.Now().Before(late); { // without a pause
		found, err := killer.Query(t.Context(), "SELECT id"+waitingCommits)
		if err != nil {
			t.Fatal(err)
		}
		if len(found.Rows) > 0 {
			if _, err := killer.Exec(t.Context(), "KILL QUERY "+string(found.Rows[0][0])); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	rig.AwaitValue(t, x.db, "SELECT COUNT(*) FROM d.t WHERE id = 5", "1")
	x.node.Await("the held response", func(s api.Status) bool { return s.Port.Holding > 0 || len(result) > 0 })
	if len(result) > 0 {
		t.Errorf("no majority has the commit, but the client has got its response: %v", <-result)
	}
	for _, n := range others {
		n.Thaw()
	}
	x.awaitSafe()
}

// unacknowledged ends with a source that is stopped.
func (x *port) unacknowledged() {
	x.must("INSERT INTO d.t VALUES (0)")
	result := x.stopAndCommit()
	x.node.Insist("source", "start")
	if err := <-result; err != nil {
		x.t.Errorf("a commit that kingbus has got later: %v", err)
	}
	x.awaitSafe()
	result = x.stopAndCommit()
	if err := x.db.Stop(); err != nil {
		x.t.Fatal(err)
	}
	if <-result == nil {
		x.t.Error("the client got a confirmation for a commit that kingbus lacks")
	}
}

// restart starts the stopped source while an application retries. The application learns why it cannot connect,
// and never finds the source read-only.
func (x *port) restart() {
	const write = "INSERT INTO d.t VALUES (4)"
	if err := x.exec(write); !wire.IsCode(err, wire.ErServerShutdown) || !strings.Contains(err.Error(), "kingbus: ") {
		x.t.Errorf("without a source: %v", err)
	}
	x.node.Insist("source", "start")
	x.awaitStarted()
	started := make(chan error, 1)
	go func() { started <- x.db.Start(x.t.Context()) }()
	wait.For(x.t, "a write", func() error {
		err := x.exec(write)
		if err != nil && !wire.IsCode(err, wire.ErServerShutdown) {
			x.t.Errorf("while the source starts: %v", err)
		}
		return err
	})
	if err := <-started; err != nil {
		x.t.Fatal(err)
	}

	waits := func() int {
		log, _ := os.ReadFile(x.node.Log)
		return strings.Count(string(log), "wait until the source is writable")
	}
	before := waits()
	rig.Execute(x.t, x.db, "SET GLOBAL read_only = ON")
	x.node.Stop() // a node asks the source at its first connection
	x.node.Start()
	x.must("SELECT * FROM d.t")
	if waits() != before {
		x.t.Error("a reader has waited for a source that is read-only on purpose")
	}
}

func (x *port) awaitStarted() {
	x.node.Await("the start of the link", func(s api.Status) bool { return s.Source.State != api.SourceStopped })
}

// emergency loses the majority. The other nodes return without the survivor.
func (x *port) emergency() {
	others := []*rig.Node{x.c.Nodes["n2"], x.c.Nodes["n3"]}
	for _, n := range others {
		n.Kill()
	}
	x.node.Await("the advice", func(s api.Status) bool {
		return strings.Contains(s.Verdict.Writes.Next, "kingbus source emergency")
	})
	if out, err := x.node.Run("source", "emergency"); err == nil || !strings.Contains(out, "--yes") {
		x.t.Errorf("without a confirmation: %v\n%s", err, out)
	}
	x.t.Log(x.node.Insist("source", "emergency", "--yes"))
	x.must("INSERT INTO d.t VALUES (2)")
	x.node.Kill()
	x.node.Start()
	x.node.Await("the emergency", func(s api.Status) bool {
		return strings.Contains(s.Verdict.Writes.Text, "EMERGENCY")
	})
	x.must("INSERT INTO d.t VALUES (3)")
	x.node.Kill()
	for _, n := range others {
		n.Start()
	}
	next := others[0].Await("the step that ends the emergency", func(s api.Status) bool {
		v := s.Verdict.Failover
		return strings.Contains(v.Obstacle, "emergency") && strings.HasPrefix(v.Next, "run `SET")
	}).Verdict.Failover.Next
	x.node.Start()
	x.node.Await("a leader", func(s api.Status) bool {
		_, err := os.Stat(filepath.Join(s.Disk.Dir, "emergency"))
		return os.IsNotExist(err)
	})
	rig.ReadAdvice(x.t, next).First().Follow(nil, x.db)
	x.awaitSafe()
	rig.AwaitValue(x.t, x.db, "SELECT @@GLOBAL.init_slave", "")
	awaitEvents(x.t, x.node, "there was no majority", "emergency: ended")
}
