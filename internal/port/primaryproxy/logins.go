package primaryproxy

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
)

// MySQL and MariaDB count failed handshakes for each host. At max_connect_errors (100 by default), they refuse all
// connections of that host with error 1129, until an operator helps. To them, this node and all clients of its
// port are one host. A successful login resets the count, but only for errors before it began.
//
// The node cannot see which connections count. So it assumes that each one counts when it ends, and that all
// logins in progress fail at once. A new login waits while the sum of both is at the budget. Successful logins
// lower the sum: the node's own, and those of clients without TLS.
const (
	// budget leaves room for the other logins of the node.
	budget = 80
	// maxLogins limits the logins in progress, and maxLoginsOfOne those of one client address.
	maxLogins, maxLoginsOfOne = 64, 48
	// The node logs in after resetAfter connections have ended, or resetAfterInterrupted interrupted logins.
	resetAfter, resetAfterInterrupted = 32, 5
	// stallTime is how long a client may keep its login waiting while others wait for its place. Once a client
	// has done so, a long queue lowers the time to as little as minStallTime.
	stallTime, minStallTime = 2 * time.Second, 300 * time.Millisecond
	// sweepEvery is how often the logins in progress are examined while others wait.
	sweepEvery = 20 * time.Millisecond
	// warnEvery is the minimum time between two warnings about the same client address.
	warnEvery = time.Hour
	// maxClients limits how many client addresses without a login are remembered.
	maxClients = 1000
)

// logins decides when a client may log in to one source. It is safe for concurrent use.
type logins struct {
	log   *slog.Logger
	login func(ctx context.Context) error // the node's own
	ended <-chan struct{}                 // closed when the source is replaced
	wake  notify.Signal
	reset notify.Signal

	mu      sync.Mutex
	active  map[*attempt]struct{} // those with a place
	clients map[netip.Prefix]*client
	waiting []*client  // those with a queue
	leaving []*attempt // they wait for a place, to be closed
	evicted time.Time  // when a stalled login was last ended
	errors  errorCount
}

// client has the logins of one address.
type client struct {
	at          netip.Prefix
	places      int
	queue       []*attempt
	interrupted int // since the last warning
	warned      time.Time
}

// newLogins returns the logins at a source. Its methods run and runResets must run until ctx ends.
func newLogins(ctx context.Context, log *slog.Logger, login func(context.Context) error) *logins {
	return &logins{
		log: log, login: login, ended: ctx.Done(), wake: notify.NewSignal(), reset: notify.NewSignal(),
		active: map[*attempt]struct{}{}, clients: map[netip.Prefix]*client{},
		errors: errorCount{ended: budget}, // an earlier process of this node may have used all of it
	}
}

// run does the work that depends on time.
func (l *logins) run() {
	var next <-chan time.Time
	for {
		select {
		case <-l.ended:
			return
		case <-l.wake:
			if next == nil {
				next = time.After(sweepEvery)
			}
		case <-next:
			next = nil
			l.mu.Lock()
			l.sweep(time.Now())
			l.admit()
			l.mu.Unlock()
		}
	}
}

