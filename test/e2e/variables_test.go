package e2e

import (
	"context"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// TestSourceVariables: a variable changes on the source. Every node soon shows the new value, also
// in existing sessions. The change adds no entry to the log. After a change of the leader, no node
// returns to the old value.
func TestSourceVariables(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{Name: "source"})
	c := newCluster(t, dir, src, 3, "--election-timeout=5s") // no other leader, even if the machine is busy
	leader := c.awaitLeader()
	value := map[string]func(scope string) string{}
	end := endOf(t, src)
	for _, name := range c.names {
		c.nodes[name].await("the first entries", func(s admin.Status) bool { return s.Stream.End.String() == end })
		session, err := c.nodes[name].loginAs(ctx, "replica", password)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = session.Close() }()
		value[name] = func(scope string) string {
			rs, err := session.Query(ctx, "SELECT @@"+scope+".binlog_row_image")
			if err != nil {
				t.Fatal(err)
			}
			return string(rs.Rows[0][0])
		}
		if got := value[name]("global"); got != "FULL" {
			t.Fatalf("%s begins with %q", name, got)
		}
	}
	all := func(want string) {
		t.Helper()
		for _, name := range c.names {
			wait.For(t, name+" to show "+want, func() error {
				got := value[name]("global")
				return wait.That(got == want, "it shows %s", got)
			})
		}
	}
	applied := leader.await("", func(admin.Status) bool { return true }).Node.Applied
	if err := src.Exec(ctx, "SET GLOBAL binlog_row_image = MINIMAL"); err != nil {
		t.Fatal(err)
	}
	all("MINIMAL")
	for _, name := range c.names {
		if got := value[name]("session"); got != "FULL" {
			t.Errorf("%s changed the value of a session to %q", name, got)
		}
	}
	if now := leader.await("", func(admin.Status) bool { return true }).Node.Applied; now != applied {
		t.Errorf("the log has grown from entry %d to %d", applied, now)
	}

	next := c.names[0]
	if next == leader.name {
		next = c.names[1]
	}
	leader.insist("node", "transfer", next)
	c.awaitLeader()
	all("MINIMAL")
	if err := src.Exec(ctx, "SET GLOBAL binlog_row_image = NOBLOB"); err != nil {
		t.Fatal(err)
	}
	all("NOBLOB")
}
