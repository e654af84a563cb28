package primaryproxy

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/wire"
)

// attempt is one connection as logins sees it. It has a place while its login may still fail.
type attempt struct {
	of      *logins
	from    netip.Prefix
	evict   func()
	placed  notify.Signal
	watched atomic.Bool  // seen needs the data of the connection
	tls     atomic.Int32 // seen.overhead

	// logins.mu guards the rest.
	seen     handshake
	before   int       // errorCount.ended when it began
	holder   *client   // nil without a place
	placedAt time.Time // when it last got a place, or its client left
	closing  bool      // it is being closed
	broke    bool      // its client has left while the source waited for it
	ended    bool
}

// observe notes data before it is forwarded. piece is nil if the data is not available: then it is too much for
// a login.
func (a *attempt) observe(piece []byte, fromClient bool) {
	if !a.watched.Load() {
		return
	}
	l, now := a.of, time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !a.watched.Load() {
		return
	}
	if fromClient {
		a.seen.fromClient(piece, now)
		a.tls.Store(int32(a.seen.overhead))
	} else {
		a.seen.fromServer(piece, now)
	}
	if a.seen.accepted {
		l.errors.forget(a.before)
		l.errors.byClient = now
	}
	switch {
	case a.seen.over() || piece == nil && a.seen.requests > 0:
		a.watched.Store(false)
		a.seen.asked = false
		if !a.closing {
			l.release(a)
		}
		l.admit()
	case a.seen.asked: // it may have looked settled
		l.hold(a)
	case a.seen.likely && a.holder != nil && !a.closing:
		l.release(a)
		l.admit()
	}
}

// interrupts reports whether the source waits for the client to continue its login.
func (a *attempt) interrupts() bool {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	return a.seen.asked || a.seen.requests == 0
}

// pending reports whether the login is probably still in progress.
func (a *attempt) pending() bool {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	return a.watched.Load() && !a.seen.likely && !a.seen.settled(time.Now())
}

// leave waits until the connection to the source may be closed, or has ended. Otherwise, many logins that only
// looked complete could fail at once.
func (a *attempt) leave(ended <-chan struct{}) {
	l := a.of
	l.mu.Lock()
	a.closing, a.broke, a.placedAt = true, a.seen.asked, time.Now()
	if a.holder != nil || a.ended || !a.watched.Load() {
		l.mu.Unlock()
		return
	}
	l.leaving = append(l.leaving, a)
	l.admit()
	l.mu.Unlock()
	select {
	case <-a.placed:
	case <-ended:
	case <-l.ended:
	case <-time.After(patience):
	}
}

// settled reports whether the attempt needs its place no longer. A source that waits for a login closes the
// connection as soon as the node does. If it does not, it runs a statement, which may take hours.
func (a *attempt) settled(now time.Time) bool {
	return a.seen.settled(now) && (!a.closing || now.Sub(a.placedAt) > minStallTime)
}

// end must be called once, when the source has closed the connection, or has not got one.
func (a *attempt) end(connected bool) {
	l := a.of
	l.mu.Lock()
	defer l.mu.Unlock()
	a.ended = true
	a.watched.Store(false)
	l.release(a)
	l.leaving = slices.DeleteFunc(l.leaving, func(other *attempt) bool { return other == a })
	switch {
	case wire.IsCode(a.seen.refusal, wire.ErHostIsBlocked): // the node's own login brings that into the status
		l.errors.interrupted = resetAfterInterrupted
	case connected && a.seen.refusal == nil:
		l.errors.ended++
		if a.seen.greeted && a.seen.requests == 0 || a.broke {
			l.interrupted(l.client(a.from))
		}
	}
	l.admit()
}
