package switchover

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
)

// frozenConn gets no reply before thawed is closed.
type frozenConn struct {
	net.Conn
	thawed <-chan struct{}
	closed chan struct{}
	once   sync.Once
}

func (c *frozenConn) Read(b []byte) (int, error) {
	select {
	case <-c.thawed:
	case <-c.closed:
	}
	return c.Conn.Read(b)
}

func (c *frozenConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// freeze makes a server hang for the logins of r, and counts them.
func freeze(t *testing.T, r *Runner, f *fake) (logins *atomic.Int32, thaw func()) {
	d, thawed := new(dialer.Dialer), make(chan struct{})
	t.Cleanup(d.Close)
	logins = new(atomic.Int32)
	r.fleet.Dial = mysqlctl.Network(func(ctx context.Context, kind, address string) (net.Conn, error) {
		c, err := dialFake(ctx, kind, address)
		if err != nil || address != f.Address() {
			return c, err
		}
		logins.Add(1)
		return &frozenConn{Conn: c, thawed: thawed, closed: make(chan struct{})}, nil
	}).Through(d)
	return logins, func() { close(thawed) }
}

// TestHangingServer: in an hour, the regular work leaves few logins at a server that hangs. MySQL
// blocks a host after 100 interrupted ones. The server is reached again as soon as it runs.
func TestHangingServer(t *testing.T) {
	for name, work := range map[string]func(ctx context.Context, r *Runner, s mysqlctl.Server){
		"receivers": func(ctx context.Context, r *Runner, _ mysqlctl.Server) { r.upkeep.doChores(ctx, 0) },
		"promoted": func(ctx context.Context, r *Runner, _ mysqlctl.Server) {
			hostOf(r).failover = variable.FailoverFollow
			r.upkeep.doChores(ctx, 0)
		},
		"server list": func(ctx context.Context, r *Runner, _ mysqlctl.Server) { _, _ = r.parts().List(ctx) },
		"watchdog":    func(ctx context.Context, r *Runner, s mysqlctl.Server) { _, _ = r.fleet.Dial.Watchdog(ctx, s) },
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			_, r := newCluster(t, one, two)
			logins, thaw := freeze(t, r, two)
			for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(10 * time.Second) {
				work(t.Context(), r, two.Server)
			}
			if n := logins.Load(); n == 0 || n > 15 {
				t.Errorf("%d logins", n)
			}
			thaw()
			if _, err := r.fleet.Dial.Probe(t.Context(), two.Server); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestFenceAfterHang: an old source that thaws after an hour is fenced at the next regular moment.
func TestFenceAfterHang(t *testing.T) { bubble.Test(t, testFenceAfterHang) }

func testFenceAfterHang(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	two.readOnly, two.replicating = false, false
	unfenced := map[string]json.RawMessage{roster.FencePrefix + "db2": json.RawMessage("true")}
	if err := c.ChangeSettings(t.Context(), c.Settings().Revision, unfenced); err != nil {
		t.Fatal(err)
	}
	logins, thaw := freeze(t, r, two)
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		for len(r.fleet.Now().Unfenced()) > 0 {
			if err := r.upkeep.fenceFormer(t.Context(), c.Settings().Revision); err != nil {
				t.Error(err)
				return
			}
			time.Sleep(r.upkeep.idleEvery)
		}
	})
	elapse(time.Hour)
	if n := logins.Load(); n > 15 || !two.writable() {
		t.Errorf("%d logins; writable: %v", n, two.writable())
	}
	thaw()
	elapse(r.upkeep.idleEvery + 100*time.Millisecond)
	if two.writable() {
		t.Error("the old source is not fenced")
	}
}
