package failover

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// advised is a prepared site whose operator runs only the commands that kingbus prints.
type advised struct {
	unprepared
	checked         checked
	source, replica *mysqltest.Instance
}

func startAdvised(t *testing.T) *advised {
	x := &advised{}
	x.source = mysqltest.Start(t, mysqltest.Options{Name: "db1", Persist: true, Own: true})
	x.replica = mysqltest.Start(t, mysqltest.Options{Name: "db2", Persist: true, Own: true})
	x.unprepared = newUnpreparedWith(
		t,
		[]string{"--rejoin=clean", "--archive=file://" + t.TempDir()},
		x.source,
		x.replica,
	)
	x.checked = checked{t: t, node: &rig.Node{Process: x.node}}
	defer rig.Supervise(t, x.replica)()
	x.succeeds(named(x.source), named(x.replica), "--yes")
	rig.Execute(t, x.source, "CREATE DATABASE d; CREATE TABLE d.t (id SERIAL); INSERT INTO d.t VALUES ()")
	x.awaitHealthy()
	return x
}

// kingbus runs a command. Flags take the place of the operator's answers to its prompts.
func (x *advised) kingbus(args ...string) (string, error) {
	if slices.Contains(args, "prepare") {
		args = slices.Concat(args, x.flags, []string{"--yes"})
	}
	if slices.Contains(args, "compare") {
		args = slices.Concat(args, x.flags[slices.Index(x.flags, "--user"):])
	}
	out, err := x.node.Run(args...)
	x.Logf("kingbus %s\n%s", strings.Join(args, " "), out)
	return out, err
}

// adviceFor waits for a finding of `kingbus check`.
func (c checked) adviceFor(id string) rig.Advice {
	c.t.Helper()
	return rig.AdviceOf(c.t, *findingIn(c.await([]string{id}), id))
}

// nextStep waits until the status advises a command for the link.
func nextStep(n *rig.Process, command string) rig.Advice {
	n.T.Helper()
	next := n.Await("the advice "+command, func(s api.Status) bool {
		return strings.Contains(s.Verdict.Writes.Next, command)
	}).Verdict.Writes.Next
	n.T.Log(next)
	return rig.ReadAdvice(n.T, next)
}

// awaitHealthy waits until commits are protected, and a replica with the same rows can take over.
func (x *advised) awaitHealthy() {
	x.Helper()
	x.node.Await("a healthy site", func(s api.Status) bool {
		v := s.Verdict
		return v.Writes.Code == verdict.WritesFree && v.Loss.Code == verdict.LossNothing &&
			v.Failover.To == x.replica.Name
	})
	rig.Execute(x.T, x.source, "INSERT INTO d.t VALUES ()")
	rig.AwaitCaughtUp(x.T, x.replica, x.source)
	rig.SameTables(x.T, x.source, x.replica)
}

// TestAdvice harms one site in several ways, one after the other.
func TestAdvice(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := startAdvised(t)
	x.otherMetadata()
	x.crashWithMyISAM(false)
	x.differentRows(false)
	x.returnEmpty(false)
	x.loadForeignDump()
	if need.More(t, false, true) {
		x.crashWithMyISAM(true)
		x.differentRows(true)
		x.returnEmpty(true)
	}
}

func (x *advised) otherMetadata() {
	rig.Execute(x.T, x.replica, "SET GLOBAL binlog_row_metadata = FULL")
	rig.Wants(x.T, x.checked.node.Insist("server", "list"), "by a failover, but not by a switchover")
	x.checked.adviceFor("binlog_row_metadata").Follow(nil, x.replica)
	x.checked.node.Insist("source", "switch", x.replica.Name, "--dry-run")
}

