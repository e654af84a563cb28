package primaryproxy

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
)

// A client that gets no response gives up, and goes on at another node. If its request then still reached the source,
// it would overwrite newer commits. So the node drops a request that it has delayed for lateTime, whether in a
// suspension or in a stall of its own, and seals the connection. That request has had no effect.
//
// Two kinds of requests may wait longer. A login changes no data. And a driver reports the failure of its clean-up as
// a failure of the committed transaction, which the application then repeats. But no request that has waited passes
// if its client has hung up.

const (
	// lateTime is below the shortest timeouts that applications use.
	lateTime = 400 * time.Millisecond
	// The node notes every pulseEvery that it runs. A gap of stallGap is a stall.
	pulseEvery, stallGap = 100 * time.Millisecond, lateTime - pulseEvery
	// backlogTime is how long after a delay the sockets may still have requests from that time.
	backlogTime = 2 * time.Second
)

var errClientGone = errors.New("the client has hung up while its request waited")

// delays knows whether the node has recently delayed requests. Only then does a request cost a look at its socket.
// It is safe for concurrent use.
type delays struct {
	log   *slog.Logger
	began time.Time
	// pulse is when the node last ran, and until is the end of the last backlog. Both count from began.
	pulse, until atomic.Int64
	warned       atomic.Int64 // see firstInMinute
}

// run notices the stalls of this process until ctx ends.
func (d *delays) run(ctx context.Context) {
	for {
		now := time.Since(d.began)
		if d.stalled(now) {
			d.note() // before the pulse, so that recent misses no moment
		}
		d.pulse.Store(int64(now))
		if !notify.Pause(ctx, notify.Next(pulseEvery)) {
			return
		}
	}
}

// stalled is false before the first pulse.
func (d *delays) stalled(now time.Duration) bool {
	pulse := time.Duration(d.pulse.Load())
	return pulse != 0 && now-pulse > stallGap
}

// note is called at the end of a delay.
func (d *delays) note() { d.until.Store(int64(time.Since(d.began) + backlogTime)) }

// recent reports whether a request that is read now may have waited in its socket.
func (d *delays) recent() bool {
	now := time.Since(d.began)
	return d.stalled(now) || now < time.Duration(d.until.Load())
}

// request is a piece of the client that the dialogue has noted, and that has not passed yet.
type request struct {
	kind  kind
	login bool
	// before is the dialogue without this request.
	before dialogue
}

// awaitTurn returns when a request may pass. The result is errSkip if it is dropped.
func (c *connection) awaitTurn(r *request, piece []byte) error {
	if c.suspended.Load() == nil && !c.delays.recent() {
		return nil
	}
	silence, _ := lastReceived(c.client)
	arrived := time.Now().Add(-silence)
	var late <-chan time.Time
	mayWait := r.login || r.before.mayWait(r.kind, arrived.Sub(c.since))
	if !mayWait {
		late = time.After(lateTime - silence)
	}
	err := c.suspended.await(c.lane.gate, late)
	if err != nil && !errors.Is(err, errLate) {
		return err
	}
	c.delays.noteIfSlow(arrived)
	_, gone := lastReceived(c.client)
	gone = gone || r.kind == bare // COM_QUIT behind a request, which also makes that request look recent
	switch {
	case gone && !r.before.changesNothing(piece):
		c.withdraw(r, false)
		return errClientGone
	case err == nil && (mayWait || time.Since(arrived) < lateTime):
		return nil
	}
	c.withdraw(r, true)
	if firstInMinute(&c.delays.warned) {
		c.delays.log.Warn("closing connections of applications: this node has delayed their requests, "+
			"which have had no effect", "limit", lateTime,
			"next_step", "check this node's network path to the other nodes, and the load of its machine")
	}
	return errSkip
}

// noteIfSlow is note for a request that has waited, because others can lie behind it in its socket.
func (d *delays) noteIfSlow(arrived time.Time) {
	if time.Since(arrived) > pulseEvery {
		d.note()
	}
}

// withdraw takes a request back. A seal lets no other one pass, but still the response to an earlier request.
func (c *connection) withdraw(r *request, seal bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.before.asked == none {
		c.dialogue.asked = none
	}
	if seal {
		c.seal()
	}
}

// resetIfStale is called before the node gives up its connection to the source. TCP would go on sending a request
// that the source has not acknowledged, and deliver it when the network is back. So that socket is reset.
func (c *connection) resetIfStale() bool {
	tries, _ := unacknowledged(c.server)
	if tries > 0 {
		c.reset()
	}
	return tries > 0
}

// reset ends the responses, and makes the closing of the source's socket discard its unsent data.
func (c *connection) reset() {
	c.wasReset.Store(true)
	_ = c.server.SetLinger(0) // it fails only for a closed connection
	_ = c.server.SetDeadline(time.Now())
}
