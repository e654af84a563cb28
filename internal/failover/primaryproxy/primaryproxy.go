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
	"time"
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
	// Login logs in to the source from this machine, and ends the connection: see logins.
	Login func(ctx context.Context) error
	// Prover returns the Prover for a target.
	Prover func(target string) Prover
	// Allowed reports whether a client may connect. It must not wait. nil allows all clients.
	Allowed func(netip.Addr) bool
}

// Forwarder passes connections on to the source. When the source changes, it closes the connections
// to the old one, so that no application reads old data or writes to the wrong server. It is safe
// for concurrent use.
type Forwarder struct {
	cfg    Config
	log    *slog.Logger
	spares spares
	logins logins
	gates  sync.WaitGroup
	counts counts

	mu      sync.Mutex
	target  string // host:port; "" while there is no source
	gate    *Gate  // for target; nil until its first connection
	changed chan struct{}
	open    map[*connection]struct{} // to target
}

// connection is one forwarded connection.
type connection struct {
	client, server *net.TCPConn
	lane           *Lane
	since          time.Time
}

// New returns a Forwarder without a target.
func New(cfg Config) *Forwarder {
	return &Forwarder{
		cfg:     cfg,
		log:     cfg.Log,
		spares:  newSpares(),
		logins:  logins{log: cfg.Log, reset: cfg.Login, clients: map[netip.Prefix]*client{}},
		changed: make(chan struct{}),
		open:    map[*connection]struct{}{},
	}
}

// Target sets the server that gets the connections. It closes the connections to the previous one.
func (f *Forwarder) Target(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if address == f.target {
		return
	}
	f.log.Info("connections of applications go to another server",
		"from", f.target, "to", address, "closed", len(f.open))
	f.target = address
	close(f.changed)
	f.changed = make(chan struct{})
	if f.gate != nil { // first, because closing a connection waits for its held response
		f.gate.Close()
		f.gate = nil
	}
	for c := range f.open { // closing one end also waits for a write to the other end, which may not read
		_ = c.client.SetDeadline(time.Now())
		_ = c.server.SetDeadline(time.Now())
	}
	for c := range f.open {
		_ = c.client.Close() // this also ends the goroutine that copies
		_ = c.server.Close()
	}
	clear(f.open)
}

// Serve accepts connections until ctx ends, and then closes l. It returns when all connections have
// ended.
func (f *Forwarder) Serve(ctx context.Context, l *net.TCPListener) error {
	stop := context.AfterFunc(ctx, func() {
		_ = l.Close()
		f.Target("")
	})
	defer stop()
	defer f.gates.Wait()
	defer f.Target("")
	defer f.spares.close()
	defer f.logins.resets.Wait()
	var all sync.WaitGroup
	defer all.Wait()
	places := make(chan struct{}, maxConnections)
	var warned time.Time
	for {
		c, err := l.AcceptTCP()
		switch {
		case ctx.Err() != nil:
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
			all.Go(func() {
				defer func() { <-places }()
				defer func() { _ = c.Close() }()
				if why := f.pass(ctx, c); why != "" {
					f.refuse(c, why)
				}
			})
		default:
			f.refuse(c, TooManyConnections)
			if time.Since(warned) >= time.Minute {
				warned = time.Now()
				f.log.Warn("too many connections of applications; closing new ones", "limit", maxConnections,
					"next_step", "spread the connections over the nodes, or make the pools smaller")
			}
		}
	}
}

// await waits for a target. It returns "" if there is none within patience.
func (f *Forwarder) await(ctx context.Context) string {
	late := time.After(patience)
	for {
		f.mu.Lock()
		target, changed := f.target, f.changed
		f.mu.Unlock()
		if target != "" {
			return target
		}
		select {
		case <-changed:
		case <-late:
			return ""
		case <-ctx.Done():
			return ""
		}
	}
}

// pass connects a client with the source until one of them closes the connection. It returns a
// reason if it has not connected them.
func (f *Forwarder) pass(ctx context.Context, client *net.TCPConn) Reason {
	target := f.await(ctx)
	if target == "" {
		return NoSource
	}
	if !f.admits(client) { // a node that was down has its settings only now
		return NetworkNotAllowed
	}
	lane := f.lane(target)
	if lane == nil {
		return NoSource
	}
	defer lane.Close()
	if lane.Response() != nil { // a held greeting would end as an interrupted login: see logins
		return ResponsesHeld
	}
	login := f.logins.begin(ctx, client.RemoteAddr())
	if login == nil {
		return TooManyLogins
	}
	defer login.end(ctx, true) // if there was no connection
	lane.Request()
	server, err := dial(ctx, target)
	if err != nil {
		f.log.Debug("cannot connect to the source", "target", target, "error", err)
		return SourceUnreachable
	}
	defer func() { _ = server.Close() }()
	tcp := server.(*net.TCPConn) // as the name of the network says
	c := &connection{client: client, server: tcp, lane: lane, since: time.Now()}
	if !f.keep(c) {
		return NoSource
	}
	defer f.forget(c)
	done := make(chan error)
	go func() {
		err := copyLogin(tcp, client)
		login.end(ctx, err == nil)
		if err == nil {
			err = f.spares.transfer(tcp, client, func() error {
				lane.Request()
				return nil
			})
		} else {
			_ = tcp.CloseWrite()
		}
		done <- err
	}()
	err = f.spares.transfer(client, tcp, lane.Response)
	if errors.Is(err, errUnproven) { // the session must not keep its locks until the client notices
		_ = tcp.Close()
		_ = client.Close()
	}
	login.end(ctx, false) // for example, the source waits only 10 s for a login
	err = errors.Join(err, <-done)
	f.log.Debug("a connection to the source has ended", "target", target, "error", err)
	return ""
}

// dial connects to the source. It uses another goroutine, because dialing needs a large stack, which the caller
// would keep as long as the connection.
func dial(ctx context.Context, target string) (server net.Conn, err error) {
	var dialing sync.WaitGroup
	dialing.Go(func() {
		d := net.Dialer{Timeout: dialTime}
		server, err = d.DialContext(ctx, "tcp", target)
	})
	dialing.Wait()
	return server, err
}

// lane returns a Lane to a target, or nil if the target has changed.
func (f *Forwarder) lane(target string) *Lane {
	f.mu.Lock()
	defer f.mu.Unlock()
	if target != f.target {
		return nil
	}
	if f.gate == nil {
		var run func()
		f.gate, run = NewGate(f.log, f.cfg.Prover(target))
		f.gate.counts = &f.counts
		f.gates.Go(run)
	}
	return f.gate.Lane()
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
