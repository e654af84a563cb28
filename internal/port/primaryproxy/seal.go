package primaryproxy

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"
)

// drain is a schedule that has begun.
type drain struct {
	schedule
	began time.Time
}

// drains has the drains in progress. A node can be stopped during a switchover.
type drains struct{ paused, stopping atomic.Pointer[drain] }

func (d *drains) active() bool { return d.paused.Load() != nil || d.stopping.Load() != nil }

// errSkip is the result of flow.admit for a piece that must not be sent, while the flow goes on.
var errSkip = errors.New("the connection is sealed")

// lingerTime is how long a sealed connection outlasts its session. A request to a closed socket causes a reset,
// which would discard the unsent rest of the last response.
const lingerTime = time.Second

// noteRequest tells the dialogue of a piece of the client. It returns false if the piece must not pass.
func (c *connection) noteRequest(piece []byte) (r request, passes bool) {
	login := c.login.watched.Load() && c.login.interrupts()
	c.mu.Lock()
	defer c.mu.Unlock()
	k := ordinary
	if !login {
		k = c.dialogue.kindOf(piece)
	}
	if c.drains.active() { // the pause of a fast client is too short for Forwarder.Await
		c.sealIf(func(m drainTime) bool { return c.dialogue.dueBefore(k, m) })
	}
	if c.sealed.Load() {
		return r, false
	}
	r = request{kind: k, login: login, before: c.dialogue}
	if k == ends {
		c.dialogue.endsAt = time.Since(c.since)
	}
	c.dialogue.request(k)
	c.login.observe(piece, true)
	if login {
		c.dialogue.noteLogin(piece, int(c.login.tls.Load()))
	}
	return r, true
}

// noteResponse tells the dialogue of a piece of the source.
func (c *connection) noteResponse(piece []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dialogue.response(piece, time.Since(c.since))
	c.login.observe(piece, false)
}

// noteEnd tells the dialogue that the source has ended the session.
func (c *connection) noteEnd() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dialogue = dialogue{framing: c.dialogue.framing}
}

// waiting reports whether the client waits for a response.
func (c *connection) waiting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dialogue.waiting() && !c.sealed.Load()
}

// sealIfSilent seals a connection that has been silent for long enough. The source needs some milliseconds to close it,
// in which a pool would still take it for a request. So a client that has its whole response is told at once.
func (c *connection) sealIfSilent() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sending.Load() || c.sealed.Load() {
		return
	}
	c.sealIf(c.dialogue.dueInSilence)
	if c.sealed.Load() && c.dialogue.complete {
		_ = c.client.CloseWrite() // as in seal
	}
}

// sealIf seals the connection if that is due in one of the drains. The caller holds mu.
func (c *connection) sealIf(due func(drainTime) bool) {
	for _, d := range [...]*drain{c.drains.paused.Load(), c.drains.stopping.Load()} {
		if d == nil || c.sealed.Load() {
			continue
		}
		if due(c.timeIn(d)) {
			c.seal()
		}
	}
}

func (c *connection) timeIn(d *drain) drainTime {
	now := time.Now()
	return drainTime{d.schedule, now.Sub(c.since), now.Sub(d.began), c.login.pending()}
}

// now returns the present moment of a drain in progress, or else of one that begins now.
func (c *connection) now() drainTime {
	return c.timeIn(cmp.Or(c.drains.paused.Load(), c.drains.stopping.Load(), &drain{began: time.Now()}))
}

// unsettled reports whether a COMMIT or its clean-up is open. If not, it seals the connection on request.
func (c *connection) unsettled(orSeal bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	open := c.dialogue.unsettled(c.now())
	if !open && orSeal {
		c.seal()
	}
	return open
}

// owesCleanUp reports whether a drain that begins now could wait for a clean-up until it is cancelled.
func (c *connection) owesCleanUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dialogue.toggled >= sureToggles && c.dialogue.expects(drainTime{now: time.Since(c.since)})
}

// seal ends the requests of a connection. The caller holds mu.
func (c *connection) seal() {
	c.sealed.Store(true)
	_ = c.server.CloseWrite() // if the connection has failed, relay notices that
}
