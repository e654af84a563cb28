package switchover

import (
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/health/verdict"
)

// TestUnreadCommits has the causes for which the source may have confirmed commits that kingbus has not read. Each
// lasts until kingbus has caught up with the source.
func TestUnreadCommits(t *testing.T) {
	for name, cause := range map[string]struct {
		begin func(*testing.T, *watched)
		holds func(*watched) bool
	}{
		"shutdown": {
			func(_ *testing.T, w *watched) { w.end <- verdict.EndShutdown },
			func(w *watched) bool { return w.Facts().Ending == verdict.EndShutdown },
		},
		"semi-sync was not strict": {
			func(_ *testing.T, w *watched) {
				off := &verdict.Guarantee{Bypasses: []string{"it is off"}}
				w.link.Store(&fleet.Link{Since: time.Now(), Guarantee: off})
			},
			func(w *watched) bool {
				g, _ := w.r.fleet.Now().Source.Guarantee(uuidOne)
				return g.Unread
			},
		},
		"emergency": {
			func(t *testing.T, w *watched) {
				if err := w.r.fleet.Store.StoreEmergency(t.Context()); err != nil {
					t.Fatal(err)
				}
			},
			func(w *watched) bool { return w.Facts().Emergency },
		},
		"start of the node": {
			func(t *testing.T, w *watched) {
				w.stop()
				w.start(t)
			},
			func(w *watched) bool { return w.Facts().Unwatched },
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			w := newWatched(t)
			expect := func(want bool, when string) {
				elapse(time.Minute)
				if cause.holds(w) != want {
					t.Errorf("%s: the cause holds: %v", when, !want)
				}
			}
			expect(false, "beforehand")
			w.link.Store(&fleet.Link{})
			w.one.execute(uuidOne + ":1-6")
			cause.begin(t, w)
			expect(true, "without a strict link")
			w.connect()
			expect(true, "while kingbus lacks a commit")
			w.one.execute(uuidOne + ":1-5")
			expect(false, "after kingbus has caught up")
		})
	}
}
