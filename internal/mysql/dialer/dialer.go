// Package dialer logs in to MySQL servers. All logins of a node pass through its one Dialer, whose Policy
// decides how each server is verified. No caller chooses a TLS mode.
//
// The Dialer also keeps a node from being blocked by a server that hangs.
// The kernel of such a server still accepts connections. MySQL later counts each one that was closed
// as an interrupted login, and blocks the host after max_connect_errors of them (error 1129).
//
// So a login stays pending when its caller gives up. Other callers wait for the pending logins at that
// address, and do not connect. Those logins end as soon as the server runs again, and their success
// resets MySQL's count.
//
// A proxy may have lost a pending login without closing it. So one caller may connect each time the
// length of the hang has doubled. Its login replaces the previous retry: about 17 in a day.
package dialer

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/base/neterr"
	"kingbus/internal/mysql/wire"
)

const (
	// loginTime is how long a caller waits for a login, unless it sets a ConnectTimeout. Pending
	// logins get the same time after the end of a hang.
	loginTime = 10 * time.Second
	// pendingTime limits a login for which no caller waits any more.
	pendingTime = 7 * 24 * time.Hour
	// retryHung is the shortest time between two retries at a server that hangs.
	retryHung = 2 * time.Second
)

// Dialer logs in to MySQL servers. The zero value is ready to use, and must be closed. A nil Dialer
// keeps no login pending. The methods are safe for concurrent use.
type Dialer struct {
	// Policy is Stranger if nil. It must not change after the first login.
	Policy Policy
	// Route is for logins that have no Dial. It may be nil, and must not change either.
	Route *lookup.Route

	mu      sync.Mutex
	closed  bool
	hangs   map[string]*hang    // by address
	pending map[*login]struct{} // at most the callers at the start of each hang, and one retry
	group   sync.WaitGroup

	blocked sync.Map // by address, the time.Time of the last error 1129
}

// hang is a period in which a server has completed no login.
type hang struct {
	since   time.Time
	next    time.Time     // when the next retry may begin
	over    chan struct{} // closed at the end
	retried *login        // the pending retry, or nil
}

// login is one call of wire.Dial.
type login struct {
	address string
	retry   bool // it began during a hang
	cancel  context.CancelFunc
	socket  atomic.Pointer[net.Conn] // nil until the server's machine has accepted the connection
	done    chan struct{}            // closed when client and err are set
	client  *wire.Client
	err     error
}

type noWaitKey struct{}

// NoWait returns a context whose logins fail at once where they would wait for a pending login. It
// is for regular checks that hold up other work.
func NoWait(ctx context.Context) context.Context { return context.WithValue(ctx, noWaitKey{}, true) }

// Dial is DialFor with the purpose Read.
func (d *Dialer) Dial(ctx context.Context, cfg wire.ClientConfig) (*wire.Client, error) {
	return d.DialFor(ctx, Target{Purpose: Read}, cfg)
}

