// Package wait is the one way in which tests, the demo and the benchmark wait for a condition. It
// works in real time, and in the virtual time of testing/synctest.
package wait

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Variable is the environment variable that changes Limit, for example to 10m.
const Variable = "KINGBUS_TEST_TIMEOUT"

// The pause between two checks doubles from the first value to the last.
const (
	firstPause = time.Millisecond
	lastPause  = 20 * time.Millisecond
)

// Limit returns how long a test waits for something that must happen. A test that passes never
// waits that long.
func Limit() time.Duration {
	text := os.Getenv(Variable)
	if text == "" {
		return 2 * time.Minute
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		panic(fmt.Sprintf("%s=%q: use a duration such as 10m", Variable, text))
	}
	return limit
}

// For calls check until it returns nil. Put the whole assertion into check: what a test reads after
// the wait may have changed again, or may not be there yet.
//
// The test fails with the last error of check after Limit. It fails at once if check returns an
// error of Abort, or if a process of the test has died: see Watch.
func For(t testing.TB, what string, check func() error) {
	t.Helper()
	// t.Context is cancelled before the cleanup functions run, and these wait too.
	ctx, cancel := context.WithTimeout(context.Background(), Limit())
	defer cancel()
	err := Until(ctx, func() error {
		err := check()
		if err == nil {
			return nil
		}
		if died := watched.check(t.Name()); died != nil {
			return Abort(fmt.Errorf("%w; last error: %w", died, err))
		}
		return err
	})
	if err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
}

// Until is For outside of a test's goroutine. It calls check at least once. When ctx ends, it returns
// an error that wraps the cause and the last error of check.
func Until(ctx context.Context, check func() error) error {
	var last error
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := check()
		if err == nil {
			return nil
		}
		if final, ok := errors.AsType[aborted](err); ok {
			return final.error
		}
		if last == nil || ctx.Err() == nil { // a check that ctx has interrupted says nothing new
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; last error: %w", context.Cause(ctx), last)
		case <-time.After(pause):
		}
	}
}

// That returns nil if ok is true, and otherwise an error that says what was seen instead.
func That(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

type aborted struct{ error }

// Abort marks an error that more waiting cannot cure. Abort(nil) is nil.
func Abort(err error) error {
	if err == nil {
		return nil
	}
	return aborted{err}
}

// Watch ends each wait of the test and its subtests as soon as died returns an error. died must not
// block, and may be called from any goroutine until the test ends.
func Watch(t testing.TB, died func() error) {
	w := &watcher{test: t.Name(), died: died}
	watched.mu.Lock()
	defer watched.mu.Unlock()
	watched.all = append(watched.all, w)
	t.Cleanup(func() {
		watched.mu.Lock()
		defer watched.mu.Unlock()
		watched.all = slices.DeleteFunc(slices.Clone(watched.all), func(other *watcher) bool { return other == w })
	})
}

type watcher struct {
	test string
	died func() error
}

// watchers are those of all running tests. Elements of all are never overwritten.
type watchers struct {
	mu  sync.Mutex
	all []*watcher
}

var watched watchers

// check returns the first error of the watchers of a test and of its parents.
func (ws *watchers) check(test string) error {
	ws.mu.Lock()
	all := ws.all
	ws.mu.Unlock()
	for _, w := range all {
		if test != w.test && !strings.HasPrefix(test, w.test+"/") {
			continue
		}
		if err := w.died(); err != nil {
			return err
		}
	}
	return nil
}
