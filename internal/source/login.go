package source

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/mysql/wire"
)

const (
	// loginTime is how long a caller waits for a login.
	loginTime = 10 * time.Second
	// pendingTime limits a login for which no caller waits any more.
	pendingTime = 7 * 24 * time.Hour
	// retryHung is the shortest time between two logins to a source that hangs.
	retryHung = 2 * time.Second
)

// logins keeps kingbus from being blocked by a source that hangs. The source's kernel still accepts
// connections. MySQL later counts each one that was closed as an interrupted login, and blocks the host
// after max_connect_errors of them (error 1129).
//
// So a login goes on when its caller gives up. Other callers wait for this pending login, and do not
// connect. It ends as soon as the source runs again, and its success resets MySQL's count.
//
// A proxy may have lost the pending login without closing it. So a new login takes its place each time
// the length of the hang has doubled: about 17 in a day.
type logins struct {
	mu      sync.Mutex
	enabled bool  // a login may outlive its caller
	hang    *hang // nil if no login is pending
	pending sync.WaitGroup
}

// hang is a period in which the source has completed no login.
type hang struct {
	since time.Time
	retry time.Time     // when the next login may begin
	over  chan struct{} // closed at the end
	login *login        // the pending one
}

// login is one call of wire.Dial.
type login struct {
	cancel context.CancelFunc
	socket atomic.Pointer[net.Conn] // nil until the source's machine has accepted the connection
	done   chan struct{}            // closed when client and err are set
	client *wire.Client
	err    error
}

// enable allows pending logins. disable ends them, and waits for them.
func (l *logins) enable() (disable func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.enabled = true
	return func() {
		l.mu.Lock()
		l.enabled = false
		l.endLocked()
		l.mu.Unlock()
		l.pending.Wait()
	}
}

// await returns nil when the caller may connect.
func (l *logins) await(ctx context.Context) error {
	l.mu.Lock()
	h, now := l.hang, time.Now()
	if h != nil && !now.Before(h.retry) {
		h.retry, h = now.Add(max(retryHung, now.Sub(h.since))), nil
	}
	l.mu.Unlock()
	if h == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loginTime)
	defer cancel()
	select {
	case <-h.over:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("no reply to a login since %s: %w", h.since.UTC().Format(time.RFC3339), context.Cause(ctx))
	}
}

// dial is wire.Dial. If the source does not reply in time, the login stays pending.
func (l *logins) dial(ctx context.Context, how wire.ClientConfig) (*wire.Client, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, loginTime)
	defer cancel()
	in := beginLogin(context.WithoutCancel(ctx), how)
	select {
	case <-in.done:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.endLocked()
		return in.client, in.err
	case <-ctx.Done():
	}
	if !l.adopt(in) {
		in.cancel()
		in.discard()
	}
	if in.socket.Load() == nil {
		return nil, fmt.Errorf("connect to %s: %w", how.Address, context.Cause(ctx))
	}
	return nil, fmt.Errorf("log in to %s as %q: %w", how.Address, how.User, context.Cause(ctx))
}

// adopt makes a login the pending one. It reports whether it has done so.
func (l *logins) adopt(in *login) bool {
	socket := in.socket.Load()
	l.mu.Lock()
	defer l.mu.Unlock()
	if socket == nil || !l.enabled {
		return false
	}
	watchPeer(*socket)
	if l.hang == nil {
		l.hang = &hang{since: time.Now(), over: make(chan struct{})}
	} else {
		l.hang.login.cancel()
	}
	l.hang.login = in
	l.pending.Go(func() {
		in.discard()
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.hang != nil && l.hang.login == in {
			l.endLocked()
		}
	})
	return true
}

func (l *logins) endLocked() {
	if h := l.hang; h != nil {
		h.login.cancel()
		close(h.over)
		l.hang = nil
	}
}

func beginLogin(ctx context.Context, how wire.ClientConfig) *login {
	ctx, cancel := context.WithCancel(ctx)
	in := &login{cancel: cancel, done: make(chan struct{})}
	connect := how.Dial
	how.ConnectTimeout = pendingTime
	how.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connect(ctx, network, address)
		if err == nil {
			in.socket.Store(&c)
		}
		return c, err
	}
	go func() {
		defer close(in.done)
		defer cancel()
		in.client, in.err = wire.Dial(ctx, how)
	}()
	return in
}

// discard waits for the end of the login, and ends its session.
func (in *login) discard() {
	<-in.done
	if in.err == nil {
		_ = in.client.Quit()
	}
}

// watchPeer makes a connection fail within seconds if the other machine has restarted, or is
// unreachable. The kernel of a source that hangs answers these probes.
func watchPeer(c net.Conn) {
	if wrapped, ok := c.(firstRead); ok {
		c = wrapped.Conn
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		often := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}
		_ = tcp.SetKeepAliveConfig(often) // otherwise, the default probes find it later
	}
}