// crashWithMyISAM kills a source with a MyISAM table, which the next source goes on writing.
func (x *advised) crashWithMyISAM(differs bool) {
	rig.Execute(x.T, x.source, "CREATE TABLE d.order (id INT PRIMARY KEY) ENGINE = MyISAM")
	x.awaitHealthy()
	if differs {
		rig.Execute(x.T, x.source, "SET sql_log_bin = 0; INSERT INTO d.order VALUES (7); FLUSH LOCAL TABLES")
	}
	report, _ := x.kingbus("check", "--all") // it has obstacles
	if strings.Count(report, "ALTER TABLE") != 1 || strings.Contains(report, "accept not_innodb") {
		x.Error("one table has more than one next step")
	}
	x.source.Kill()
	nextStep(x.node, "kingbus failover").First().Follow(x.kingbus, nil)
	x.source, x.replica = x.replica, x.source
	rig.Execute(x.T, x.source, "INSERT INTO d.order VALUES (1)")
	rig.Restart(x.T, x.replica)

	advice := x.checked.adviceFor(health.CrashedTables)
	advice.First().Follow(x.kingbus, nil)
	rig.AwaitCaughtUp(x.T, x.replica, x.source)
	out, err := advice.Choose("compare "+x.replica.Name+" --table d.order").Try(x.kingbus, nil)
	if (err != nil) != differs || strings.Contains(out, "1 different") != differs {
		x.Fatalf("the comparison: %v", err)
	}
	if differs {
		defer rig.Supervise(x.T, x.replica)()
		advice.Choose("ALTER", "--rebuild").Follow(x.kingbus, x.source)
	} else {
		rig.Wants(x.T, out, "the doubt about d.order has ended")
		rig.ReadAdvice(x.T, report).Choose("ALTER").Follow(nil, x.source)
	}
	x.awaitHealthy()
	if report, _ = x.kingbus("check", "--all"); strings.Contains(report, "d.order") {
		x.Error("the table still has a finding")
	}
	rig.Execute(x.T, x.source, "DROP TABLE d.order")
}

// differentRows gives the replica a row without the binlog. With promoted, it then replaces the source, whose copy of
// it ends the finding. Otherwise, it gets a copy of the source.
func (x *advised) differentRows(promoted bool) {
	differing := x.replica.Name
	rig.Execute(x.T, x.replica, "SET sql_log_bin = 0; SET GLOBAL super_read_only = OFF; INSERT INTO d.t VALUES (999); "+
		"SET GLOBAL super_read_only = ON")
	out, _ := x.kingbus("server", "compare", differing) // it exits with 4
	rig.Wants(x.T, out, differing+" has the finding rows_differ")
	refusal, _ := x.kingbus("source", "switch", differing)
	rig.Wants(x.T, refusal, "its rows differ from those of "+x.source.Name+" in d.t")
	x.node.Await(
		"the end of the promise",
		func(s api.Status) bool { return s.Verdict.Loss.Code == verdict.LossPossible },
	)
	report, _ := x.kingbus("check", "--all") // it has obstacles
	rig.Wants(x.T, report, "last compared", "1 different")
	advice := rig.ReadAdvice(x.T, refusal)
	if promoted {
		x.source.Kill()
		refusal = fmt.Sprint(nextStep(x.node, "kingbus failover").First().Try(x.kingbus, nil))
		rig.Wants(x.T, rig.ReadAdvice(x.T, refusal).Choose("--despite rows_differ").Follow(x.kingbus, nil),
			"its rows differ")
		x.source, x.replica = x.replica, x.source
		rig.Restart(x.T, x.replica)
		x.checked.node.Insist("server", "rejoin", x.replica.Name)
		advice = x.checked.adviceFor(health.RowsDiffer)
	}
	out, _ = advice.Choose("compare "+x.replica.Name).Try(x.kingbus, nil)
	rig.Wants(x.T, out, "999")
	stop := rig.Supervise(x.T, x.replica)
	advice.Choose("rejoin "+x.replica.Name+" --rebuild").Follow(x.kingbus, nil)
	stop()
	x.awaitHealthy()
	if report, _ = x.kingbus("check", "--all"); strings.Contains(report, health.RowsDiffer) {
		x.Error("the finding outlasts the rebuild")
	}
	rig.Wants(x.T, report, "last compared", "has ended since")
	advice.Choose("compare").Follow(x.kingbus, nil)
}

