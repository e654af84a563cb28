package failover

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestRelaxedReplica: a replica with relaxed syncs loses no use by a normal restart. After a crash, it is promoted only
// at the operator's word.
func TestRelaxedReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	usual := []mysqltest.Flavour{mysqltest.MySQL97}
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MariaDB118)) {
		t.Run(string(flavour), func(t *testing.T) {
			x := startCouple(t, flavour, mysqltest.Durable()...)
			relax := func() {
				rig.Execute(t, x.replica, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
				wait.For(t, "the record", rig.Paced(rig.CommandPause, func() error {
					out, _ := x.n.Run("check", "--all") // it has obstacles
					return wait.That(strings.Contains(out, "[relaxed_failover]"), "%s", out)
				}))
			}
			relax()
			if err := x.replica.Restart(t.Context()); err != nil {
				t.Fatal(err)
			}
			if out := x.n.Insist("server", "list"); strings.Contains(out, "crashed_relaxed") {
				t.Fatalf("after a normal restart: %s", out)
			}
			relax()
			x.replica.Kill()
			rig.Restart(t, x.replica)
			rig.Wants(t, fmt.Sprint(x.n.Run("source", "switch", "db2")), "it has crashed with relaxed syncs")
			accept := rig.ReadAdvice(t,
				x.n.Insist("server", "rejoin", "db2", "--despite=crashed_relaxed")).Choose("accept crashed_relaxed db2")
			x.source.Kill()
			refusal := rig.ReadAdvice(t, fmt.Sprint(x.n.Run("source", "failover", "--force")))
			out := refusal.Choose("--despite crashed_relaxed,loss").Follow(x.n.Insisting(), nil)
			rig.Wants(t, out, "db2 is the source", "may lack rows")
			t.Log(out, awaitEvents(t, x.n, "db2 may lack confirmed rows"))
			t.Log(accept.Follow(x.n.Insisting(), nil))
			if out, _ := x.n.Run("check", "--all"); strings.Contains(out, "crashed_relaxed") {
				t.Errorf("after the acceptance: %s", out)
			}
		})
	}
}
