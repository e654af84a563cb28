package detect

import (
	"sync"
	"time"
)

// epochClock dates a crash by the epoch of the stream. Each link begins a new epoch, so a later epoch
// proves that the source has run again. A node that was frozen notices a crash late, and may have
// applied a later epoch by then. So the clock stands still around a pause of this process.
type epochClock struct {
	epoch func() uint64
	limit time.Duration // a longer time between two ticks is a pause

	mu     sync.Mutex
	ticked time.Time
	paused bool   // the last tick has ended a pause
	before uint64 // the epoch at the last tick without a pause
}

func newEpochClock(epoch func() uint64, every time.Duration) *epochClock {
	return &epochClock{epoch: epoch, limit: 2 * every, ticked: time.Now(), before: epoch()}
}

// tick must be called at the interval of newEpochClock.
func (c *epochClock) tick() {
	now := c.epoch()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused, c.ticked = time.Since(c.ticked) > c.limit, time.Now()
	if !c.paused {
		c.before = now
	}
}

// read returns the epoch of something that this node has just noticed.
func (c *epochClock) read() uint64 {
	now := c.epoch()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.paused || time.Since(c.ticked) > c.limit {
		return c.before
	}
	return now
}
