package failover

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestPaths: a node that loses the source steps aside, and neither it nor a lost node keeps locks there.
func TestPaths(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, name := range need.More(t, []string{"mysql"}, []string{"mysql", "maria"}) {
		t.Run(name, func(t *testing.T) {
			x := newPaths(t, name == "maria")
			x.cutFromSource()
			x.lost()
		})
	}
}

// paths is a port on hosts. The faults hit n2.
type paths struct {
	port
	hosts *rig.Hosts
}

func newPaths(t *testing.T, maria bool) *paths {
	dir, hosts := rig.Dir(t), rig.NewHosts(t, "db1", "n1", "n2", "n3", "web")
	o := portServer(maria)
	o.Through, o.Host, o.Port = hosts.All["db1"].Through(), hosts.All["db1"].Address, 3306
	x := &paths{port{t: t, db: rig.StartSource(t, dir, o), maria: maria}, hosts}
	x.c = hosts.NewForwardingCluster(dir, x.db, []string{"n1", "n2", "n3"}, "--failover=auto", "--log-level=debug")
	x.manage(dir)
	rig.Execute(t, x.db, "CREATE TABLE d.stock (id INT PRIMARY KEY, n INT); INSERT INTO d.stock VALUES (1, 0), (2, 0)")
	return x
}

// open logs in from one host at another one, and runs statements.
func (x *paths) open(from, at string, statements ...string) *wire.Client {
	x.t.Helper()
	c, err := wire.Dial(x.t.Context(), wire.ClientConfig{
		Address: x.hosts.All[at].Address + ":3306", User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
		Dial: x.hosts.All[from].Dial, ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		x.t.Fatal(err)
	}
	x.t.Cleanup(func() { _ = c.Close() })
	for _, sql := range statements {
		if _, err := c.Exec(x.t.Context(), sql); err != nil {
			x.t.Fatalf("%s: %v", sql, err)
		}
	}
	return c
}

// start runs a statement in the background.
func (x *paths) start(c *wire.Client, sql string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := c.Exec(x.t.Context(), sql)
		result <- err
	}()
	return result
}

func waysOf(host string, others ...string) []rig.Way {
	return partition{one: []string{host}, others: others}.ways()
}

const (
	takeFirst, takeSecond = "UPDATE d.stock SET n = n + 1 WHERE id = 1", "UPDATE d.stock SET n = n + 1 WHERE id = 2"
	waitForLocks          = "SET innodb_lock_wait_timeout = 3600"
)

func (x *paths) awaitEnd(c *wire.Client) {
	x.t.Helper()
	const count = "SELECT COUNT(*) FROM information_schema.processlist WHERE id = %d"
	rig.AwaitValue(x.t, x.db, fmt.Sprintf(count, c.Greeting().ConnectionID), "0")
}

// cutFromSource also cuts n3 off from its client.
func (x *paths) cutFromSource() {
	idle, vanished := x.open("web", "n1"), x.open("web", "n3", "BEGIN", takeSecond)
	holder, began := x.open("web", "n2", "BEGIN", takeFirst), time.Now()
	x.hosts.Cut(append(waysOf("n2", "db1"), waysOf("n3", "web")...), false)
	commit := x.start(holder, "COMMIT")
	x.c.Nodes["n2"].Await("n2 to step aside", func(s api.Status) bool {
		return !s.Ready && strings.Contains(s.Reasons[0], "another node")
	})
	x.t.Logf("not ready after %s", time.Since(began))
	if <-commit == nil {
		x.t.Error("a commit has passed the cut")
	}
	x.awaitEnd(holder)
	x.t.Logf("the row is free after %s", time.Since(began))
	x.node.Await("the fault in the verdict", func(s api.Status) bool {
		w := s.Verdict.Writes
		return s.Ready && w.Code == verdict.WritesFree && strings.Contains(w.Text, "n2 cannot log in")
	})
	x.awaitEnd(vanished)
	x.t.Logf("the row of the lost client is free after %s", time.Since(began))
	if err := <-x.start(idle, takeSecond); err != nil {
		x.t.Errorf("an idle client of another node: %v", err)
	}
	x.hosts.Heal()
	x.c.AwaitReady("the cut")
}

func (x *paths) lost() {
	forwarded := []*wire.Client{x.open("web", "n2", "BEGIN", takeFirst, "DO GET_LOCK('job', 0)")}
	for range 10 {
		c := x.open("web", "n2", waitForLocks, "BEGIN")
		x.start(c, takeFirst)
		forwarded = append(forwarded, c)
	}
	direct := x.open("n2", "db1", "BEGIN", takeSecond)
	x.awaitListed(len(forwarded))
	x.hosts.Cut(waysOf("n2", "db1", "n1", "n3", "web"), false)
	x.c.Nodes["n2"].Kill()
	began := time.Now()
	for _, c := range forwarded {
		x.awaitEnd(c)
	}
	x.t.Logf("the sessions have ended after %s", time.Since(began))
	x.awaitSafe()
	blocked := x.start(x.open("web", "n1", takeFirst, waitForLocks), takeSecond)
	x.node.Await("blocked writes", func(s api.Status) bool {
		w := s.Verdict.Writes
		return w.Code == verdict.WritesBlocked && strings.Contains(w.Text, "sessions from n2 (1)")
	})
	kill := fmt.Sprintf("KILL %d;", direct.Greeting().ConnectionID)
	out, _ := x.node.Run("check", "--all") // it fails for other goals
	rig.Wants(x.t, out, "orphaned_sessions", kill)
	rig.Execute(x.t, x.db, kill)
	if err := <-blocked; err != nil {
		x.t.Error(err)
	}
	x.awaitSafe()
}

// awaitListed waits until the other nodes know the sessions of n2.
func (x *paths) awaitListed(count int) {
	for _, name := range []string{"n1", "n3"} {
		wait.For(x.t, "the sessions of n2 at "+name, func() error {
			log, err := os.ReadFile(x.c.Nodes[name].Log)
			listed := regexp.MustCompile(fmt.Sprintf(`listed its sessions.*n2.*sessions\W+%d\b`, count))
			return errors.Join(err, wait.That(listed.Match(log), "its log has no list"))
		})
	}
}
