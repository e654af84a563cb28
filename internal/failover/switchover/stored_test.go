package switchover

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// TestSwitchDuringUpgrade: nodes of 0.2.0 cannot read a switch with lock_out or older. They would
// name no source for applications, and would not fail over. So such a switch is refused until
// format 5.
func TestSwitchDuringUpgrade(t *testing.T) {
	for _, tc := range []struct {
		want    roster.Switch
		format  uint16
		refused bool
	}{
		{roster.Switch{To: "r1"}, 3, false},
		{roster.Switch{To: "r1", Promoted: true}, 3, false},
		{roster.Switch{To: "r1", Failover: true}, 3, false},
		{roster.Switch{To: "r1", LockOut: true}, 3, true},
		{roster.Switch{To: "r1", Older: true}, 4, true},
		{roster.Switch{To: "r1", LockOut: true, Older: true}, 5, false},
	} {
		k := &fakeCluster{}
		k.status.Node.Format = tc.format
		m := NewRunner(configOf(fleet.New(k, newStubHost(k), nil), nil)).parts()
		server := mysqlctl.Server{Name: "r1", Host: "h", Port: 1, User: "u"}
		if err := m.fleet.Store.AddServer(t.Context(), server); err != nil {
			t.Fatal(err)
		}
		_, err := m.Start(t.Context(), tc.want, time.Now())
		stored := k.Settings().Values[roster.SwitchKey]
		if !tc.refused {
			if err != nil || stored == nil {
				t.Errorf("%+v: %v", tc, err)
			}
			continue
		}
		refused := errors.Is(err, meta.ErrOldFormat) && strings.Contains(err.Error(), "finish the upgrade")
		if !refused || stored != nil {
			t.Errorf("%+v: got %v, and stored %s", tc, err, stored)
		}
		if _, err := m.DryRun(t.Context(), tc.want); !errors.Is(err, meta.ErrOldFormat) {
			t.Errorf("%+v: the dry run returns %v", tc, err)
		}
	}
}
