// Package primaryproxy passes TCP connections of applications on to the MySQL server that is currently
// the source. It holds back responses that may confirm a commit which kingbus lacks: see Gate.
package primaryproxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/loginlimit"
	"kingbus/internal/base/lookup"
	"kingbus/internal/base/notify"
)

const (
	// patience is how long a new connection waits while there is no source, for example during a
	// switch.
	patience = 10 * time.Second
	dialTime = 3 * time.Second
	// maxConnections limits the number of connections at the same time.
	maxConnections = 10_000
)

// Config has what a Forwarder needs.
type Config struct {
	Log *slog.Logger
	// Login logs in to a target from this machine, and ends the connection: see logins.
	Login func(ctx context.Context, target string) error
	// Opening reports whether new connections must wait for a target, as for one that kingbus is about to make
	// writable. With true, an error means that the target has not replied. With false, it means that the target is
	// down. Optional.
	Opening func(ctx context.Context, target string) (bool, error)
	// NoTarget returns why there is no target. It must not wait. Optional.
	NoTarget func() Reason
	// Cut reports connections whose clients may repeat committed work. It must not wait. Optional.
	Cut func(Cut)
	// Prover returns the Prover for a target.
	Prover func(target string) Prover
	// Allowed reports whether a client may connect. It must not wait. nil allows all clients.
	Allowed func(netip.Addr) bool
	// Route must be that of Login, so that the source sees one host. Optional.
	Route *lookup.Route
}

// Forwarder passes connections on to the source. When the source changes, it closes the connections
// to the old one, so that no application reads old data or writes to the wrong server. It is safe
// for concurrent use.
type Forwarder struct {
	cfg    Config
	log    *slog.Logger
	spares spares
	counts counts
	cuts   cuts
	gates  sync.WaitGroup // the goroutines of gate and route

	sessions notify.Broadcast // see SessionsChanged
	address  atomic.Value     // see Address

	suspended suspensions
	delays    delays

	draining context.Context // ends when Drain begins
	drain    context.CancelFunc
	arriving atomic.Int64 // the accepted connections that are neither open nor refused yet
	dialing  atomic.Int64 // those of them that no longer wait for a target
	drains

	dialWarned, networkWarned, deadWarned atomic.Int64 // see firstInMinute

	mu      sync.Mutex
	target  string                   // host:port; "" while there is no source
	gate    *Gate                    // for target; nil until its first connection
	route   *route                   // as gate
	changed notify.Broadcast         // of target, or at the end of a pause or a suspension
	open    map[*connection]struct{} // to target
	dropped []droppedSession         // the newest of drops sessions
	drops   int
}

// route has what the connections to one target share, besides their Gate.
type route struct {
	ctx     context.Context // ends when the target is replaced
	end     context.CancelFunc
	dialer  dialer
	logins  *logins
	opening openingCheck
}

// New returns a Forwarder without a target.
func New(cfg Config) *Forwarder {
	draining, drain := context.WithCancel(context.Background())
	return &Forwarder{
		draining: draining,
		drain:    drain,
		cfg:      cfg,
		log:      cfg.Log,
		spares:   newSpares(),
		delays:   delays{log: cfg.Log, began: time.Now()},
		open:     map[*connection]struct{}{},
	}
}

// Target sets the server that gets the connections, and ends a suspension. It closes the connections to another one.
func (f *Forwarder) Target(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.retarget(address)
}

// retarget is Target for a caller that holds mu.
func (f *Forwarder) retarget(address string) {
	s := f.suspended.Load()
	switch {
	case address != f.target:
		f.log.Info("connections of applications go to another server",
			"from", f.target, "to", address, "closed", len(f.open))
		f.closeAll()
	case s != nil:
		f.log.Info("the held connections of applications go on", "connections", len(f.open))
	default:
		return
	}
	if s != nil { // after closeAll, so that nothing passes to a former target
		s.expiry.Stop()
		f.suspended.Store(nil)
		close(s.ended)
	}
	f.target = address
	f.address.Store(address)
	f.changed.Notify()
}

