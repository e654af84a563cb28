package semisync

import (
	"testing"

	"kingbus/test/kit/mysqltest"
	kitwait "kingbus/test/kit/wait"
)

// TestOthers: a real source has three semi-sync links of one account. Two have the mark of the
// cluster, like a link and its stale predecessor. Only the third can acknowledge in place of
// kingbus.
func TestOthers(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB1011} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			other := newRigOf(t, flavour, ModeAuto, nil)
			if !flavour.MariaDB() {
				other.exec(install)
			}
			other.exec(switchOn)
			stale, own := *other, *other
			stale.open(ModeAuto, nil, &fakeCluster{role: RoleAcknowledge})
			stale.awaitState(StateWaiting)
			own.open(ModeAuto, nil, &fakeCluster{role: RoleAcknowledge})
			own.awaitCount("clients", "3")
			await := func(others int) {
				t.Helper()
				kitwait.For(t, "the other replicas", func() error {
					st := own.replica.Status()
					return kitwait.That(st.Clients == 1+others && len(st.bypasses) == others, "status %+v", st)
				})
			}
			await(1)
			other.stop()
			await(0)
			own.awaitCount("clients", "2")
		})
	}
}
