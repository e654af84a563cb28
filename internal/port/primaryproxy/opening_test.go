package primaryproxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/test/kit/bubble"
)

// TestOpening: after a sign of a restart, only a reply of the source opens the port.
func TestOpening(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const writable, readOnly, down, slow = 0, 1, 2, 3
		var source atomic.Int32
		o := &openingCheck{log: slog.New(slog.DiscardHandler), wake: notify.NewSignal()}
		o.check = func(ctx context.Context) (bool, error) {
			switch source.Load() {
			case down:
				return false, syscall.ECONNREFUSED
			case slow:
				<-ctx.Done()
				return true, ctx.Err()
			}
			return source.Load() == readOnly, nil
		}
		go o.run(t.Context())
		expect := func(what string, want error, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			err := o.await(t.Context())
			if took := time.Since(began); !errors.Is(err, want) || took < least || took > most {
				t.Errorf("%s: %v after %s, want %v after %s", what, err, took, want, least)
			}
			if got := o.closed.Load(); got != errors.Is(want, errStarting) {
				t.Errorf("%s: the status says that the source is starting: %t", what, got)
			}
		}
		source.Store(readOnly)
		expect("no sign of a restart", nil, 0, 0)
		source.Store(down)
		o.suspect()
		expect("the source is down", syscall.ECONNREFUSED, 0, 0)
		source.Store(readOnly)
		time.AfterFunc(3*time.Second, func() { source.Store(writable) })
		expect("it has started", nil, 3*time.Second, 3*time.Second+openingEvery)

		source.Store(slow)
		o.suspect()
		expect("it does not reply", context.DeadlineExceeded, patience, patience)
		source.Store(readOnly)
		expect("it stays read-only", errStarting, patience, patience)
		time.Sleep(time.Minute)
		expect("a later client", errStarting, patience, patience)
		source.Store(writable)
		expect("it is writable at last", nil, 0, openingRarely)
	})
}

// TestNewSessionOfProver: a quick restart, which the leader has not noticed yet, ends the session of the proofs.
func TestNewSessionOfProver(t *testing.T) {
	var restarted atomic.Bool
	f := forwarder(noLogin, func(string) Prover {
		return proofs(func(held bool) Proof {
			if !held {
				return Proof{}
			}
			return Proof{Safe: time.Now().Add(time.Nanosecond), LoggedIn: restarted.Load()}
		})
	})
	f.cfg.Opening = func(context.Context, string) (bool, error) {
		if restarted.Load() {
			return false, syscall.ECONNREFUSED
		}
		return false, nil
	}
	source := listen(t)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	opened(t)(net.Dial("tcp", address))
	opened(t)(source.Accept())
	restarted.Store(true)
	expectRefusal(t, address, SourceUnreachable)
}
