package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
)

// keepOnce makes the leader check its source after a new connection.
func keepOnce(t *testing.T, r *Runner) {
	t.Helper()
	time.Sleep(time.Millisecond) // its start identifies a connection, so virtual time must pass
	since := time.Now()
	hostOf(r).link = func() fleet.Link { return fleet.Link{Since: since} }
	if err := r.lead(t.Context()); !errors.Is(err, errIdle) {
		t.Fatal(err)
	}
}

// TestSourceRestarts restarts the source, which is then read-only. The leader makes it writable.
func TestSourceRestarts(t *testing.T) { bubble.Test(t, testSourceRestarts) }

func testSourceRestarts(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	keepOnce(t, r)
	if !one.writable() || !one.startsReadOnly {
		t.Errorf("the source accepts writes: %v; it starts read-only: %v", one.writable(), one.startsReadOnly)
	}
	one.readOnly, one.changes = true, 0
	keepOnce(t, r)
	if !one.writable() || two.writable() {
		t.Errorf("after a restart, db1 accepts writes: %v; db2: %v", one.writable(), two.writable())
	}
	one.readOnly, one.decided = true, true
	keepOnce(t, r)
	if one.writable() {
		t.Error("the leader has overruled an operator")
	}
}

// TestFollowPromoted follows a server that another tool has promoted. It may not do so at the first look,
// because the tool may not be done. The leader looks each second, although it may have begun its last look some
// milliseconds late.
func TestFollowPromoted(t *testing.T) { bubble.Test(t, testFollowPromoted) }

func testFollowPromoted(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	hostOf(r).failover = variable.FailoverFollow
	one.hangUp = func(string) bool { return true }
	two.readOnly, two.replicating = false, false
	for look, want := range []string{uuidOne, uuidOne, uuidTwo} {
		time.Sleep(r.upkeep.idleEvery - 50*time.Millisecond)
		if err := r.lead(t.Context()); !errors.Is(err, errIdle) {
			t.Fatal(err)
		}
		if got := c.status.Source.UUID; got != want {
			t.Errorf("after %d looks, the source is %s, want %s", look+1, got, want)
		}
	}
}

// TestChainedSource has a source that replicates from another server. It must stay read-only.
func TestChainedSource(t *testing.T) { bubble.Test(t, testChainedSource) }

func testChainedSource(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	_, r := newCluster(t, one)
	one.readOnly, one.replicating = true, true
	keepOnce(t, r)
	if one.writable() {
		t.Error("the source accepts writes, although it replicates from another server")
	}
	one.from = hostOf(r).nodes()[0] // a late statement has made it a replica of kingbus
	keepOnce(t, r)
	if !one.writable() || one.replicating {
		t.Errorf("the source accepts writes: %v; it replicates from kingbus: %v", one.writable(), one.replicating)
	}
}

// TestOpenedTooLate delays a leader's statement that makes the old source writable. Meanwhile,
// another leader makes that server read-only. The delayed statement must have no effect.
func TestOpenedTooLate(t *testing.T) { bubble.Test(t, testOpenedTooLate) }

func testOpenedTooLate(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	_, r := newCluster(t, one)
	one.readOnly = true
	err := r.fleet.Dial.On(t.Context(), one.Server, func(old mysqlctl.Conn) error {
		return old.Open(t.Context(), false, func(ctx context.Context) error {
			return r.fleet.Dial.On(ctx, one.Server, func(c mysqlctl.Conn) error {
				_, err := c.Shut(ctx, func(context.Context, string) error { return nil })
				return err
			})
		})
	})
	if err == nil || one.writable() {
		t.Errorf("the old source accepts writes: %v, %v", one.writable(), err)
	}
}

// TestDiesWhileShut loses an old source while kingbus makes it read-only, and commits still wait. It was lost
// so soon after `kingbus server add` that it would start writable. It must start read-only.
func TestDiesWhileShut(t *testing.T) { bubble.Test(t, testDiesWhileShut) }

func testDiesWhileShut(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	_, r := newCluster(t, one)
	one.refuse = func(sql string) *wire.Error {
		if sql == closeServer {
			return wire.Errorf(erLockWaitTimeout, "Lock wait timeout exceeded")
		}
		return nil
	}
	one.hangUp = func(sql string) bool { return sql == "FLUSH TABLES WITH READ LOCK" }
	err := r.fleet.Dial.On(t.Context(), one.Server, func(c mysqlctl.Conn) error {
		_, err := c.Shut(t.Context(), func(context.Context, string) error { return nil })
		return err
	})
	one.mu.Lock()
	defer one.mu.Unlock()
	if err == nil || !one.startsReadOnly {
		t.Errorf("the server starts read-only: %v; %v", one.startsReadOnly, err)
	}
}

// TestSilentSource loses a source that does not answer, while the leader checks it. The failover must not
// wait for the end of the check.
func TestSilentSource(t *testing.T) { bubble.Test(t, testSilentSource) }

func testSilentSource(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	began := make(chan struct{})
	c.idle = func(ctx context.Context) error {
		select {
		case <-began:
		case <-ctx.Done():
			return ctx.Err()
		}
		if sw, err := r.fleet.Store.Switch(); err != nil || sw.Ended() {
			return errIdle
		}
		return nil
	}
	since, dial, first := time.Now(), r.fleet.Dial, true
	hostOf(r).link = func() fleet.Link { return fleet.Link{Since: since} }
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if s.Name == "db2" {
			return dial(ctx, s)
		}
		if first {
			first = false
			if _, err := r.fleet.Store.Begin(ctx, roster.Switch{Failover: true, Seconds: 10}, time.Now()); err != nil {
				t.Error(err)
			}
			close(began)
			select {
			case <-ctx.Done():
			case <-time.After(time.Minute):
				t.Error("the failover waits until the source answers")
			}
		}
		return nil, errors.New("no answer")
	}
	if err := r.lead(t.Context()); !errors.Is(err, errIdle) {
		t.Error(err)
	}
	if !two.writable() {
		t.Error("the failover has not made db2 the source")
	}
}

// TestRejoinAwaitsFence rejoins a lost source that the leader has not fenced yet. The fence ends the connections of
// clients, so it must not come after the command: the operator's next step may be to load a dump.
func TestRejoinAwaitsFence(t *testing.T) {
	for name, executed := range map[string]string{"replica": uuidOne + ":1-5", "errant": uuidOne + ":1-6"} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			c, r := newCluster(t, one, two)
			c.follow(two.Server)
			one.executed = executed
			pending := map[string]json.RawMessage{roster.FencePrefix + "db1": meta.Encode(true)}
			if err := c.ChangeSettings(t.Context(), c.Settings().Revision, pending); err != nil {
				t.Fatal(err)
			}
			c.idle = func(ctx context.Context) error {
				return r.upkeep.fenceFormer(ctx, c.Settings().Revision)
			}
			m := r.parts()
			if err := m.Attach(t.Context(), "db1"); (err != nil) != (name == "errant") {
				t.Errorf("rejoin: %v", err)
			}
			if left := r.fleet.Now().Unfenced(); len(left) > 0 {
				t.Errorf("after the rejoin, the leader will still fence %v", left)
			}
		})
	}
}
