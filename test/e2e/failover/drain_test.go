package failover

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/haproxy"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var plannedActions = flag.Int("planned", 0, "TestPlannedWork runs only so many switchovers and restarts")

// TestPlannedWork: during a switchover or the restart of a node, a statement through the port either gets its
// response or has no effect, and a committed transaction reports no error.
func TestPlannedWork(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	names := []string{"mysql", "mariadb"}
	if *plannedActions == 0 {
		names = need.More(t, names[:1], names)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := newPlanned(t, name == "mariadb")
			if *plannedActions > 0 {
				x.repeatingWriters(*plannedActions)
				return
			}
			x.longStatements()
			x.betweenDDL()
			x.readingWrite()
			x.stalledClient()
			if need.More(t, false, true) {
				x.longRead()
				x.faultyNodes()
			}
			x.repeatingWriters(need.More(t, 1, 6))
		})
	}
}

// planned is a cluster of three nodes with two managed servers.
type planned struct {
	t               *testing.T
	c               *rig.Cluster
	source, replica *mysqltest.Instance
}

func newPlanned(t *testing.T, maria bool) *planned {
	dir, o := rig.Dir(t), portServer(maria)
	o.Args = append(o.Args, "--local-infile=ON")
	x := &planned{t: t, source: rig.StartSource(t, dir, o)}
	o.Name = "db2"
	x.replica = mysqltest.Start(t, o)
	var settings []string
	if *plannedActions == 0 { // longStatements must not depend on the speed of the machine
		settings = []string{"--drain-timeout=20s"}
	}
	x.c = rig.NewForwardingCluster(t, dir, x.source, 3, settings...)
	n := x.c.AwaitLeader()
	manager := mysqltest.User{Name: "manager", Password: rig.Password, Grants: instance.ManageGrants + ", SYSTEM_USER"}
	if maria {
		manager.Grants = instance.MariaManageGrants
	}
	for _, inst := range []*mysqltest.Instance{x.source, x.replica} {
		if err := inst.CreateUser(t.Context(), manager); err != nil {
			t.Fatal(err)
		}
		n.Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", rig.PasswordFile(t, dir))
	}
	rig.AwaitValue(t, x.source, "SELECT @@GLOBAL.read_only", "0")
	rig.Execute(t, x.source, rig.RepeaterSchema+"; CREATE TABLE blog.locked (v LONGTEXT); "+
		"CREATE TABLE blog.altered (v INT); CREATE TABLE blog.loaded (v TEXT)")
	n.Insist("server", "rejoin", "db2")
	rig.AwaitValue(t, x.replica, "SELECT COUNT(*) FROM mysql.db WHERE user = 'blog'", "1")
	return x
}

// switchOver repeats a switchover that was cancelled, because a loaded machine can make any write a long one.
func (x *planned) switchOver(n *rig.Node) {
	x.t.Helper()
	wait.For(x.t, "a switchover", func() error {
		out, err := n.Run("source", "switch", x.replica.Name, "--timeout=1m")
		x.t.Log(strings.Join(strings.Fields(out), " "))
		if err != nil && !strings.Contains(out, x.replica.Name+" is not the source") {
			return wait.Abort(err)
		}
		return err
	})
	x.source, x.replica = x.replica, x.source
}

// repeatingWriters write through the HAProxy of the manual.
func (x *planned) repeatingWriters(rounds int) {
	t := x.t
	binary, err := haproxy.Find(t.Context(), nil)
	if err != nil {
		need.Lacks(t, err)
	}
	product.Track(t, "docs/find-source.md")
	var addresses []string
	for zone := range x.c.Names { // each HAProxy prefers another node
		var recipe haproxy.Recipe
		for i := range recipe.Nodes {
			n := x.c.Nodes[x.c.Names[(zone+i)%len(x.c.Names)]]
			recipe.Nodes[i] = haproxy.Node{Primary: n.PrimaryListen, API: fmt.Sprint("127.0.0.1:", n.AdminPort)}
		}
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", rig.FreePort(t)))
		config, err := recipe.Writes(addresses[zone])
		if err != nil {
			t.Fatal(err)
		}
		proxy, err := binary.Start(haproxy.Options{Dir: x.c.Dir, Config: config, Connections: 200})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(proxy.Kill)
	}
	writers := rig.Repeating{TLS: 16, Plain: 4, Transactions: true, Addresses: addresses}.Start(t)
	for i := range rounds {
		n := x.c.Nodes[x.c.Names[i%len(x.c.Names)]]
		writers.AwaitReplica(x.replica)
		x.switchOver(n)
		writers.Check(x.source, fmt.Sprint("switchover ", i+1))
		n.Stop()
		n.Start()
		x.c.AwaitReady("after a restart")
		writers.Check(x.source, fmt.Sprint("restart ", i+1))
	}
}

