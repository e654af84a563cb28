package failover

import (
	"strings"
	"testing"

	"kingbus/test/kit/rig"
)

// TestFlushOnReplica runs FLUSH PRIVILEGES on a read-only replica, which writes that to its binlog. The
// replica must still be able to replace a lost source, and the old source must get the statement.
func TestFlushOnReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t)
	rig.Execute(t, two, "SET GLOBAL super_read_only = ON; FLUSH PRIVILEGES")
	if out := n.Insist("server", "list"); strings.Contains(out, "no other server") {
		t.Error(out)
	}
	one.Kill()
	n.Insist("source", "failover")
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	rig.Restart(t, one)
	n.Insist("server", "rejoin", "db1")
	rig.AwaitCaughtUp(t, one, two)
}
