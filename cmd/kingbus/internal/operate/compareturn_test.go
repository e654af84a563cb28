package operate

import (
	"errors"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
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
