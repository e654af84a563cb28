package switchover

import (
	"context"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

func TestStallClock(t *testing.T) {
	type commit = mysqlctl.Commit
	for name, tc := range map[string]struct {
		at   func(time.Duration) commit
		want time.Duration // the time of the first alarm, or 0
	}{
		"idle":  {func(time.Duration) commit { return commit{} }, 0},
		"hangs": {func(d time.Duration) commit { return commit{Connection: "7", Age: d, Rows: 1} }, stallAfter},
		"hangs after a long statement": {
			func(d time.Duration) commit { return commit{Connection: "7", Age: time.Hour + d} }, stallAfter,
		},
		"hangs with a million rows": {
			func(d time.Duration) commit { return commit{Connection: "7", Age: d, Rows: 1e6} }, 65 * time.Second,
		},
		"short commits without a binlog": {func(time.Duration) commit { return commit{Connection: "7"} }, 0},
		"long statements of many clients": {
			func(d time.Duration) commit { return commit{Connection: d.String(), Age: time.Hour} }, 0,
		},
	} {
		var clock stallClock
		var got time.Duration
		for d, began := time.Duration(0), time.Now(); d < time.Hour && got == 0; d += stallEvery {
			if clock.stalled(began.Add(d), tc.at(d)) {
				got = d
			}
		}
		if got != tc.want {
			t.Errorf("%s: the alarm comes after %s, want %s", name, got, tc.want)
		}
	}
}

// TestStalledAndFull: the commits that hang have used up all connections, so the leader cannot ask for them.
func TestStalledAndFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		testStalledUnasked(t, &wire.Error{Code: wire.ErConCount, Message: "Too many connections"})
	})
}

// TestStalledAndLocked: a GRANT hangs on the full disk, and blocks all logins.
func TestStalledAndLocked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) { testStalledUnasked(t, context.DeadlineExceeded) })
}

func testStalledUnasked(t *testing.T, login error) {
	w := newWatched(t)
	w.stop()
	w.r.fleet.Dial = func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) {
		return nil, login
	}
	hostOf(w.r).link = func() Link {
		l := *w.link.Load()
		if l.Followed {
			l.Heard = time.Now()
		}
		return l
	}
	w.start(t)
	elapse(stallAfter + 4*stallEvery)
	if v := w.Verdict().Writes; !v.Stalled {
		t.Errorf("with a link: %+v", v)
	}
	w.link.Store(&Link{}) // now the commits may wait for kingbus
	elapse(2 * stallEvery)
	if v := w.Verdict().Writes; v.Stalled {
		t.Errorf("without a link: %+v", v)
	}
}
