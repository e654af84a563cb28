package primaryproxy

import (
	"context"
	"math"
	"time"

	"kingbus/internal/base/notify"
)

const (
	// firstSilence is the silence after which a connection is closed when a drain begins. Pools check a
	// connection that was idle for so long before they use it.
	firstSilence = time.Second
	// halvings is how often the silence is halved during a drain. So each connection ends in one of its longest
	// pauses, which usually lie between its transactions.
	halvings = 20
	// longResponse is half of MySQL's default net_buffer_length. A longer response may pause before its end.
	longResponse = 8 << 10
	drainEvery   = 5 * time.Millisecond
)

// Drain stops listening, and closes each connection when it falls silent outside a known transaction. It returns
// when none is left, after limit, or when ctx ends. The other connections go on until Serve ends.
func (f *Forwarder) Drain(ctx context.Context, limit time.Duration) {
	f.drain()
	began := time.Now()
	for first := true; ; first = false {
		passed := float64(time.Since(began)) / float64(max(limit, 1))
		left := f.closeSilent(time.Duration(float64(firstSilence) * math.Exp2(-halvings*passed)))
		switch {
		case left == 0:
			return
		case passed >= 1:
			f.log.Warn("closing connections of applications that are still in use", "connections", left,
				"next_step", "if this harms long transactions, raise drain-timeout")
			return
		case first:
			f.log.Info("waiting for connections of applications to fall silent", "connections", left, "limit", limit)
		}
		if !notify.Pause(ctx, drainEvery) {
			return
		}
	}
}

// closeSilent closes the connections that have been silent for some time. It returns how many are still in use.
func (f *Forwarder) closeSilent(silence time.Duration) (left int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.open {
		switch state := c.state.Load(); {
		case state == drained:
		case c.silent(state, silence) && c.state.CompareAndSwap(state, drained):
			_ = c.client.CloseWrite() // at once, so that its pool does not use it again
			c.hangUp()
		default:
			left++
		}
	}
	return left + int(f.arriving.Load())
}

// silent reports whether a connection in a state has been out of use for some time.
func (c *connection) silent(state int64, silence time.Duration) bool {
	if c.received.Load() >= longResponse {
		silence = firstSilence
	}
	return state != busy && !c.sending.Load() && !c.inTransaction.Load() &&
		time.Since(c.since)-time.Duration(state) >= silence
}
