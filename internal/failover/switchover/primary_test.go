package switchover

import (
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/test/kit/bubble"
)

// TestPrimaryWaits: while Usable waits, this node learns of a switch of the source.
func TestPrimaryWaits(t *testing.T) { bubble.Test(t, testPrimaryWaits) }

func testPrimaryWaits(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	m := r.parts()
	hostOf(r).source = one.Address
	hostOf(r).usable = func() bool {
		c.set(t, roster.Switch{ID: 1, From: "db1", To: "db2", Step: roster.StepPromote})
		return true
	}
	if at, err := m.Primary(); at != "" || err != nil {
		t.Errorf("during the switch, applications write to %q, %v", at, err)
	}
}
