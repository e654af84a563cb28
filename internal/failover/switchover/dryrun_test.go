package switchover

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

// TestRefusalIsNoCircle: if the source refuses a login, neither command recommends the other one.
func TestRefusalIsNoCircle(t *testing.T) {
	db1 := mysqlctl.Server{Name: "db1", Host: "db1", Port: 3306}
	for code, want := range map[uint16]string{
		wire.ErConCount: "SET GLOBAL max_connections", wire.ErHostIsBlocked: "fix this",
	} {
		_, probe := mysqlctl.Network(func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go wire.Reject(server, wire.Errorf(code, "no"))
			return client, nil
		}).Dial(t.Context(), db1)
		for _, failover := range []bool{false, true} {
			err := fitsSource(failover, db1, probe)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "`kingbus source") {
				t.Errorf("error %d, failover %v: %v", code, failover, err)
			}
		}
	}
}

// TestRehearsal: a dry run shows the failover while the source answers, on a node that is behind the replica.
func TestRehearsal(t *testing.T) { bubble.Test(t, testRehearsal) }

func testRehearsal(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	behind, ahead := c.status.Executed.Subtract(c.status.Executed), c.status.Executed
	c.catchUp = func() error {
		c.status.Executed = ahead
		return nil
	}
	for _, to := range []string{"", "db2"} {
		c.status.Executed = behind
		sw, err := r.parts().DryRun(t.Context(), roster.Switch{Failover: true, To: to})
		if err != nil || sw.To != "db2" || len(sw.Warnings) != 1 || !strings.Contains(sw.Warnings[0], "--force") {
			t.Errorf("--to %q: %+v, %v", to, sw, err)
		}
	}
}

// TestForceWarns: a forced failover says if the source can confirm commits without kingbus.
func TestForceWarns(t *testing.T) {
	timeout := []string{"a timeout"}
	for name, g := range map[string]*verdict.Guarantee{
		"strict": {SemiSync: true}, "timeout": {SemiSync: true, Risks: timeout, Bypasses: timeout}, "unknown": nil,
	} {
		runBubble(t, name, func(t *testing.T) {
			_, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
			hostOf(r).link = func() fleet.Link { return fleet.Link{Followed: true, Guarantee: g} }
			want := roster.Switch{Failover: true, Force: true}
			dry, err := r.parts().DryRun(t.Context(), want)
			started, failed := r.parts().Start(t.Context(), want, time.Now())
			if err != nil || failed != nil {
				t.Fatal(err, failed)
			}
			for _, sw := range []roster.Switch{dry, started} {
				if strings.Contains(strings.Join(sw.Warnings, ""), "TWO SERVERS") == (name == "strict") {
					t.Errorf("the warnings are %q", sw.Warnings)
				}
			}
		})
	}
}
