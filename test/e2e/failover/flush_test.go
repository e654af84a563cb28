package failover

import (
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestFlushOnReplica runs FLUSH PRIVILEGES on a read-only replica, which writes that to its binlog. The
// replica must still be able to replace a lost source, and the old source must get the statement.
// Its receiver has also stopped after a failed login, and the failover must start it.
//
// The old source then runs FLUSH PRIVILEGES, too. It must rejoin without a copy, and become the
// source again. The other server then gets that statement.
func TestFlushOnReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t, mysqltest.Durable()...)
	rig.Execute(t, two, "SET GLOBAL super_read_only = ON; FLUSH PRIVILEGES")
	if out := n.Insist("server", "list"); strings.Contains(out, "no other server") {
		t.Error(out)
	}
	rig.Execute(t, two, "STOP REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_USER = 'later', SOURCE_SSL = 1, "+
		"SOURCE_RETRY_COUNT = 1, SOURCE_CONNECTION_AUTO_FAILOVER = 0")
	two.Kill() // after STOP REPLICA, kingbus starts no receiver until the server has restarted
	rig.Restart(t, two)
	rig.AwaitValue(t, two, "SELECT COUNT(*) FROM performance_schema.replication_connection_status "+
		"WHERE service_state = 'OFF' AND last_error_number = 1045", "1")
	rig.Execute(t, one, "INSERT INTO d.t VALUES ()")
	last := rig.ExecutedOf(t, one)
	n.Await("the last transaction", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	n.Insist("user", "add", "later", "--password-file", rig.PasswordFile(t, rig.Dir(t)))
	one.Kill()
	n.Insist("source", "failover", "--despite", "loss")
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	rig.Restart(t, one)
	rig.Execute(t, one, "FLUSH PRIVILEGES")
	n.Insist("server", "rejoin", "db1")
	rig.Execute(t, two, "INSERT INTO d.t VALUES ()")
	rig.AwaitAtLeast(t, one, rig.ExecutedOf(t, two))
	n.Insist("source", "switch", "db1")
	rig.Execute(t, one, "INSERT INTO d.t VALUES ()")
	rig.AwaitCaughtUp(t, two, one)
}
