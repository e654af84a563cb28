package switchover

import (
	"context"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

// TestNoLoginInPause: a switchover logs in nowhere while no server accepts writes.
func TestNoLoginInPause(t *testing.T) { bubble.Test(t, testNoLoginInPause) }

func testNoLoginInPause(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if !one.writable() && !two.writable() {
			t.Errorf("applications wait for a login at %s", s.Name)
		}
		return one.dial(ctx, s)
	}
	if sw := r.run(t, roster.Switch{To: "db2"}); sw.Step != roster.StepDone || sw.Error != "" {
		t.Errorf("the switch has ended as %+v", sw)
	}
}

// TestCandidateRefusesLogins: kingbus needs a new connection to follow the new source, whose commits wait
// until then. So a server that has begun to refuse logins during the hook must not be promoted.
func TestCandidateRefusesLogins(t *testing.T) { bubble.Test(t, testCandidateRefusesLogins) }

func testCandidateRefusesLogins(t *testing.T) {
	const erAccountLocked = 3118
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	one.semiSync = true
	_, r := newCluster(t, one, two)
	locked := false
	hostOf(r).hook = func(context.Context, string, roster.Switch) error {
		locked = true
		return nil
	}
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if locked && s.Name == two.Name {
			return nil, wire.Errorf(erAccountLocked, "Access denied. Account is locked.")
		}
		return one.dial(ctx, s)
	}
	sw := r.run(t, roster.Switch{To: "db2"})
	if !one.writable() || two.writable() {
		t.Errorf("db1 is writable: %v, db2: %v, although kingbus cannot log in at db2. The switch: %s, %s",
			one.writable(), two.writable(), sw.Step, sw.Error)
	}
}
