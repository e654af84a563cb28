package failover

import (
	"strings"
	"testing"

	"kingbus/internal/health"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestMariaReplicaStops: a replica with a backlog shuts down although the leader has not changed it since its start.
// The leader and a failover start its replication, unless an operator objects. As the source, it starts with semi-sync.
func TestMariaReplicaStops(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	var args []string
	for _, line := range append(health.MariaConfiguration(), health.MariaStartOptions()...) {
		args = append(args, "--"+strings.Replace(line, " = ", "=", 1))
	}
	x := startCouple(t, need.More(t, mysqltest.MariaDB1011, mysqltest.MariaDB118), args...)
	restart := func() {
		t.Helper()
		x.n.Insist("config", "set", "failover=follow") // the leader then changes no server
		if err := x.replica.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	const insert, count = "INSERT INTO d.t VALUES ()", "SELECT COUNT(*) FROM d.t"
	restart()
	rig.Execute(t, x.source, insert)
	restart()
	x.n.Insist("config", "set", "failover=off")
	rig.AwaitValue(t, x.replica, count, "1")

	restart()
	rig.Execute(t, x.replica, "STOP SLAVE")
	rig.Execute(t, x.source, insert)
	x.source.Kill()
	out, err := x.n.Run("source", "failover", "db2", "--despite", "loss")
	if err == nil || !strings.Contains(out+err.Error(), "--despite loss,replication") {
		t.Fatalf("a failover to a replica that an operator has stopped: %v\n%s", err, out)
	}
	restart()
	t.Log(x.n.Run("source", "failover", "db2", "--despite", "loss"))
	rig.AwaitValue(t, x.replica, count+" WHERE NOT @@GLOBAL.read_only", "2")
	restart()
	rig.AwaitValue(t, x.replica, "SELECT @@GLOBAL.read_only AND @@GLOBAL.rpl_semi_sync_master_enabled", "1")
}
