package primaryproxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

func noLogin(context.Context, string) error { return nil }

// hostCache counts errors as MySQL does.
type hostCache struct {
	mu           sync.Mutex
	errors, most int
	resets       int
}

func (h *hostCache) fail() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.errors++
	h.most = max(h.most, h.errors)
}

func (h *hostCache) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.errors
}

// login takes some time. It resets the count only if there was one at its start.
func (h *hostCache) login(context.Context) error {
	before := h.count()
	time.Sleep(20 * time.Millisecond)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.resets++
	if before > 0 {
		h.errors = 0
	}
	return nil
}

// runLogins returns logins that work until stop is called.
func runLogins(login func(context.Context) error) (l *logins, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	l = newLogins(ctx, slog.New(slog.DiscardHandler), login)
	var group sync.WaitGroup
	group.Go(l.run)
	group.Go(func() { l.runResets(ctx) })
	return l, func() {
		cancel()
		group.Wait()
	}
}

// play runs a connection with some turns, of which the source has the first. Then the client waits for stall, and
// leaves. The source counts an error if bad is set.
func play(l *logins, h *hostCache, from byte, turns [][]byte, stall time.Duration, bad bool) error {
	evicted := make(chan struct{})
	a, why := l.begin(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, from}), 32), func() { close(evicted) })
	if why != "" {
		return why.asError()
	}
	defer a.end(true)
	if h.count() >= 100 {
		return errors.New("the node is blocked")
	}
	for i, turn := range turns {
		time.Sleep(time.Millisecond)
		a.observe(turn, i%2 == 1)
	}
	var err error
	select {
	case <-evicted:
		err = errors.New("evicted")
	case <-l.ended:
	case <-time.After(stall):
	}
	a.leave(nil)
	if bad {
		h.fail()
	}
	return err
}

func tlsLogin(reply int) [][]byte {
	return [][]byte{
		packet(10, 74), sslRequest(), record(handshakeRecord, 90), record(dataRecord, 200),
		record(dataRecord, reply+overhead13),
	}
}

// TestBadClients: 600 clients retry a failing login. Good ones with TLS connect from the same address and from
// another one. The source begins with the errors of an earlier process, and ends with those of a crash.
func TestBadClients(t *testing.T) {
	greeting := packet(10, 74)
	for name, c := range map[string]struct {
		turns [][]byte
		stall time.Duration
	}{
		"health checks":      {[][]byte{greeting}, 0},
		"silent":             {[][]byte{greeting}, 10 * time.Second},
		"no public key":      {[][]byte{greeting, packet(1, 100), packet(1, 2)}, 0},
		"stalled with TLS":   {tlsLogin(authSwitch), 10 * time.Second},
		"looks like a login": {tlsLogin(plainOK), time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := &hostCache{errors: budget}
				l, stop := runLogins(h.login)
				var bad sync.WaitGroup
				var done atomic.Bool
				for i := range 600 {
					bad.Go(func() {
						for !done.Load() {
							_ = play(l, h, byte(i%2), c.turns, c.stall, true)
						}
					})
				}
				for i := range 10 {
					if err := play(l, h, byte(i%2*2), tlsLogin(plainOK), 0, false); err != nil {
						t.Errorf("a good client: %v", err)
					}
				}
				done.Store(true)
				if c.stall == time.Second { // nothing shows such logins, so only their orderly end is safe
					bad.Wait()
				}
				stop()
				bad.Wait()
				if h.most > budget {
					t.Errorf("the source has counted %d errors", h.most)
				}
			})
		})
	}
}

// TestPool: many connections log in at once, and stay silent. None is ended. Those without TLS need only the first
// login of the node.
func TestPool(t *testing.T) {
	for name, turns := range map[string][][]byte{
		"plain": {packet(10, 74), packet(1, 100), packet(okPacket, 7)}, "TLS": tlsLogin(30),
	} {
		bubble.Test(t, func(t *testing.T) {
			h := &hostCache{}
			l, stop := runLogins(h.login)
			defer stop()
			var pool sync.WaitGroup
			for range 2000 {
				pool.Go(func() {
					if err := play(l, h, 1, turns, time.Minute, false); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			time.Sleep(time.Minute / 2)
			h.mu.Lock()
			if h.resets != 1 {
				t.Errorf("%s: %d logins of the node", name, h.resets)
			}
			h.mu.Unlock()
			pool.Wait()
		})
	}
}

// TestAbandonedStatements: clients with TLS give up on their first statement, and the source goes on with it.
func TestAbandonedStatements(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, stop := runLogins((&hostCache{}).login)
		defer stop()
		for i := range 3 * budget {
			a, why := l.begin(netip.Prefix{}, nil)
			if why != "" {
				t.Fatalf("client %d: %s", i, why)
			}
			for i, turn := range append(tlsLogin(plainOK), record(dataRecord, 100)) {
				a.observe(turn, i%2 == 1)
			}
			a.leave(nil)
		}
	})
}

// TestFailedReset: clients wait for the login of the node only if its error would be theirs, too.
func TestFailedReset(t *testing.T) {
	for err, want := range map[error]Reason{
		wire.Errorf(wire.ErAccessDenied, "denied"):           "",
		wire.Errorf(wire.ErUserLimitReached, "quota"):        "",
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}:  "",
		wire.Errorf(wire.ErConCount, "too many connections"): SourceFull,
		context.DeadlineExceeded:                             SourceUnreachable,
	} {
		bubble.Test(t, func(t *testing.T) {
			l, stop := runLogins(func(context.Context) error { return err })
			defer stop()
			for range 2 * budget {
				a, why := l.begin(netip.Prefix{}, nil)
				if why != want {
					t.Fatalf("%v: the reason is %q, want %q", err, why, want)
				}
				if a == nil {
					break
				}
				a.end(true)
			}
		})
	}
}

// TestBlockedAlready: the warning has the remedy for a block, which no further connection of the account ends.
func TestBlockedAlready(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, stop := runLogins(func(context.Context) error { return wire.Errorf(wire.ErHostIsBlocked, "blocked") })
		l.log = slog.New(slog.NewTextHandler(&log, nil))
		l.begin(netip.Prefix{}, nil)
		stop()
		if !strings.Contains(log.String(), "the source blocks this node") {
			t.Errorf("the log has %s", &log)
		}
	})
}
