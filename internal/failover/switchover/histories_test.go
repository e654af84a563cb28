package switchover

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/test/kit/bubble"
)

// TestRebuildWithoutSurplus rebuilds servers that have no errant transaction, and that the nodes refuse.
func TestRebuildWithoutSurplus(t *testing.T) {
	const third = "33333333-3333-3333-3333-333333333333"
	old, gap, all := gtidSet(t, third+":1-3"), gtidSet(t, third+":4-6"), gtidSet(t, third+":1-6")
	for name, tc := range map[string]struct {
		list     history.List
		imported gtid.Set
	}{
		"reused":   {list: history.List{{Number: 2, Server: uuidOne, Before: old, Abandoned: old, Reused: old}}},
		"missing":  {list: history.List{{Number: 2, Server: uuidOne, Before: old, Missing: gap, Base: all}}},
		"imported": {imported: gap},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
				c, r := newCluster(t, one, two)
				one.executed, two.executed = uuidOne+":1-5,"+all.Line(), old.Line()
				c.status.Executed = gtidSet(t, one.executed).Subtract(tc.imported)
				c.status.Histories, c.status.Imported = tc.list, tc.imported
				two.receiver = &receiver{io: "No", sql: "Yes", errno: "13114", text: "Got fatal error 1236"}
				m := r.parts()
				if err := m.Attach(t.Context(), "db2"); !errors.Is(err, roster.ErrNeedsCopy) {
					t.Errorf("rejoin: %v", err)
				}
				if _, err := m.Rebuild(t.Context(), "db2", gtid.Set{}); err != nil || !two.heard("CLONE INSTANCE") {
					t.Errorf("no data were copied: %v", err)
				}
			})
		})
	}
}

// TestReusedGTIDs: a server has all GTIDs of the source, but they stand for abandoned transactions.
func TestReusedGTIDs(t *testing.T) { bubble.Test(t, testReusedGTIDs) }

func testReusedGTIDs(t *testing.T) {
	one, two := startFake(t, "db1", uuidTwo), startFake(t, "db2", uuidOne)
	c, r := newCluster(t, one, two)
	all, skipped := gtidSet(t, uuidOne+":1-5"), gtidSet(t, uuidOne+":3")
	one.executed, two.executed, two.replicating = all.Line(), all.Line(), false
	c.status.Histories = history.List{{Number: 2, Server: uuidTwo, Before: all, Abandoned: skipped, Reused: skipped}}
	m := r.parts()
	name, err := m.Choose(t.Context(), roster.Switch{}, one.Server, nil)
	if !strings.Contains(fmt.Sprint(err), "needs a new copy") {
		t.Errorf("a failover chooses %q: %v", name, err)
	}
	// The nodes would refuse a copy of the source, too.
	_, err = m.Rebuild(t.Context(), "db2", gtid.Set{})
	if err == nil || !strings.Contains(err.Error(), "commit a transaction") || two.heard("CLONE INSTANCE") {
		t.Errorf("rebuild: %v", err)
	}
}

// TestAbandonedSurplus: abandoned transactions were confirmed, and kingbus has them.
func TestAbandonedSurplus(t *testing.T) { bubble.Test(t, testAbandonedSurplus) }

func testAbandonedSurplus(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	two.executed = uuidOne + ":1-5," + uuidTwo + ":1-2"
	c.status.Histories = history.List{{Number: 2, Server: uuidOne, Abandoned: gtidSet(t, uuidTwo+":1")}}
	err := r.parts().Attach(t.Context(), "db2")
	if !errors.Is(err, rejoin.ErrSurplus) || strings.Contains(err.Error(), "never got") ||
		strings.Contains(err.Error(), "no client") {
		t.Errorf("rejoin: %v", err)
	}
	// Only the abandoned one of two purged transactions need not be saved.
	two.purged = uuidTwo + ":1-2"
	err = r.fleet.Dial.On(t.Context(), two.Server, func(conn mysqlctl.Conn) error {
		set, err := rejoin.Savable(t.Context(), conn, gtidSet(t, uuidTwo+":1-3"), c.status.Histories)
		if set.Line() != uuidTwo+":2-3" {
			t.Errorf("the file gets %s", set)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// TestDivergedLink: after a reset, the source's new transactions have GTIDs that the replica has for
// old ones. TestDivergedSource in test/e2e/failover shows that real nodes set Diverged.
func TestDivergedLink(t *testing.T) { bubble.Test(t, testDivergedLink) }

func testDivergedLink(t *testing.T) {
	_, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
	r.fleet.Host.(*stubHost).link = func() fleet.Link { return fleet.Link{Diverged: true} }
	_, err := r.parts().DryRun(t.Context(), roster.Switch{To: "db2"})
	if err == nil || !strings.Contains(err.Error(), "no longer continues the binlog") {
		t.Errorf("a switchover gets %v", err)
	}
}

func TestRenew(t *testing.T) { bubble.Test(t, testRenew) }

func testRenew(t *testing.T) {
	const renewed = "33333333-3333-3333-3333-333333333333"
	one := startFake(t, "db1", uuidOne)
	c, r := newCluster(t, one, startFake(t, "db2", uuidTwo))
	c.status.Source.UUID = renewed
	m := r.parts()
	if err := m.Renew(t.Context(), one.Address(), mysqlctl.UUIDOf(m.Stream.Status().Source)); err != nil {
		t.Fatal(err)
	}
	if s, known := m.LastSource(); !known || s.Name != "db1" || m.Knows(uuidOne) || !m.Knows(uuidTwo) {
		t.Errorf("the source is %+v, managed: %v", s, known)
	}
}