// returnEmpty replaces the source by an empty server. With withAccount, the operator first repairs the login.
func (x *advised) returnEmpty(withAccount bool) {
	const count = "SELECT COUNT(*) FROM d.t"
	rig.Execute(x.T, x.source, "INSERT INTO d.t VALUES ()")
	confirmed, err := x.source.QueryValue(x.Context(), count)
	if err != nil {
		x.Fatal(err)
	}
	x.source.Kill()
	empty := mysqltest.Start(x.T, mysqltest.Options{Name: x.source.Name, Port: x.source.Port, Persist: true, Own: true})
	createDBA(x.T, empty)
	advice := nextStep(x.node, "--force")
	if withAccount {
		_, _ = advice.Choose("prepare").Try(x.kingbus, nil) // it cannot make kingbus follow this server
		advice = nextStep(x.node, "new-history")
	}
	out := advice.First().Follow(x.kingbus, nil)
	x.source, x.replica = x.replica, empty
	rig.AwaitValue(x.T, x.source, count, confirmed)
	defer rig.Supervise(x.T, empty)()
	if withAccount { // its accounts are errant transactions now; the flag answers the prompt
		rig.ReadAdvice(x.T, out).Choose("surplus", "rejoin").Choose("rejoin").
			Follow(x.checked.node.Insisting("--rebuild"), nil)
	} else {
		rig.ReadAdvice(x.T, out).Choose("prepare").Follow(x.kingbus, nil)
	}
	x.awaitHealthy()
}

// loadForeignDump replaces the schema mysql of the source, and so its accounts and its list of plugins.
func (x *advised) loadForeignDump() {
	other := mysqltest.Start(x.T, mysqltest.Options{Name: "other", Own: true})
	createDBA(x.T, other)
	// A replica of MySQL crashes if it reads its list for connection failover while the dump has dropped that table,
	// or the table with its version, which the replica opens together with it.
	const list = "--ignore-table=mysql.replication_asynchronous_connection_failover"
	const version = "--ignore-table=mysql.replication_group_configuration_version"
	dump, err := other.Tool(x.Context(), "mysqldump", "--socket="+other.Socket, "--user=root", "--all-databases",
		"--set-gtid-purged=OFF", list, list+"_managed", version).Output()
	if err != nil {
		x.Fatal(err)
	}
	other.Kill()
	load := x.source.Tool(x.Context(), "mysql", "--socket="+x.source.Socket, "--user=root")
	load.Stdin = bytes.NewReader(append(dump, "FLUSH PRIVILEGES;"...))
	if out, err := load.CombinedOutput(); err != nil {
		x.Fatalf("%v: %s", err, out)
	}
	x.checked.adviceFor("voter_password").Choose("prepare").Follow(x.kingbus, nil)
	rig.AwaitValue(x.T, x.source, "SELECT GROUP_CONCAT(name ORDER BY name) FROM mysql.plugin",
		"clone,rpl_semi_sync_source")
	defer rig.Supervise(x.T, x.replica)()
	x.checked.adviceFor(health.Replication).Choose("--rebuild").Follow(x.kingbus, nil)
	x.awaitHealthy()
}

// TestAdviceStrictGTIDs: a FLUSH at a replica takes the sequence number of the source's next transaction.
func TestAdviceStrictGTIDs(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	x := startCouple(t, mysqltest.MariaDB118, "--gtid-strict-mode=ON")
	rig.Execute(t, x.replica, "SET sql_log_bin = 0; GRANT ALL ON *.* TO manager; SET sql_log_bin = 1; FLUSH PRIVILEGES")
	rig.Execute(t, x.source, "INSERT INTO d.t VALUES ()")
	wait.For(t, "the applier to stop", func() error {
		row, err := x.replica.QueryRow(t.Context(), "SHOW SLAVE STATUS")
		return wait.That(row["Slave_SQL_Running"] == "No", "%v %v", row, err)
	})
	checked{t: t, node: x.n}.adviceFor(health.Replication).Follow(x.n.Run, x.replica)
	rig.AwaitValue(t, x.replica, "SELECT COUNT(*) FROM d.t", "1")
	x.n.Insist("source", "switch", "db2", "--dry-run")
}
