package primaryproxy

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
)

// A source can confirm a commit that nobody has acknowledged: at a normal stop, and MariaDB also at KILL
// QUERY. The traffic may be encrypted, so any response may be such a confirmation. A Gate holds a response
// until kingbus has all that the source had committed when the response arrived.
//
// That costs a round trip to the source, which all waiting responses share: see Prover.Vouch. If that question does not
// settle it, the response waits for a Proof. A site can save the round trip, and accept a window instead. A response
// then passes if nothing suggests a waiting commit: it has come quickly, and acknowledgements flowed a moment ago.
const (
	// quick is the longest silence of a connection after which a response may pass unchecked.
	quick = 50 * time.Millisecond
	// flowTime is how long after Proof.Flow a response may pass unchecked.
	flowTime = 500 * time.Millisecond
	// holdTime is how long a response is held. Then its connection is closed.
	holdTime = 10 * time.Second
	// The Gate asks for a proof every idleEvery. It renews Proof.Flow every busyEvery, until busyTime after a response.
	// After restTime without a connection, it asks for none, unless it waits for the end of a refusal.
	busyEvery, busyTime = 100 * time.Millisecond, 10 * time.Second
	idleEvery, restTime = time.Second, time.Minute
)

// Proof says which responses of the source may pass. The zero value proves nothing.
type Proof struct {
	// Exempt means that the source promises nothing. All responses pass until the next proof, or until Revoked.
	Exempt bool
	// Revoked is closed when an exempt source may have begun to promise something. Optional.
	Revoked <-chan struct{}
	// Safe is a time before which all responses may pass.
	Safe time.Time
	// Flow is a time before which no commit began that still waits for kingbus. It is zero unless quick responses
	// may pass unchecked.
	Flow time.Time
	// Gone means that the held responses will get no proof.
	Gone bool
	// LoggedIn means that the proof has needed a new session, so the source may have restarted.
	LoggedIn bool
	// Refusal is why the source refuses the session for the proofs, or "". Safe and Flow then rest on no evidence.
	Refusal string
}

func (p *Proof) exempts() bool {
	select {
	case <-p.Revoked:
		return false
	default:
		return p.Exempt
	}
}

// Prover compares one source with kingbus. One goroutine calls Prove and Close.
type Prover interface {
	// Vouch reports whether kingbus has all that the source had committed when the call began. It is cheaper than
	// Prove, and false means only that a proof is needed. It returns within seconds, and is safe for concurrent use.
	Vouch(ctx context.Context) bool
	// Prove returns within seconds. held reports whether responses wait for the result.
	Prove(ctx context.Context, held bool) Proof
	// Close ends the session with the source. Prove may open another one.
	Close()
}

var errUnproven = errors.New("the response may confirm a commit that kingbus lacks")

// Gate decides when the responses of one source pass. It is safe for concurrent use.
type Gate struct {
	log    *slog.Logger
	vouch  func() bool
	wake   chan struct{}
	ended  <-chan struct{}
	stop   context.CancelFunc
	began  time.Time
	proof  atomic.Pointer[Proof]
	used   atomic.Bool // a response has arrived since the last proof
	lanes  atomic.Int64
	warned atomic.Int64 // see firstInMinute
	// counts and loggedIn may be replaced before the Gate runs. loggedIn is called for Proof.LoggedIn.
	counts   *counts
	loggedIn func()

	mu   sync.Mutex
	held map[chan error]time.Time // the arrival of each held response
}

// NewGate returns a Gate, and the function that works for it until Close.
func NewGate(log *slog.Logger, p Prover) (g *Gate, run func()) {
	ctx, stop := context.WithCancel(context.Background())
	g = &Gate{
		log: log, wake: make(chan struct{}, 1), ended: ctx.Done(), stop: stop, began: time.Now(),
		held: map[chan error]time.Time{}, counts: &counts{}, loggedIn: func() {},
		vouch: func() bool { return p.Vouch(ctx) },
	}
	g.proof.Store(&Proof{})
	return g, func() { g.run(ctx, p) }
}

