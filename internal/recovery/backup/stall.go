package backup

import (
	"fmt"
	"sync"
	"time"
)

// firstStall is how long a replay may stand still without a message. Each further message takes twice as long.
const firstStall = time.Minute

// watchReplay returns a function for the progress of a replay, which also says when there is none. One transaction
// can take hours, so that is no error. The message needs no reply from the server. Call stop at the end.
func watchReplay(show Progress) (report func(done, all uint64), stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	var last [2]uint64
	var moved time.Time
	stopped := false
	stalled := func() {
		mu.Lock()
		defer mu.Unlock()
		if still := time.Since(moved); !stopped && still >= firstStall {
			show(fmt.Sprintf("the replay has finished no transaction for %s, with %d left. A large transaction or an "+
				"ALTER TABLE can take that long. Otherwise, check the disk and the memory of this machine, and the "+
				"archive's store", still.Round(time.Minute), last[1]-last[0]), "", 0, 0)
			timer.Reset(still)
		}
	}
	report = func(done, all uint64) {
		mu.Lock()
		defer mu.Unlock()
		if timer == nil {
			timer = time.AfterFunc(firstStall, stalled)
		} else if last == [2]uint64{done, all} {
			return
		}
		last, moved = [2]uint64{done, all}, time.Now()
		timer.Reset(firstStall)
		show("replaying", "transactions", done, all)
	}
	return report, func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		if timer != nil {
			timer.Stop()
		}
	}
}
