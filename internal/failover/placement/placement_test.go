package placement

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/formattest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

var histories = flag.Int("histories", 1, "number of random histories of TestHistories")

// settled is how long the nodes need to measure a distance, and to act on it.
const settled = steady + 40*time.Second

func TestRecords(t *testing.T) {
	formattest.Check[*report](t, formats.Report, "placement")
}

// TestFollows: the leader moves to the source when nothing objects, and after a switchover and a failover.
func TestFollows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, "abc", 'b')
		w.change(func() { w.values.LeaderPlacement = variable.PlacementOff })
		w.expect(steady/2, "k1", 0, "")
		w.expect(steady, "k1", 0, "leader-placement is off")
		const want = "the round trips of a commit take 4.0 ms through the leader k1, and would take 2.1 ms through k2"
		if got := w.nodes[2].placer.Status().Detour(); got != want {
			t.Errorf("a follower says %q", got)
		}
		w.change(func() { w.values.LeaderPlacement, w.busy = variable.PlacementNearSource, "commits wait" })
		w.expect(2*lookEvery, "k1", 0, "commits wait")
		w.change(func() { w.busy = "" })
		w.expect(2*lookEvery, "k2", 1, "")

		_, err := w.leader().fleet.Store.Begin(w.ctx, roster.Switch{To: "c"}, time.Now())
		w.must(err)
		w.follow('c')
		w.expect(settled, "k2", 1, "the source is being replaced")
		w.endSwitch()
		w.expect(2*lookEvery, "k3", 2, "")

		w.cut(w.source)
		if w.failover(time.Minute) == 0 {
			t.Fatal("no failover")
		}
		w.follow('a')
		w.endSwitch()
		w.expect(settled+time.Minute, "k1", 3, "")
	})
}

// TestStays: no node is nearer.
func TestStays(t *testing.T) {
	need.NoRace(t)
	for name, zones := range map[string]string{
		"one zone": "aaa", "at the source, far from the majority": "abb", "with the majority": "bba",
	} {
		bubble.Run(t, name, func(t *testing.T) {
			w := newWorld(t, zones, 'a')
			w.change(func() { w.noise = time.Millisecond })
			w.expect(2*settled, "k1", 0, "")
		})
	}
}

// TestUnfit: the leader does not move to a node that cannot log in, or that has lost the source as the leader.
func TestUnfit(t *testing.T) {
	need.NoRace(t)
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, "abc", 'b')
		w.nodes[1].refused.Store(true)
		w.expect(settled, "k1", 0, "access denied")
		w.nodes[1].refused.Store(false)
		w.expect(rest, "k2", 1, "")
		w.cut(w.source, w.nodes[1].machine)
		w.expect(20*time.Second, "k1", 1, "")
		w.change(func() { clear(w.cuts) })
		w.expect(settled, "k1", 1, "k2 has lost the source as the leader")
	})
}

// TestOperator: a transfer holds for an hour, also if the node that got the command is gone.
func TestOperator(t *testing.T) {
	need.NoRace(t)
	wholeHour := need.Size(t, false, true)
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, "abc", 'a')
		w.nodes[2].placer.Suspend()
		w.elect(1)
		w.cut(w.nodes[2].machine)
		w.expect(settled, "k2", 0, "suspended the placement for 59 more min")
		if !wholeHour {
			return
		}
		w.change(func() { clear(w.cuts) })
		w.expect(Suspension-settled-2*lookEvery, "k2", 0, "suspended the placement for 1 more min")
		w.expect(5*lookEvery, "k1", 1, "")
	})
}

// TestHistories: with noisy round trips and random events, the leader moves at most once after each event, never
// during a switch or after a transfer, and comes to rest at the source.
func TestHistories(t *testing.T) {
	need.NoRace(t)
	need.Simulation(t)
	need.Long(t)
	first := seed.Of(t)
	for i := range uint64(*histories) {
		bubble.Run(t, fmt.Sprint(i), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(first, i))
			w := newWorld(t, []string{"abc", "abc", "abcab"}[rng.IntN(3)], 'a'+rng.Int32N(3))
			w.change(func() {
				w.apart = time.Millisecond << rng.IntN(4)
				w.noise = time.Duration(rng.Int64N(int64(w.apart / 2)))
			})
			var held time.Time
			for events := 4; events >= 0; events-- {
				before, pause := len(w.moved()), time.Duration(rng.Int64N(int64(2*settled)))
				if events == 0 {
					pause = max(0, time.Until(held)) + 2*rest + 2*settled
				} else if until := w.event(rng); until.After(held) {
					held = until
				}
				time.Sleep(pause)
				if moves := w.moved()[before:]; len(moves) > 1 || len(moves) == 1 && moves[0].Before(held) {
					t.Fatalf("moves at %v, want at most one, after %v", moves, held)
				}
			}
			if n := w.leader(); w.zones[n.machine] != w.zones[w.source] || n.fleet.Now().Switching() {
				t.Errorf("%s leads, with %+v", n.name, n.placer.Status())
			}
		})
	}
}

// event causes a random event, and returns until when the leader must stay.
func (w *world) event(rng *rand.Rand) time.Time {
	next := 'a' + (w.zones[w.source]-'a'+1+rng.Int32N(2))%3
	switch kind := rng.IntN(8); {
	case kind == 0:
		w.nodes[rng.IntN(len(w.nodes))].placer.Suspend()
		w.elect(rng.IntN(len(w.nodes)))
		return time.Now().Add(Suspension - 2*reportDelay)
	case kind < 3:
		w.elect(rng.IntN(len(w.nodes)))
		return time.Time{}
	case kind < 5:
		_, err := w.leader().fleet.Store.Begin(w.ctx, roster.Switch{To: string(next)}, time.Now())
		w.must(err)
	default:
		before := len(w.moved())
		for machine, zone := range w.zones {
			if zone == w.zones[w.source] {
				w.cut(machine)
			}
		}
		// Until its link counts as silent, the leader cannot know of the loss, and may begin a move that was due.
		time.Sleep(fleet.MaxSilence)
		w.change(func() { w.moves = w.moves[:before] })
		if w.failover(time.Minute) == 0 {
			w.t.Fatal("no failover after the loss of the zone")
		}
	}
	w.follow(next)
	w.change(func() { clear(w.cuts) })
	time.Sleep(lookEvery + time.Duration(rng.Int64N(int64(settled))))
	defer w.endSwitch()
	return time.Now()
}