// Close refuses all held responses. It does not wait.
func (g *Gate) Close() { g.stop() }

func (g *Gate) run(ctx context.Context, p Prover) {
	defer p.Close()
	var next <-chan time.Time
	var used time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		case <-next:
		case <-g.proof.Load().Revoked:
		}
		held := g.holds()
		if g.used.Swap(false) || held {
			used = time.Now()
		}
		if g.lanes.Load() == 0 && time.Since(used) > restTime && g.proof.Load().Refusal == "" {
			g.settle(Proof{})
			p.Close()
			continue
		}
		g.settle(p.Prove(ctx, held))
		every := busyEvery
		if time.Since(used) > busyTime || g.proof.Load().Flow.IsZero() {
			every = idleEvery
		}
		next = time.After(notify.Next(every))
	}
}

func (g *Gate) holds() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.held) > 0
}

// holding returns the number of held responses, and the longest of their waits.
func (g *Gate) holding() (n int, longest time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, arrived := range g.held {
		longest = max(longest, time.Since(arrived))
	}
	return len(g.held), longest
}

// Checks returns the present state of the checks.
func (g *Gate) Checks() Checks {
	p := g.proof.Load()
	return Checks{Forwards: true, Exempt: p.exempts(), Refusal: p.Refusal}
}

// settle applies a proof to the held responses.
func (g *Gate) settle(p Proof) {
	if p.LoggedIn {
		g.loggedIn()
	}
	g.proof.Store(&p)
	g.mu.Lock()
	defer g.mu.Unlock()
	for result, arrived := range g.held {
		switch {
		case time.Since(arrived) >= holdTime: // this node may have been frozen, and the server rebuilt
			continue
		case p.exempts() || p.Safe.After(arrived):
			result <- nil
		case p.Gone:
			result <- errUnproven
		default:
			continue
		}
		delete(g.held, result)
	}
}

// hold waits for a proof. Only a probe has a shorter limit than holdTime.
func (g *Gate) hold(arrived time.Time, limit time.Duration) error {
	result := make(chan error, 1)
	g.mu.Lock()
	g.held[result] = arrived
	g.mu.Unlock()
	select {
	case g.wake <- struct{}{}:
	default:
	}
	select {
	case err := <-result:
		return err
	case <-g.ended:
		return errUnproven
	case <-time.After(limit - time.Since(arrived)):
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.held, result)
	if limit == holdTime && firstInMinute(&g.warned) {
		g.log.Warn("closing connections of applications: the source may have confirmed commits that kingbus lacks",
			"next_step", "`kingbus status` says why kingbus does not receive the binlog")
	}
	return errUnproven
}

// Lane is the way of one connection through a Gate. It is safe for concurrent use.
type Lane struct {
	gate *Gate
	last atomic.Int64 // when either side last sent data, counted from Gate.began
}

// Lane registers a connection until Lane.Close.
func (g *Gate) Lane() *Lane {
	g.lanes.Add(1)
	l := &Lane{gate: g}
	l.Request()
	return l
}

// Close must be called once, when the connection has ended.
func (l *Lane) Close() { l.gate.lanes.Add(-1) }

// Request notes that the client has sent data.
func (l *Lane) Request() { l.last.Store(int64(time.Since(l.gate.began))) }

// Response waits until the data that has arrived from the source may pass. After an error, the client must
// not get it.
func (l *Lane) Response() error {
	g, now := l.gate, time.Now()
	if !g.used.Load() { // a store for each response would be slow with many CPUs
		g.used.Store(true)
	}
	at := now.Sub(g.began)
	silence := at - time.Duration(l.last.Swap(int64(at)))
	if p := g.proof.Load(); p.exempts() || silence < quick && now.Sub(p.Flow) < flowTime {
		return nil
	}
	if g.vouch() && time.Since(now) < holdTime { // as in settle
		return nil
	}
	err := g.hold(now, holdTime)
	g.counts.hold(time.Since(now), err)
	return err
}

// idle returns the time since either side sent data.
func (l *Lane) idle() time.Duration {
	last := time.Duration(l.last.Load())
	return time.Since(l.gate.began) - last
}