// DialFor is wire.Dial with the TLS settings of the Policy. If the server hangs, DialFor first waits for the
// end of the hang, for at most cfg.ConnectTimeout. A pending login uses cfg, and may call Trust.CheckKey,
// after DialFor has returned.
func (d *Dialer) DialFor(ctx context.Context, t Target, cfg wire.ClientConfig) (*wire.Client, error) {
	if err := d.secure(&cfg, t); err != nil {
		return nil, err
	}
	if d == nil {
		return wire.Dial(ctx, cfg)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf(neterr.Connect, cfg.Address, context.Cause(ctx))
	}
	limit := cmp.Or(cfg.ConnectTimeout, loginTime)
	h, retry := d.admit(cfg.Address)
	if h != nil && !retry {
		if err := h.await(ctx, limit); err != nil {
			return nil, fmt.Errorf("log in to %s: no reply to a login since %s: %w",
				cfg.Address, h.since.UTC().Format(time.RFC3339), err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	in := d.begin(context.WithoutCancel(ctx), cfg, retry)
	select {
	case <-in.done:
		d.mu.Lock()
		defer d.mu.Unlock()
		d.endLocked(cfg.Address)
		if wire.IsCode(in.err, wire.ErHostIsBlocked) {
			d.blocked.Store(cfg.Address, time.Now())
		}
		return in.client, in.err
	case <-ctx.Done():
	}
	if !d.adopt(in) {
		in.cancel()
		in.discard()
	}
	if in.socket.Load() == nil {
		return nil, fmt.Errorf(neterr.Connect, cfg.Address, context.Cause(ctx))
	}
	return nil, fmt.Errorf("log in to %s as %q: %w", cfg.Address, cfg.User, context.Cause(ctx))
}

// Close ends the pending logins, and waits for them. No login stays pending afterwards.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.closed = true
	for in := range d.pending {
		in.cancel()
	}
	d.mu.Unlock()
	d.group.Wait()
}

// HangAdvice is the next step for a MySQL server with semi-sync for which Hangs is true.
const HangAdvice = "If a GRANT or another account statement waits there for kingbus, end mysqld with `kill -9`, " +
	"and start it: it recovers its commits"

// Hangs reports whether a server has accepted a connection, and has then completed no login for some seconds.
func (d *Dialer) Hangs(address string) bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.hangs[address]
	return h != nil && time.Since(h.since) >= loginTime
}

// BlockedSince reports whether a server has refused a login after a time, because it blocks this host.
func (d *Dialer) BlockedSince(address string, since time.Time) bool {
	last, _ := d.blocked.Load(address)
	at, ever := last.(time.Time)
	return ever && at.After(since)
}

// admit returns the hang of a server, or nil. retry means that the caller may connect nevertheless.
func (d *Dialer) admit(address string) (h *hang, retry bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h, now := d.hangs[address], time.Now()
	if h == nil || now.Before(h.next) {
		return h, false
	}
	h.next = now.Add(max(retryHung, now.Sub(h.since)))
	return h, true
}

// await returns nil when the hang is over.
func (h *hang) await(ctx context.Context, limit time.Duration) error {
	if ctx.Value(noWaitKey{}) != nil {
		return context.DeadlineExceeded
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-h.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// adopt keeps a login pending. It reports whether it has done so.
func (d *Dialer) adopt(in *login) bool {
	socket := in.socket.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.hangs[in.address]
	if socket == nil || d.closed {
		if h != nil && in.retry { // the server has not seen this retry, so it does not count
			h.next = time.Time{}
		}
		return false
	}
	WatchPeer(*socket, 3)
	if d.hangs == nil {
		d.hangs, d.pending = map[string]*hang{}, map[*login]struct{}{}
	}
	if h == nil {
		h = &hang{since: time.Now(), over: make(chan struct{})}
		d.hangs[in.address] = h
	}
	if in.retry {
		if h.retried != nil {
			delete(d.pending, h.retried)
			h.retried.cancel()
		}
		h.retried = in
	}
	d.pending[in] = struct{}{}
	d.group.Go(func() { d.finish(in, h) })
	return true
}

// finish waits for a pending login, and then ends its hang.
func (d *Dialer) finish(in *login, h *hang) {
	select {
	case <-in.done:
	case <-h.over:
		late := time.AfterFunc(loginTime, in.cancel)
		defer late.Stop()
	}
	in.discard()
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, current := d.pending[in]; current && d.hangs[in.address] == h {
		d.endLocked(in.address)
	}
	delete(d.pending, in)
}

func (d *Dialer) endLocked(address string) {
	if h := d.hangs[address]; h != nil {
		close(h.over)
		delete(d.hangs, address)
	}
}

func (d *Dialer) begin(ctx context.Context, cfg wire.ClientConfig, retry bool) *login {
	ctx, cancel := context.WithCancel(ctx)
	in := &login{address: cfg.Address, retry: retry, cancel: cancel, done: make(chan struct{})}
	connect := cfg.Dial
	if connect == nil {
		connect = d.Route.Dial
	}
	cfg.ConnectTimeout = pendingTime
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connect(ctx, network, address)
		if err == nil {
			in.socket.Store(&c)
		}
		return c, err
	}
	go func() {
		defer close(in.done)
		defer cancel()
		in.client, in.err = wire.Dial(ctx, cfg)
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

// WatchPeer probes a silent connection each second, so that it fails as soon as the other machine is back from a
// restart, or after some probes without an answer. The kernel of a server that hangs answers them.
func WatchPeer(c net.Conn, probes int) {
	if wrapped, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = wrapped.NetConn()
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		often := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: probes}
		_ = tcp.SetKeepAliveConfig(often) // otherwise, the default probes find it later
	}
}
