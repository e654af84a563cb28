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

const (
	// openingEvery is the pause between two checks of a source that is still read-only. After patience, it is
	// openingRarely. openingTime limits one check.
	openingEvery, openingRarely, openingTime = 50 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second
)

var errStarting = errors.New("kingbus has not made the source writable yet")

// openingCheck holds new connections back while kingbus is about to make a restarted source writable, because some
// applications end for good at error 1290. It asks the source only after a sign of a restart. From then on, only a
// reply opens the port. It is safe for concurrent use.
type openingCheck struct {
	log   *slog.Logger
	check func(ctx context.Context) (bool, error) // see Config.Opening
	wake  notify.Signal
	// closed means that the last reply of the source holds the connections of the present round.
	closed atomic.Bool

	mu    sync.Mutex
	doubt bool
	round *round // nil unless the source is being checked
}

// round is a series of checks for which connections wait.
type round struct {
	done chan struct{}
	err  error // the result; until done, it is why connections still wait
}

// suspect notes that the source may have restarted.
func (o *openingCheck) suspect() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.doubt = true
}

// await returns nil when a new connection may go on. It returns errStarting for a source that stays read-only. Any
// other error is that of ctx, or of a source that is down or does not reply.
func (o *openingCheck) await(ctx context.Context) error {
	o.mu.Lock()
	if o.doubt && o.round == nil {
		o.round = &round{done: make(chan struct{}), err: context.DeadlineExceeded}
		o.wake.Set()
	}
	r := o.round
	o.mu.Unlock()
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
	case <-time.After(patience):
	case <-ctx.Done():
		return ctx.Err()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return r.err
}

// run does the checks until ctx ends.
func (o *openingCheck) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		}
		for began, every := time.Now(), openingEvery; o.ask(ctx); {
			if time.Since(began) > patience {
				every = openingRarely
			}
			if !notify.Pause(ctx, every) {
				return
			}
		}
	}
}

// ask checks the source once. It reports whether the round goes on.
func (o *openingCheck) ask(ctx context.Context) bool {
	o.mu.Lock()
	o.doubt = false
	o.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, openingTime)
	defer cancel()
	wait, err := o.check(limited)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.round.err = err
	switch {
	case !wait:
		o.doubt = o.doubt || err != nil
		o.closed.Store(false)
		close(o.round.done)
		o.round = nil
	case err == nil:
		o.round.err = errStarting
		if !o.closed.Swap(true) {
			o.log.Info("new connections of applications wait until the source is writable", "limit", patience)
		}
	}
	return wait
}
