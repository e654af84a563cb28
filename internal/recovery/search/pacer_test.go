package search

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestRestFollowsCommits has the share of the time in which a search on two CPUs works, in virtual time.
func TestRestFollowsCommits(t *testing.T) {
	for _, c := range []struct{ perSecond, group, least, most time.Duration }{
		{1, 1, 97, 100}, {130, 1, 70, 85}, {500, 1, 25, 40}, {900, 1, 3, 5}, {5000, 1, 3, 5}, {200, 16, 3, 5},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, gap := time.Now(), time.Second/c.perSecond
			p := newPacer(func() <-chan struct{} {
				next := make(chan struct{})
				time.AfterFunc(gap-time.Since(began)%gap, func() { close(next) })
				return next
			}, func() uint64 { return uint64(time.Since(began) / gap * c.group) })
			p.turn, p.factor = 100*time.Microsecond, 24
			var worked time.Duration
			for ; time.Since(began) < time.Second; worked += p.turn {
				time.Sleep(p.turn)
				synctest.Wait()
				if err := p.rest(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if percent := 100 * worked / time.Second; percent < c.least || percent > c.most {
				t.Errorf("%d times %d commits a second: the search works for %d %% of the time", c.perSecond, c.group,
					percent)
			}
		})
	}
}