// begin waits until a client may connect to the source, or returns why it may not. evict ends the connection
// without waiting.
func (l *logins) begin(from netip.Prefix, evict func()) (*attempt, Reason) {
	a := &attempt{of: l, evict: evict, placed: notify.NewSignal()}
	a.watched.Store(true)
	l.mu.Lock()
	c := l.client(from)
	if len(c.queue) == 0 {
		l.waiting = append(l.waiting, c)
	}
	a.from, c.queue = from, append(c.queue, a)
	l.admit()
	l.mu.Unlock()
	select {
	case <-a.placed:
		return a, ""
	case <-l.ended:
		return nil, NoSource
	case <-time.After(patience):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(c.queue, a)
	if i < 0 {
		<-a.placed
		return a, ""
	}
	l.dequeue(c, i)
	if why := l.obstacle(); why != "" {
		return nil, why
	}
	return nil, TooManyLogins
}

// obstacle returns the reason for a refusal if the source is at fault, and not the clients.
func (l *logins) obstacle() Reason {
	if l.errors.failure != "" {
		return l.errors.failure
	}
	for a := range l.active {
		if a.seen.greeted {
			return ""
		}
	}
	return SourceUnreachable
}

// client returns the entry of an address. It removes idle ones if there are too many.
func (l *logins) client(at netip.Prefix) *client {
	if c := l.clients[at]; c != nil {
		return c
	}
	if len(l.clients) >= maxClients {
		for at, c := range l.clients {
			if c.places == 0 && len(c.queue) == 0 {
				delete(l.clients, at)
			}
		}
	}
	l.clients[at] = &client{at: at}
	return l.clients[at]
}

func (l *logins) dequeue(c *client, i int) {
	c.queue = slices.Delete(c.queue, i, i+1)
	if len(c.queue) == 0 {
		l.waiting = slices.DeleteFunc(l.waiting, func(other *client) bool { return other == c })
	}
}

// admit gives out the free places: first to connections that end, then to the address that has the fewest.
func (l *logins) admit() {
	now := time.Now()
	for len(l.active)+l.errors.possible(now) < budget {
		var a *attempt
		if len(l.leaving) > 0 {
			a, l.leaving = l.leaving[0], l.leaving[1:]
		} else if a = l.nextLogin(); a == nil {
			break
		}
		l.hold(a)
		a.placed.Set()
	}
	waits := len(l.waiting)+len(l.leaving) > 0
	if waits {
		l.wake.Set()
	}
	if l.errors.due(now, waits && len(l.active)+l.errors.possible(now) >= budget) {
		l.errors.resetting = true
		l.reset.Set()
	}
}

// nextLogin takes the next login from the queues, or returns nil.
func (l *logins) nextLogin() *attempt {
	if len(l.waiting) == 0 || len(l.active) >= maxLogins {
		return nil
	}
	c := slices.MinFunc(l.waiting, func(a, b *client) int { return a.places - b.places })
	if c.places >= maxLoginsOfOne {
		return nil
	}
	a := c.queue[0]
	l.dequeue(c, 0)
	a.before = l.errors.ended
	return a
}

func (l *logins) hold(a *attempt) {
	if a.holder == nil {
		a.holder, a.placedAt = l.client(a.from), time.Now()
		a.holder.places++
		l.active[a] = struct{}{}
	}
}

func (l *logins) release(a *attempt) {
	if a.holder != nil {
		a.holder.places--
		a.holder = nil
		delete(l.active, a)
	}
}

// sweep makes room for those that wait. It ends stalled logins only at addresses that are in the way.
func (l *logins) sweep(now time.Time) {
	holders := map[*client]bool{}
	for a := range l.active {
		if a.settled(now) {
			l.release(a)
			continue
		}
		holders[a.holder] = true
	}
	queued := 0
	for _, c := range l.waiting {
		queued += len(c.queue)
	}
	limit := stallTime
	if now.Sub(l.evicted) < patience {
		limit = max(minStallTime, stallTime*maxLoginsOfOne/time.Duration(max(queued, maxLoginsOfOne)))
	}
	full := len(l.active) >= maxLogins && queued+len(l.leaving) > 0
	for a := range l.active {
		c := a.holder
		inTheWay := c.places >= maxLoginsOfOne && len(c.queue) > 0 || full && c.places*len(holders) >= len(l.active)
		if inTheWay && !a.closing && a.seen.stalled(now, limit) {
			a.closing, l.evicted = true, now
			a.evict()
		}
	}
}

// interrupted notes a connection that has ended while the source waited for its client.
func (l *logins) interrupted(c *client) {
	l.errors.interrupted++
	c.interrupted++
	if c.interrupted < resetAfterInterrupted || time.Since(c.warned) < warnEvery {
		return
	}
	l.log.Warn("a client does not complete its logins to the source",
		"client", c.at.Addr().String(), "connections", c.interrupted,
		"next_step", "look at the errors of the client. If it is a health check, let it log in, or ask for /readyz")
	c.warned, c.interrupted = time.Now(), 0
}
