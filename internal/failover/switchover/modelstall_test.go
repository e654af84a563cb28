package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/roster"
)

// stalledLimit is kingbus_failover_stalled in hangingDisk.
const stalledLimit = 20 * time.Second

// hangingDisk: a commit that resumes cancels the failover of a stalled source. One that goes on hanging replaces
// the source, but only once. The old source confirms nothing when its disk returns.
func (w *world) hangingDisk(_ context.Context, source *machine) {
	if w.seed%4 != 2 { // the scene is long
		return
	}
	setLimit := func(limit time.Duration) {
		for _, m := range w.members {
			hostOf(m.runner).stalled.Store(int64(limit))
		}
	}
	setLimit(stalledLimit)
	defer setLimit(0)
	var before uint64
	w.locked(func() {
		before, source.full = w.records.Last().ID, true
		w.hook = func() {
			w.locked(func() { source.full = false })
			time.Sleep(time.Second)
		}
	})
	time.Sleep(stalledLimit)
	w.expect(w.lastSwitchID() == before, "a failover begins before the limit")
	w.until("the failover is cancelled", func() bool {
		sw := w.records.Last()
		return sw.ID != before && sw.Step == roster.StepFailed && !source.full
	})
	w.locked(func() { w.hook, source.full = nil, true })
	w.replaced(source, "of a stalled source")

	var next *machine
	w.locked(func() {
		before, next = w.records.Last().ID, w.machine(followedIn(w.settings).Server)
		source.full, next.full = false, true
	})
	time.Sleep(2 * stalledLimit)
	w.expect(w.lastSwitchID() == before, "a second stalled source is replaced")
	w.locked(func() {
		next.full = false
		if lost := w.confirmed.Subtract(w.stored); !lost.IsEmpty() {
			w.failed("%s has confirmed %s after its failover", source.Name, lost)
		}
	})
}

func (w *world) lastSwitchID() (id uint64) {
	w.locked(func() { id = w.records.Last().ID })
	return id
}
