package operate

import (
	"errors"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/compare"
)

// TestBehindAnotherComparison: two timers in one night are healthy. A hung comparison, or a missed week, is not.
func TestBehindAnotherComparison(t *testing.T) {
	const day = 24 * time.Hour
	r, due := comparing{olderThan: 156 * time.Hour}, fleet.Listed{}
	for _, c := range []struct {
		last, idle time.Duration // last is 0 without a comparison
		healthy    bool
	}{{0, time.Second, true}, {8 * day, time.Minute, true}, {0, 7 * time.Hour, false}, {14 * day, time.Second, false}} {
		before := []roster.Compared{{}}
		if c.last > 0 {
			before[0].Last = &roster.Comparison{LastFull: time.Now().Add(-c.last)}
		}
		err := r.leaveTo(runningComparison{"7", c.idle}, due, before)
		if errors.As(err, new(notDue)) != c.healthy || !c.healthy && cli.ExitCode(err) != cli.ExitUnknown {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestDefaultLoad: the unit of a timer has no --max-load, and keeps the limit all the same.
func TestDefaultLoad(t *testing.T) {
	for _, c := range []struct {
		olderThan   time.Duration
		given, want int
	}{{0, 0, 0}, {0, 20, 20}, {time.Hour, 0, 8}, {time.Hour, 100, 100}} {
		r := comparing{olderThan: c.olderThan, cfg: compare.Config{MaxLoad: c.given, Wait: time.Minute}}
		if err := r.setUp(c.given > 0); err != nil || r.cfg.MaxLoad != c.want {
			t.Errorf("%+v: %d, %v", c, r.cfg.MaxLoad, err)
		}
	}
}
