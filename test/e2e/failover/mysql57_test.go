package failover

import (
	"fmt"
	"slices"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestMySQL57 has a source with semi-sync and two replicas of kingbus, one by GTID and one by position.
// The source crashes, and another tool promotes a replica. kingbus follows that server, but changes no
// role itself.
func TestMySQL57(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	start := func(name string) *mysqltest.Instance {
		return mysqltest.Start(t, mysqltest.Options{Name: name, Flavour: mysqltest.MySQL57, Args: []string{
			"--gtid-mode=ON", "--enforce-gtid-consistency", "--log-slave-updates", "--max-allowed-packet=64M",
			"--plugin-load=semisync_master.so", "--rpl-semi-sync-master-timeout=4294967295",
		}})
	}
	db1, db2, db3 := start("db1"), start("db2"), start("db3")
	u := newUnprepared(t, db1, db2)
	n := u.node
	rig.Execute(t, db2, fmt.Sprintf("SET GLOBAL super_read_only = ON; CHANGE MASTER TO MASTER_HOST='127.0.0.1', "+
		"MASTER_PORT=%d, MASTER_USER='replica', MASTER_PASSWORD='%s', MASTER_CONNECT_RETRY=1, MASTER_AUTO_POSITION=1",
		n.MySQLPort, rig.Password))
	u.succeeds(named(db1), "--yes")
	rig.Execute(t, db2, "START SLAVE")
	rig.AwaitCaughtUp(t, db2, db1)
	u.succeeds(named(db1), named(db2), "--yes")
	rig.FollowOld(t.Context(), t, db3, n.MySQLPort, "replica", "binlog.000001")
	for _, left := range u.plan(named(db1)).Left {
		for _, statement := range left.SQL {
			rig.Execute(t, db1, statement)
		}
	}
	rig.AwaitValue(t, db1, "SELECT @@rpl_semi_sync_master_enabled", "1")
	ledger := rig.StartLedger(t, db1, 2)
	ledger.AwaitConfirmed(t, 20)

	run := func(succeeds bool, want string, args ...string) {
		t.Helper()
		out, err := n.Run(args...)
		if (err == nil) != succeeds {
			t.Errorf("%s: %v\n%s", args, err, out)
		}
		rig.Wants(t, out, want)
	}
	const wayOn = "failover=follow"
	refused := func(args ...string) {
		t.Helper()
		const changes = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_change_master', 'Com_slave_stop', 'Com_kill')"
		before, _ := db2.Query(t.Context(), changes)
		run(false, wayOn, args...)
		if after, err := db2.Query(t.Context(), changes); err != nil || !slices.EqualFunc(before, after, slices.Equal) {
			t.Errorf("%s has changed db2: %q, before %q, %v", args, after, before, err)
		}
	}
	run(true, wayOn, "server", "list")
	run(false, "kingbus restore", "check", "--goal", "recovery")
	refused("source", "switch", "db2")
	refused("server", "rejoin", "db2")
	refused("server", "rejoin", "db2", "--rebuild")
	refused("source", "failover", "db2", "--force")
	run(true, "", "config", "set", "failover=follow")
	n.Await("the verdict", func(s api.Status) bool {
		return s.Verdict != nil && s.Verdict.Failover.Code == verdict.FailoverFollow &&
			s.Verdict.Failover.Obstacle == ""
	})
	ledger.AwaitConfirmed(t, ledger.Confirmed()+20)

	db1.Kill()
	ledger.Stop()
	lost := func(s api.Status) bool { return !s.Source.Connected }
	n.Await("the source is lost", lost)
	refused("source", "failover", "--despite", "loss") // it is recorded in the log, after the last transactions
	rig.AwaitAtLeast(t, db2, n.Await("the final set", lost).Stream.Executed)
	rig.Execute(t, db2, "STOP SLAVE; RESET SLAVE ALL; "+
		"SET GLOBAL rpl_semi_sync_master_enabled = ON, GLOBAL read_only = OFF")
	ledger.ContinueAt(t, db2, 2, 2) // each commit waits for kingbus
	ledger.AwaitConfirmed(t, ledger.Confirmed()+20)
	ledger.Stop()
	rig.AwaitCaughtUp(t, db3, db2)
	ledger.Check(t, db3)
}
