package switchover

import (
	"context"
	"testing"

	"kingbus/internal/mysqlctl"
	"kingbus/test/kit/bubble"
)

// TestNoLoginInPause: a switchover logs in nowhere while no server accepts writes.
func TestNoLoginInPause(t *testing.T) { bubble.Test(t, testNoLoginInPause) }

func testNoLoginInPause(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	r.dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if !one.writable() && !two.writable() {
			t.Errorf("applications wait for a login at %s", s.Name)
		}
		return one.dial(ctx, s)
	}
	if sw := r.run(t, Switch{To: "db2"}); sw.Step != StepDone || sw.Error != "" {
		t.Errorf("the switch has ended as %+v", sw)
	}
}