// begin sends a statement through a node, with Go's driver. The channel gets its result.
func (x *planned) begin(n *rig.Node, tls, statement string) <-chan error {
	db, err := sql.Open("mysql", "blog:blog@tcp("+n.PrimaryListen+")/blog?tls="+tls)
	if err != nil {
		x.t.Fatal(err)
	}
	result := make(chan error, 1)
	go func() {
		defer db.Close()
		if !strings.HasPrefix(statement, "SELECT") {
			_, err := db.ExecContext(x.t.Context(), statement)
			result <- err
			return
		}
		var got int
		err := db.QueryRowContext(x.t.Context(), statement).Scan(&got)
		result <- wait.That(err == nil && got == 1, "%s: got %d, %v", statement, got, err)
	}()
	return result
}

// lock takes locks at the source until the result is called.
func (x *planned) lock(statements string) (release func()) {
	s, err := x.source.Session(x.t.Context())
	if err == nil {
		err = s.Exec(x.t.Context(), statements)
	}
	if err != nil {
		x.t.Fatal(err)
	}
	release = sync.OnceFunc(func() { _ = s.Close() })
	x.t.Cleanup(release)
	return release
}

func (x *planned) awaitRunning(statements int) {
	x.t.Helper()
	rig.AwaitValue(x.t, x.source,
		"SELECT COUNT(*) FROM information_schema.processlist WHERE db = 'blog' AND info IS NOT NULL AND time > 1",
		fmt.Sprint(statements))
}

// longStatements wait for locks, or for their file. They refuse a switchover, and outlast the start of a stop.
func (x *planned) longStatements() {
	t, n := x.t, x.c.Nodes["n2"]
	release := x.lock("DO GET_LOCK('a', 0); BEGIN; SELECT * FROM blog.altered; SELECT * FROM blog.locked FOR UPDATE")
	upload, finishUpload := context.WithCancel(t.Context())
	defer finishUpload()
	half := strings.Repeat(strings.Repeat("x", 999)+"\n", 100)
	mysql.RegisterReaderHandler(t.Name(), func() io.Reader {
		gap, end := io.Pipe()
		context.AfterFunc(upload, func() { _ = end.Close() })
		return io.MultiReader(strings.NewReader(half), gap, strings.NewReader(half))
	})
	var results []<-chan error
	for i, tls := range []string{"skip-verify", "false"} {
		results = append(results,
			x.begin(n, tls, "SELECT GET_LOCK('a', 600)"),
			x.begin(n, tls, "INSERT INTO locked VALUES ('"+strings.Repeat("x", 3_000_000)+"')"),
			x.begin(n, tls, fmt.Sprintf("ALTER TABLE altered ADD c%d INT", i)),
			x.begin(n, tls, "LOAD DATA LOCAL INFILE 'Reader::"+t.Name()+"' INTO TABLE loaded"))
	}
	x.awaitRunning(len(results))
	dryRun := n.Insist("source", "switch", x.replica.Name, "--dry-run")
	for _, kind := range []string{"ALTER TABLE", "INSERT"} { // they have begun in any order
		rig.Wants(t, dryRun, "blog@", kind)
	}
	bystander, err := wire.Dial(t.Context(), rig.RepeaterLogin(n.PrimaryListen, false))
	if err != nil {
		t.Fatal(err)
	}
	defer bystander.Close()
	out, _ := n.Run("source", "switch", x.replica.Name)
	rig.Wants(t, out, "is not the source: a write has not finished in time", "KILL ")
	if _, err := bystander.Exec(t.Context(), "DELETE FROM comments"); err != nil {
		t.Errorf("an idle connection after the refused switchover: %v", err)
	}

	n.ExpectEnd()
	n.Proc.Signal(syscall.SIGTERM)
	n.Await("the drain", func(s api.Status) bool { return !s.Ready })
	release()
	finishUpload()
	for i, result := range results {
		if err := <-result; err != nil {
			t.Errorf("statement %d: %v", i, err)
		}
	}
	if err := n.AwaitEnd(); err != nil {
		t.Fatal(err)
	}
	n.Start()
	x.c.AwaitReady("after the stop")
	rig.AwaitValue(
		t,
		x.source,
		"SELECT CONCAT(COUNT(*), ' ', (SELECT SUM(LENGTH(v)) FROM blog.locked)) FROM blog.loaded",
		"400 6000000",
	)
}

// betweenDDL: the dry run at each node names a migration whose last statement has just ended.
func (x *planned) betweenDDL() {
	for _, n := range x.c.Nodes {
		wait.For(x.t, "the warning at "+n.Name, func() error {
			rig.Execute(x.t, x.source, "CREATE TABLE blog.step (v INT PRIMARY KEY); DROP TABLE blog.step")
			out, _ := n.Run("source", "switch", x.replica.Name, "--dry-run")
			return wait.That(strings.Contains(out, "unless this migration ends"), "%s", out)
		})
	}
}

