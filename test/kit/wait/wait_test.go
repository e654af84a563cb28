package wait

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// recorder is a test that notes its failure.
type recorder struct {
	testing.TB
	name, failure string
}

func (r *recorder) Name() string                      { return r.name }
func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestFor(t *testing.T) {
	t.Setenv(Variable, "1m")
	never := func(n int) error { return That(false, "check %d", min(n, 3)) }
	for _, c := range []struct {
		name    string
		watcher string // the test whose process has died
		check   func(n int) error
		failure string
		took    time.Duration
	}{
		{"passes", "", func(n int) error { return That(n == 3, "no") }, "", 3 * time.Millisecond},
		{"timeout", "", never, "waiting for it: context deadline exceeded; last error: check 3", time.Minute},
		{"abort", "", func(int) error { return Abort(errors.New("final")) }, "waiting for it: final", 0},
		{"own process", "A/b", never, "waiting for it: n1 has died; last error: check 1", 0},
		{"parent's process", "A", never, "waiting for it: n1 has died; last error: check 1", 0},
		{"other process", "A/", never, "waiting for it: context deadline exceeded; last error: check 3", time.Minute},
		{"expected death", "A", func(int) error { return nil }, "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			Watch(&recorder{TB: t, name: c.watcher}, func() error { return errors.New("n1 has died") })
			r, began, n := &recorder{TB: t, name: "A/b"}, time.Now(), 0
			For(r, "it", func() error {
				n++
				return c.check(n)
			})
			if took := time.Since(began); r.failure != c.failure || took != c.took {
				t.Errorf("%s: got %q after %v, want %q after %v", c.name, r.failure, took, c.failure, c.took)
			}
		})
	}
}
