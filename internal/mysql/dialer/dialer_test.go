package dialer

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

// server hangs until thawed is closed. It then refuses each login, which is a reply, too.
type server struct {
	address     string
	thawed      chan struct{}
	unreachable atomic.Bool  // its machine accepts no connection
	interrupted atomic.Int32 // connections that were closed without a reply
	group       sync.WaitGroup
}

func newServer(t *testing.T, address string) *server {
	s := &server{address: address, thawed: make(chan struct{})}
	t.Cleanup(s.group.Wait)
	return s
}

func newDialer(t *testing.T) *Dialer {
	d := new(Dialer)
	t.Cleanup(d.Close)
	return d
}

func (s *server) connect(ctx context.Context, _, _ string) (net.Conn, error) {
	if s.unreachable.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	client, c := net.Pipe()
	closed, thawed := make(chan struct{}), s.thawed
	s.group.Go(func() {
		defer close(closed)
		_, _ = c.Read(make([]byte, 1))
	})
	s.group.Go(func() {
		select {
		case <-closed:
			s.interrupted.Add(1)
		case <-thawed:
			_, _ = c.Write([]byte("\x07\x00\x00\x00\xff\x10\x04full"))
		}
	})
	return client, nil
}

// replies reports whether a login gets the server's reply. It also returns the virtual time.
func (s *server) replies(ctx context.Context, d *Dialer) (bool, time.Duration) {
	began := time.Now()
	_, err := d.Dial(ctx, wire.ClientConfig{Address: s.address, Dial: s.connect, ConnectTimeout: 3 * time.Second})
	return !errors.Is(err, context.DeadlineExceeded), time.Since(began)
}

// askFor logs in again and again, until the server replies or the time is over.
func (s *server) askFor(t *testing.T, d *Dialer, limit time.Duration) {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if ok, _ := s.replies(t.Context(), d); ok {
			return
		}
	}
}

// TestManyCallers: the number of interrupted logins does not grow with the callers. All callers
// continue at the moment when the server runs again.
func TestManyCallers(t *testing.T) { bubble.Test(t, testManyCallers) }

func testManyCallers(t *testing.T) {
	s, d := newServer(t, "db1"), newDialer(t)
	var callers sync.WaitGroup
	for range 120 {
		callers.Go(func() { s.askFor(t, d, time.Hour) })
	}
	time.Sleep(5*time.Minute + time.Second)
	close(s.thawed)
	thawed := time.Now()
	callers.Wait()
	if n, late := s.interrupted.Load(), time.Since(thawed); n > 8 || late > 0 {
		t.Errorf("%d interrupted logins; the last caller was %s late", n, late)
	}
}

// TestNoWaiting: a hang delays neither logins at another server, nor callers with NoWait.
func TestNoWaiting(t *testing.T) { bubble.Test(t, testNoWaiting) }

func testNoWaiting(t *testing.T) {
	s, other, d := newServer(t, "db1"), newServer(t, "db2"), newDialer(t)
	close(other.thawed)
	s.askFor(t, d, time.Minute)
	if ok, took := s.replies(NoWait(t.Context()), d); ok || took > 0 {
		t.Errorf("NoWait: a reply: %v, after %s", ok, took)
	}
	if ok, took := other.replies(t.Context(), d); !ok || took > 0 {
		t.Errorf("another server: a reply: %v, after %s", ok, took)
	}
}

// TestUnreachable: the network has lost the pending logins, and is down for an hour. Connections that
// were never accepted do not lengthen the wait for the next retry.
func TestUnreachable(t *testing.T) { bubble.Test(t, testUnreachable) }

func testUnreachable(t *testing.T) {
	s, d := newServer(t, "db1"), newDialer(t)
	s.askFor(t, d, 10*time.Second)
	s.unreachable.Store(true)
	s.askFor(t, d, time.Hour)
	s.thawed = make(chan struct{})
	close(s.thawed)
	s.unreachable.Store(false)
	if ok, took := s.replies(t.Context(), d); !ok || took > 0 {
		t.Errorf("a reply: %v, after %s", ok, took)
	}
	time.Sleep(loginTime)
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.pending) > 0 {
		t.Errorf("%d lost logins are still pending", len(d.pending))
	}
}
