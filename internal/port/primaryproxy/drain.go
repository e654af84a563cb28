package primaryproxy

import (
	"context"
	"math"
	"slices"
	"time"

	"kingbus/internal/base/notify"
)

// A drain ends the connections in such a way that each statement either gets its response or has no effect. That
// matters because many clients repeat a statement after a lost connection. A switchover, a handover and the stop of a
// node all use it, and differ only in their schedule, and in what happens to new connections.
//
// The port cannot see where an encrypted response ends, so it lets the source show that. It seals the connection:
// it passes no further request, and closes only its sending side. The source completes its response, finds the end
// of its input, and closes the connection. The port seals only after a response has begun, because MariaDB gives up
// its wait for a lock if the input ends. dialogue chooses the moment.
//
// No timer seals a connection whose COMMIT or expected clean-up is open, because any process can stall. The drain
// reports such connections instead. A switchover is then cancelled, and only a stop cuts them off.

const (
	// OrdinaryTime is how long a statement may take and still be sure of its response in a drain.
	OrdinaryTime = time.Second
	// PauseTime is how long a switchover waits for the connections. It leaves OrdinaryTime after the grace.
	PauseTime = 1800 * time.Millisecond
)

// pauseSchedule is short, because new connections wait. A clean-up may pass at any time, because a switchover cuts
// off no write.
var pauseSchedule = schedule{
	patience: 500 * time.Millisecond, search: 80 * time.Millisecond, grace: 750 * time.Millisecond, last: math.MaxInt64,
}

// Unfinished is what a drain still waits for. Nodes send it to each other, so the names in JSON must not change.
type Unfinished struct {
	// Sessions are the connection ids at the source. An id is 0 if the source has not sent it yet.
	Sessions []uint32 `json:"sessions,omitempty"`
	// Commits is the number of connections whose COMMIT, or the clean-up after it, is open.
	Commits int `json:"commits,omitempty"`
	// Held means that the source must not be fenced: the Gate has held a response during the whole wait, or there
	// are Commits. A leader before 0.10.0 knows only this field.
	Held bool `json:"held,omitempty"`
}

// stopSchedule leaves time for the clean-up after the last COMMIT, and then for the last statement.
func stopSchedule(limit time.Duration) schedule {
	last := limit - min(OrdinaryTime, limit/2)
	grace := last - min(restoreTime, last/4)
	patience := min(grace/2, 2*time.Second) // a connection that never rests would otherwise use up a long limit
	return schedule{patience: patience, search: patience / 4, grace: grace, last: last}
}

// Drain stops listening, and drains the connections. It returns when none is left, after limit, or when ctx ends.
// A stall can use up the limit, so an open COMMIT or clean-up doubles it. The other connections go on until Serve ends.
func (f *Forwarder) Drain(ctx context.Context, limit time.Duration) {
	f.drain()
	f.stopping.Store(&drain{stopSchedule(limit), time.Now()})
	if open, _ := f.unfinished(); len(open) > 0 {
		f.log.Info("waiting for the statements of applications to finish", "connections", len(open), "limit", limit)
	}
	unfinished := f.Await(ctx, limit)
	if unfinished.Commits > 0 {
		f.log.Info("waiting once more, because commits are still open", "connections", unfinished.Commits)
		unfinished = f.Await(ctx, limit)
	}
	if left := unfinished.Sessions; len(left) > 0 {
		f.log.Warn("cutting off connections of applications whose statements have not finished; they may still commit",
			"connections", len(left), "connection_ids", left[:min(len(left), 20)],
			"next_step", "check whether a client has repeated its write; to wait longer, raise drain-timeout")
	}
}

// Overdue reports whether a client owes a clean-up now, and does not send it within limit. It holds nobody, so a
// switchover can find out before its drain whether that client is stalled, or leaves autocommit off.
func (f *Forwarder) Overdue(ctx context.Context, limit time.Duration) bool {
	owing, _ := f.unfinished()
	for late := time.Now().Add(limit); ; {
		owing = slices.DeleteFunc(owing, func(c *connection) bool { return !c.owesCleanUp() })
		if len(owing) == 0 || time.Now().After(late) || !notify.Pause(ctx, time.Millisecond) {
			return len(owing) > 0
		}
	}
}

// Pause begins a drain during which new connections wait. It lasts until Resume, even if the target changes.
func (f *Forwarder) Pause() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paused.Store(&drain{pauseSchedule, time.Now()})
}

// Resume ends a Pause. Sealed connections still get their responses, and the others go on as before.
func (f *Forwarder) Resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paused.Store(nil)
	f.changed.Notify()
}

// SealAll also seals the connections that seem to wait for a response. Some requests have none, so such a
// connection could otherwise begin a write at any time. It spares the Unfinished.Commits, and returns their number.
func (f *Forwarder) SealAll() (commits int) {
	open, _ := f.unfinished()
	for _, c := range open {
		if c.unsettled(true) {
			commits++
		}
	}
	return commits
}

// Await seals the silent connections of a drain, and waits up to a limit until the source has ended all sessions.
func (f *Forwarder) Await(ctx context.Context, limit time.Duration) (left Unfinished) {
	for began := time.Now(); ; {
		open, coming := f.unfinished()
		for _, c := range open {
			c.sealIfSilent()
		}
		if len(open) == 0 && !coming {
			return left
		}
		passed := time.Since(began)
		if passed < limit && notify.Pause(ctx, time.Millisecond+min(passed/100, 10*time.Millisecond)) {
			continue
		}
		for _, c := range open {
			left.Sessions = append(left.Sessions, c.id.Load())
			if c.unsettled(false) {
				left.Commits++
			}
		}
		slices.Sort(left.Sessions)
		left.Held = left.Commits > 0 || f.Status().HoldingSeconds > passed.Seconds()
		return left
	}
}

// unfinished returns the connections that have a session at the source. coming means that others are about to get
// one or, in a stop, their refusal.
func (f *Forwarder) unfinished() (open []*connection, coming bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.open {
		if !c.sessionEnded.Load() {
			open = append(open, c)
		}
	}
	return open, f.dialing.Load() > 0 || f.draining.Err() != nil && f.arriving.Load() > 0
}
