package primaryproxy

import (
	"context"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/test/kit/bubble"
)

// TestOpening runs in virtual time.
func TestOpening(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var closed, down atomic.Bool
		o := &openingCheck{log: slog.New(slog.DiscardHandler), wake: notify.NewSignal()}
		o.check = func(context.Context) (bool, error) {
			if down.Load() {
				return false, syscall.ECONNREFUSED
			}
			return closed.Load(), nil
		}
		go o.run(t.Context())
		expect := func(what string, want time.Duration) {
			t.Helper()
			began := time.Now()
			err := o.await(t.Context())
			if took := time.Since(began); (err != nil) != down.Load() || took < want || took > want+openingEvery {
				t.Errorf("%s: %v after %s, want %s", what, err, took, want)
			}
		}
		closed.Store(true)
		expect("no sign of a restart", 0)
		down.Store(true)
		o.suspect()
		expect("the source is down", 0)
		down.Store(false)
		time.AfterFunc(3*time.Second, func() { closed.Store(false) })
		expect("it has started", 3*time.Second)

		closed.Store(true)
		go func() {
			for range 15 {
				o.suspect()
				time.Sleep(time.Second)
			}
		}()
		time.Sleep(time.Millisecond)
		expect("it never becomes writable", patience)
		time.Sleep(3 * time.Second)
		expect("a later reader", 0)
		time.Sleep(time.Minute)
		o.suspect()
		expect("the next restart", patience)
	})
}
