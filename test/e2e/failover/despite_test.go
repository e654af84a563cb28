package failover

import (
	"fmt"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestDespite: the only replica has a stopped applier, an errant transaction and a backup when the source is lost.
// The command in the refusal promotes it with all confirmed rows.
func TestDespite(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := strictMaria(t, mysqltest.MariaDB118)
	replica := x.servers[1]
	x.awaitMaria(replica)
	rig.Execute(t, replica, "STOP SLAVE SQL_THREAD; INSERT INTO d.t VALUES (100)")
	backup, err := replica.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = backup.Close() }()
	if err := backup.Exec(t.Context(), "BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT"); err != nil {
		t.Fatal(err)
	}
	rig.Execute(t, x.source, "INSERT INTO d.t VALUES (1); INSERT INTO d.t VALUES (2)")
	n := x.c.AwaitLeader()
	x.source.Kill()

	const codes = "errant_transactions,replication"
	out, err := n.Run("source", "failover", "--force")
	rig.Wants(t, fmt.Sprint(out, err), "`kingbus failover db2 --despite "+codes+" --force`", "The cost: ")
	rig.Wants(
		t,
		rig.ReadAdvice(t, fmt.Sprint(out, err)).Choose("--despite").Follow(n.Insisting(), nil),
		"db2 is the source",
	)
	rig.Execute(t, replica, "INSERT INTO d.t VALUES (4)")
	rig.AwaitValue(t, replica, "SELECT SUM(id) FROM d.t", "107")
	t.Log(out, awaitEvents(t, n, "despite errant_transactions, replication", "failover_ended_sessions"))
}