// switchWhileReady returns the output of a switchover. The node must stay ready during the drain, because HAProxy
// would otherwise end its sessions.
func (x *planned) switchWhileReady(n *rig.Node) string {
	result := make(chan string, 1)
	go func() {
		out, _ := n.Run("source", "switch", x.replica.Name)
		result <- out
	}()
	for {
		select {
		case out := <-result:
			return out
		case <-time.After(rig.PollPause):
			if s, err := n.Status(); err != nil || !s.Ready {
				x.t.Errorf("%s is not ready during a switchover: %q, %v", n.Name, s.Reasons, err)
			}
		}
	}
}

// readingWrite: a write whose trigger reads gets past the check, and cancels the switchover in the drain.
func (x *planned) readingWrite() {
	n := x.c.Nodes["n1"]
	rig.Execute(
		x.t,
		x.source,
		"CREATE TRIGGER blog.slow AFTER INSERT ON blog.loaded FOR EACH ROW DO GET_LOCK('b', 600)",
	)
	release := x.lock("DO GET_LOCK('b', 0)")
	result := x.begin(n, "skip-verify", "INSERT INTO loaded VALUES ('')")
	x.awaitRunning(1)
	rig.Wants(x.t, x.switchWhileReady(n), "a write has not finished in time, so the source was not changed")
	if err := <-x.begin(n, "false", "SELECT NOT @@read_only"); err != nil {
		x.t.Errorf("after the cancelled switchover: %v", err)
	}
	release()
	if err := <-result; err != nil {
		x.t.Errorf("a write whose trigger reads: %v", err)
	}
}

// stalledClient: a driver stalls after its COMMIT, and a job that looks the same leaves autocommit off. The switchover
// waits for both, and holds nobody meanwhile.
func (x *planned) stalledClient() {
	const off, on, write = "SET autocommit=0", "SET autocommit=1", "INSERT INTO locked VALUES ('')"
	t, n := x.t, x.c.Nodes["n1"]
	commit := func(at *rig.Node) (run func(...string)) {
		c, err := wire.Dial(t.Context(), rig.RepeaterLogin(at.PrimaryListen, true))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		run = func(statements ...string) {
			for _, s := range statements {
				if _, err := c.Exec(t.Context(), s); err != nil {
					t.Errorf("%s at %s: %v", s, at.Name, err)
				}
			}
		}
		run(off, on, off, write, "COMMIT")
		return run
	}
	driver, job := commit(n), commit(x.c.Nodes["n2"])
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() {
		time.Sleep(3 * time.Second) // the stall outlasts a drain
		driver(on)
		time.Sleep(2 * time.Second)
		job(write, "COMMIT")
	})
	if out, err := n.Run("source", "switch", x.replica.Name, "--timeout=1m"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	x.source, x.replica = x.replica, x.source
}

// longRead does not prevent a switchover, which records that it has cut it off.
func (x *planned) longRead() {
	n := x.c.Nodes["n1"]
	result := x.begin(n, "skip-verify", "/* a report */ SELECT SLEEP(600)")
	x.awaitRunning(1)
	x.switchOver(n)
	if <-result == nil {
		x.t.Error("the report was not cut")
	}
	awaitEvents(x.t, n, "connections_cut", "1 connection of an application was cut at n1")
}

// faultyNodes: a switchover goes on without a node that stays silent, and the ports forward again after the leader's
// death.
func (x *planned) faultyNodes() {
	t, leader := x.t, x.c.AwaitLeader()
	other := x.c.Nodes["n3"] // no server begins its replication with this one
	if other == leader {
		leader.Insist("node", "transfer", "n1")
		leader = x.c.AwaitLeader()
	}
	other.Freeze()
	x.switchOver(leader)
	other.Thaw()
	x.c.AwaitReady("after the freeze")

	release := x.lock("DO GET_LOCK('b', 600)") // the write gets past the check, as in readingWrite
	result := x.begin(other, "skip-verify", "INSERT INTO loaded VALUES ('')")
	x.awaitRunning(1)
	if _, err := api.OpStartSwitchover.Call(
		t.Context(),
		other.API(),
		api.SwitchSource{To: x.replica.Name},
	); err != nil {
		t.Fatal(err)
	}
	awaitStep := func(reached func(roster.Step) bool) {
		wait.For(t, "a step of the switchover", func() error {
			sw, err := api.OpGetSwitchover.Call(t.Context(), other.API())
			return wait.That(err == nil && reached(sw.Step), "%+v, %v", sw, err)
		})
	}
	awaitStep(func(s roster.Step) bool { return s != roster.StepCheck })
	leader.Kill()
	awaitStep(func(s roster.Step) bool { return s == roster.StepFailed })
	release()
	t.Logf("the long write, which a slow election may cut off: %v", <-result)
	if err := <-x.begin(other, "false", "SELECT NOT @@read_only"); err != nil {
		t.Errorf("after the death of the leader: %v", err)
	}
	leader.Start()
	x.c.AwaitReady("after the death of the leader")
}