// closeAll ends the connections to the target, and what they share. The caller holds mu.
func (f *Forwarder) closeAll() {
	f.noteCuts("")
	for c := range f.open {
		f.drop(c)
	}
	if f.gate != nil { // first, because closing a connection waits for its held response
		f.gate.Close()
		f.gate = nil
		f.route.end()
		f.route = nil
	}
	for c := range f.open { // closing one end also waits for a write to the other end, which may not read
		_ = c.client.SetDeadline(time.Now())
		_ = c.server.SetDeadline(time.Now())
		c.resetIfStale()
	}
	for c := range f.open {
		_ = c.client.Close() // this also ends the goroutine that copies
		_ = c.server.Close()
	}
	clear(f.open)
}

// Suspect notes that the target may have restarted. The next connection then waits for Config.Opening.
func (f *Forwarder) Suspect() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.route != nil {
		f.route.opening.suspect()
	}
}

// Starting reports whether new connections wait for a source that kingbus has yet to make writable.
func (f *Forwarder) Starting() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.route != nil && f.route.opening.closed.Load()
}

// Serve accepts connections until ctx ends or Drain begins, and then closes l. It returns when ctx and all
// connections have ended.
func (f *Forwarder) Serve(ctx context.Context, l *net.TCPListener) error {
	stop := context.AfterFunc(ctx, func() {
		f.drain()
		f.Target("")
	})
	defer stop()
	// A load balancer tries another node after a refused connection, but not after an error from MySQL.
	context.AfterFunc(f.draining, func() { _ = l.Close() })
	defer func() { _ = l.Close() }()
	defer f.reportCuts()
	defer f.gates.Wait()
	defer f.Target("")
	defer f.spares.close()
	var all sync.WaitGroup
	defer all.Wait()
	pulsing, stopPulse := context.WithCancel(ctx)
	defer stopPulse()
	all.Go(func() { f.delays.run(pulsing) })
	places := make(chan struct{}, maxConnections)
	var warned atomic.Int64
	for {
		c, err := l.AcceptTCP()
		switch {
		case err != nil && f.draining.Err() != nil:
			<-ctx.Done()
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // for example, too many open files
			f.log.Error("cannot accept a connection to the source", "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		if !f.admits(c) {
			f.refuse(c, NetworkNotAllowed)
			continue
		}
		select {
		case places <- struct{}{}:
			f.arriving.Add(1)
			all.Go(func() {
				defer func() { <-places }()
				defer func() { _ = c.Close() }()
				f.pass(ctx, c)
			})
		default:
			f.refuse(c, TooManyConnections)
			if firstInMinute(&warned) {
				f.log.Warn("too many connections of applications; closing new ones", "limit", maxConnections,
					"next_step", "spread the connections over the nodes, or make the pools smaller")
			}
		}
	}
}

// await waits for a target until late. Otherwise, it returns why there is none.
func (f *Forwarder) await(ctx context.Context, late time.Time, client bool) (*route, *Lane, Reason) {
	for ctx.Err() == nil {
		r, lane, changed := f.enter(client)
		if r != nil {
			return r, lane, ""
		}
		select {
		case <-changed:
		case <-f.draining.Done():
			return nil, nil, Draining
		case <-time.After(time.Until(late)):
			if f.cfg.NoTarget == nil {
				return nil, nil, NoSource
			}
			return nil, nil, f.cfg.NoTarget()
		}
	}
	return nil, nil, Draining
}

// enter returns the route and a Lane to the target. Without a usable target, it returns a channel that is closed at
// the next change. Unlike a probe, a client also waits during a pause, and then counts in dialing.
func (f *Forwarder) enter(client bool) (*route, *Lane, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Address() == "" || client && f.paused.Load() != nil {
		return nil, nil, f.changed.Wait()
	}
	if client {
		f.dialing.Add(1)
	}
	if f.gate == nil {
		var run func()
		f.gate, run = NewGate(f.log, f.cfg.Prover(f.target))
		f.route = f.newRoute(f.target)
		f.gate.counts, f.gate.loggedIn = &f.counts, f.route.opening.suspect
		f.gates.Go(run)
	}
	return f.route, f.gate.Lane(), nil
}

func (f *Forwarder) newRoute(target string) *route {
	ctx, end := context.WithCancel(context.Background())
	r := &route{ctx: ctx, end: end, dialer: dialer{address: target, route: f.cfg.Route}}
	r.logins = newLogins(ctx, f.log, func(ctx context.Context) error { return f.cfg.Login(ctx, target) })
	r.opening = openingCheck{log: f.log, wake: notify.NewSignal(), doubt: true}
	r.opening.check = func(ctx context.Context) (bool, error) {
		if f.cfg.Opening == nil {
			return false, nil
		}
		return f.cfg.Opening(ctx, target)
	}
	f.gates.Go(r.logins.run)
	f.gates.Go(func() { r.logins.runResets(ctx) })
	f.gates.Go(func() { r.opening.run(ctx) })
	return r
}

// pass connects a client with the source until one of them closes the connection, or refuses the client.
func (f *Forwarder) pass(ctx context.Context, client *net.TCPConn) {
	c := &connection{
		client: client, greeted: &f.sessions, drains: &f.drains, suspended: &f.suspended, delays: &f.delays,
	}
	r, why := f.connect(ctx, c)
	f.arriving.Add(-1)
	if why != "" {
		f.refuse(client, why)
		return
	}
	defer c.lane.Close()
	defer f.forget(c)
	first, err := c.relay(f.spares, func(err error) {
		f.noteLoss(c, err)
		if !c.endedBySource(err) { // it may keep the session
			f.mu.Lock()
			defer f.mu.Unlock()
			f.drop(c)
		}
	})
	_ = c.server.Close()
	if first && !c.wasReset.Load() {
		r.dialer.closedFirst(c.server)
	}
	f.log.Debug("a connection to the source has ended", "target", r.dialer.address, "error", err)
}

// connect completes and registers c. If the target changes meanwhile, it goes on with the next one.
func (f *Forwarder) connect(ctx context.Context, c *connection) (r *route, why Reason) {
	for late := time.Now().Add(patience); ; {
		if r, c.lane, why = f.await(ctx, late, true); why != "" {
			return nil, why
		}
		why = f.dial(r, c)
		f.dialing.Add(-1)
		if why == "" {
			return r, ""
		}
		c.lane.Close()
		if why != NoSource && r.ctx.Err() == nil {
			return nil, why
		}
	}
}

// dial is one attempt of connect. It returns NoSource only if the target has changed.
func (f *Forwarder) dial(r *route, c *connection) Reason {
	if !f.admits(c.client) { // a node that was down has its settings only now
		return NetworkNotAllowed
	}
	if err := r.opening.await(r.ctx); err != nil {
		return f.unreachable(r, err)
	}
	if c.lane.Response() != nil { // a held greeting would end as an interrupted login: see logins
		return ResponsesHeld
	}
	if err := r.opening.await(r.ctx); err != nil { // that check can be the first sign of a restart
		return f.unreachable(r, err)
	}
	var why Reason
	if c.login, why = r.logins.begin(loginlimit.AddressOf(c.client.RemoteAddr()), c.hangUp); why != "" {
		return why
	}
	c.lane.Request()
	var err error
	if c.server, err = r.dialer.dial(r.ctx); err != nil {
		c.login.end(false)
		r.opening.suspect()
		return f.unreachable(r, err)
	}
	c.since = time.Now()
	c.dialogue.request(ordinary) // the greeting is the first response
	if !f.keep(c) {
		_ = c.server.Close()
		c.login.end(true)
		return NoSource
	}
	return ""
}

// unreachable returns the reason for an error of a connection to the target. It warns once a minute.
func (f *Forwarder) unreachable(r *route, err error) Reason {
	why, next := SourceUnreachable, "`kingbus status` says whether the source is down"
	switch {
	case lacksPort(err):
		why, next = NoLocalPort, "widen net.ipv4.ip_local_port_range, or spread the connections over the nodes"
	case errors.Is(err, errStarting):
		why, next = SourceStarting, "`kingbus status` says what kingbus waits for"
	}
	if r.ctx.Err() == nil && firstInMinute(&f.dialWarned) {
		f.log.Warn("cannot connect an application to the source", "target", r.dialer.address, "reason", why,
			"error", err, "next_step", next)
	}
	return why
}

// firstInMinute reports whether a warning is due. warned is when it was last logged, in seconds since 1970.
func firstInMinute(warned *atomic.Int64) bool {
	now, last := time.Now().Unix(), warned.Load()
	return now-last >= 60 && warned.CompareAndSwap(last, now)
}

// keep registers a connection. It returns false if the target has changed since its Lane was made.
func (f *Forwarder) keep(c *connection) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.lane.gate != f.gate {
		return false
	}
	f.open[c] = struct{}{}
	f.counts.forwarded.Add(1)
	return true
}

func (f *Forwarder) forget(c *connection) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.open, c)
}
