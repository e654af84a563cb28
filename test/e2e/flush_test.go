package e2e

import (
	"strings"
	"testing"
)

// TestFlushOnReplica runs FLUSH PRIVILEGES on a read-only replica, which writes that to its binlog. The
// replica must still be able to replace a lost source, and the old source must get the statement.
func TestFlushOnReplica(t *testing.T) {
	declare(t)
	t.Parallel()
	n, one, two := managedPair(t)
	execute(t, two, "SET GLOBAL super_read_only = ON; FLUSH PRIVILEGES")
	if out := n.insist("server", "list"); strings.Contains(out, "no other server") {
		t.Error(out)
	}
	one.Kill()
	n.insist("source", "failover")
	execute(t, two, "INSERT INTO d.t VALUES ()")
	restart(t, one)
	n.insist("server", "rejoin", "db1")
	awaitCaughtUp(t, one, two)
}
