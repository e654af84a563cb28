package primaryproxy

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kingbus/internal/base/notify"
)

const (
	// openingEvery is the pause between two checks of a source that is still read-only. openingTime limits one.
	openingEvery, openingTime = 50 * time.Millisecond, 3 * time.Second
	// calmTime is the time without a doubt after which the next one concerns another restart.
	calmTime = 2 * time.Second
)

// openingCheck holds new connections back while kingbus is about to make a restarted source writable. It asks the
// source only after a sign of a restart. It is safe for concurrent use.
type openingCheck struct {
	log   *slog.Logger
	check func(ctx context.Context) (bool, error) // see Config.Opening
	wake  notify.Signal

	mu      sync.Mutex
	doubt   bool
	doubted time.Time
	since   time.Time // when the source was first seen read-only; zero if it is not
	round   *round    // nil unless the source is being checked
}

// round is a series of checks for which connections wait.
type round struct {
	done chan struct{}
	err  error
}

// suspect notes that the source may have restarted.
func (o *openingCheck) suspect() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.doubted) > calmTime && o.round == nil {
		o.since = time.Time{}
	}
	o.doubt, o.doubted = true, time.Now()
}

// await returns when a new connection may go on. Its error is that of ctx, or of a source that is down.
func (o *openingCheck) await(ctx context.Context) error {
	o.mu.Lock()
	if o.doubt && o.round == nil {
		o.round = &round{done: make(chan struct{})}
		o.wake.Set()
	}
	r := o.round
	o.mu.Unlock()
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(patience):
		return nil
	}
}

// run does the checks until ctx ends.
func (o *openingCheck) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		}
		for o.ask(ctx) {
			if !notify.Pause(ctx, openingEvery) {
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
	closed, err := o.check(limited)
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !closed:
		o.since = time.Time{}
	case o.since.IsZero():
		o.since = time.Now()
		o.log.Info("new connections of applications wait until the source is writable", "limit", patience)
		return true
	case time.Since(o.since) < patience:
		return true
	}
	o.doubt = o.doubt || err != nil
	o.round.err = err
	close(o.round.done)
	o.round = nil
	return false
}
