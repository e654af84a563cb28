package failover

import (
	"strings"
	"sync"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestAged: with long binlog files and an old FLUSH, the servers and the node read about as much as without.
func TestAged(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t, "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
		"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295")
	rig.Execute(t, one, "GRANT "+instance.Of(nil, false).RewindGrants()+" ON *.* TO manager; "+
		"SET GLOBAL rpl_semi_sync_source_enabled = ON")
	n.Await("semi-sync", sourceWaits)
	x := agedPair{t: t, n: n, one: one, two: two}
	fresh := x.operate()
	x.aged = true
	for name, got := range x.operate() {
		was := fresh[name]
		t.Logf("%s: new %+v, aged %+v", name, was, got)
		if max(got.Node-was.Node, got.Servers-was.Servers) > rig.AgedBytes/2 {
			t.Errorf("%s reads the old binlog", name)
		}
	}
}

type agedPair struct {
	t        *testing.T
	n        *rig.Node
	one, two *mysqltest.Instance
	aged     bool
}

// operate returns the reads of each operation. db1 is the source before and afterwards.
func (x agedPair) operate() map[string]rig.Reads {
	t, n, both := x.t, x.n, []*mysqltest.Instance{x.one, x.two}
	const insert = "INSERT INTO d.t VALUES ()"
	reads := map[string]rig.Reads{}
	x.age(x.one, x.two)
	reads["check"] = rig.ReadsDuring(t, n, both, x.check)
	x.inject(x.one, x.two)
	reads["switchover"] = rig.ReadsDuring(t, n, both, func() {
		n.Insist("source", "switch", "db2")
		rig.Execute(t, x.two, insert)
	})

	x.age(x.two, x.one)
	x.inject(x.two, x.one)
	n.Insist("source", "stop")
	n.Await("the end of the link", func(s api.Status) bool { return !s.Source.Connected })
	var client sync.WaitGroup
	client.Go(func() { _ = x.two.Exec(t.Context(), insert) }) // the kill ends it
	rig.AwaitValue(t, x.two, "SELECT COUNT(*)"+waitingCommits, "1")
	x.two.Kill()
	client.Wait()
	reads["failover"] = rig.ReadsDuring(t, n, both[:1], func() {
		n.Insist("source", "failover", "db1")
		rig.Execute(t, x.one, insert)
	})

	rig.Restart(t, x.two) // its crash recovery reads the last file, with or without kingbus
	reads["rejoin"] = rig.ReadsDuring(t, n, both, func() {
		n.Insist("server", "rejoin", "db2", "--rewind")
		rig.AwaitCaughtUp(t, x.two, x.one)
	})
	rig.SameTables(t, x.one, x.two)
	return reads
}

// age ages the servers, and lets the node judge the FLUSH. The server reads on until the node has hung up, so the bytes
// of that first look depend on the scheduler.
func (x agedPair) age(source, replica *mysqltest.Instance) {
	if x.aged {
		rig.Age(x.t, source, replica)
		x.t.Logf("first check: %+v", rig.ReadsDuring(x.t, x.n, []*mysqltest.Instance{replica}, x.check))
	}
}

func (x agedPair) check() {
	out, _ := x.n.Run("check", "--all") // one node does not reach all goals
	if strings.Contains(out, "[harmless_errant]") != x.aged {
		x.t.Errorf("aged is %t, and the check says:\n%s", x.aged, out)
	}
}

// inject turns inject-empty on until the source has the GTID of the FLUSH.
func (x agedPair) inject(source, replica *mysqltest.Instance) {
	if !x.aged || x.t.Failed() { // the figures are of interest without the finding, too
		return
	}
	x.n.Await("the scan in the estimate", func(s api.Status) bool {
		v := s.Source.Verdict
		return v != nil && v.Failover.Estimate != nil && strings.Contains(v.Failover.Estimate.Text, "MB of binlog")
	})
	x.n.Insist("config", "set", "inject-empty=true")
	rig.AwaitValue(x.t, source,
		"SELECT GTID_SUBSET('"+rig.ExecutedOf(x.t, replica).Line()+"', @@gtid_executed)", "1")
	x.n.Insist("config", "set", "inject-empty=false")
}
