package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/replication/server"
)

// tasks has the goroutines of a node, and all else that its stop must end.
type tasks struct {
	broken chan error // receives the error of a part that ended unexpectedly
	stops  []stage    // in the order of their start
}

// stage stops one part.
type stage struct {
	name string
	stop func(ctx context.Context) error
}

// atStop adds a stage that cannot fail.
func (t *tasks) atStop(name string, stop func()) {
	t.stops = append(t.stops, stage{name, func(context.Context) error {
		stop()
		return nil
	}})
}

// run runs a part in a goroutine, and closes the channel when the part has ended. If the part
// returns an error, the node stops.
func (t *tasks) run(name string, f func() error) <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := f(); err != nil && !errors.Is(err, server.ErrClosed) {
			t.broken <- fmt.Errorf("%s: %w", name, err)
		}
	}()
	return ended
}

// background runs f until the node stops.
func (t *tasks) background(name string, f func(ctx context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := t.run(name, func() error { return f(ctx) })
	t.atStop(name, func() {
		cancel()
		<-ended
	})
}

// repeat calls f at once, and then at an interval, until the node stops.
func (t *tasks) repeat(name string, every time.Duration, f func(ctx context.Context)) {
	t.background(name, func(ctx context.Context) error {
		for {
			f(ctx)
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(notify.Next(every)):
			}
		}
	})
}

// stop stops the parts in reverse order, within a timeout.
func (t *tasks) stop(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var errs []error
	for i := len(t.stops) - 1; i >= 0; i-- {
		done := make(chan error, 1)
		go func() { done <- t.stops[i].stop(ctx) }()
		select {
		case err := <-done:
			if err != nil {
				errs = append(errs, fmt.Errorf("stop %s: %w", t.stops[i].name, err))
			}
		case <-ctx.Done():
			late := fmt.Errorf("stopping the %s took longer than %s, so the process exits anyway; "+
				"nothing that was acknowledged is lost", t.stops[i].name, timeout)
			return errors.Join(append(errs, &kindError{ErrStopTimeout, late})...)
		}
	}
	return errors.Join(errs...)
}
