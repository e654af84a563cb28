package primaryproxy

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/wire"
)

const (
	// resetTime limits a login of the node. resetPause follows one that may soon succeed.
	resetTime, resetPause = 10 * time.Second, 100 * time.Millisecond
	// quotaTime is how long logins wait while the node's account has no free connection.
	quotaTime = 2 * time.Second
	// waiveTime is how long nothing is counted after the source has refused the node's account.
	waiveTime = time.Second
	// byClientTime is how long the node expects further successful logins of clients after one.
	byClientTime = 50 * time.Millisecond
)

// errorCount is an upper limit of the errors that the source has counted for this node.
type errorCount struct {
	ended       int // all connections that have ended
	forgotten   int // those of them that a successful login has followed
	interrupted int // logins that have certainly failed, since the last successful one

	byClient  time.Time // when a client was last seen to log in
	resetting bool      // the node logs in
	failure   Reason    // why its last login has failed
	waived    time.Time // see waiveTime
}

func (e *errorCount) possible(now time.Time) int {
	if now.Sub(e.waived) < waiveTime {
		e.forget(e.ended)
	}
	return e.ended - e.forgotten
}

// forget notes a successful login. before is the value of ended when it began.
func (e *errorCount) forget(before int) {
	if before > e.forgotten {
		e.forgotten, e.interrupted = before, min(e.interrupted, e.ended-before)
	}
}

// due reports whether the node should begin a login. needed means that clients wait for it.
func (e *errorCount) due(now time.Time, needed bool) bool {
	switch n := e.possible(now); {
	case e.resetting || now.Sub(e.waived) < waiveTime:
		return false
	case e.interrupted >= resetAfterInterrupted:
		return true
	case now.Sub(e.byClient) < byClientTime:
		return false
	default:
		return needed && n > 0 || n >= resetAfter && e.failure == ""
	}
}

// runResets logs in to the source whenever that is due.
func (l *logins) runResets(ctx context.Context) {
	var warned atomic.Int64
	var crowded time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.reset:
		}
		l.mu.Lock()
		before := l.errors.ended
		l.errors.interrupted = 0
		l.mu.Unlock()
		login, cancel := context.WithTimeout(ctx, resetTime)
		err := l.login(login)
		cancel()
		if !wire.IsCode(err, wire.ErTooManyUserConnections, wire.ErUserLimitReached) {
			crowded = time.Time{}
		} else if crowded.IsZero() {
			crowded = time.Now()
		}
		failure := passing(err)
		if !crowded.IsZero() && time.Since(crowded) < quotaTime {
			failure = SourceFull
		}
		// A server that does not listen has lost its count.
		refused := failure == "" && err != nil && !errors.Is(err, syscall.ECONNREFUSED)
		if failure != "" {
			l.log.Debug("cannot log in to the source for the port; retrying", "error", err)
			notify.Pause(ctx, resetPause)
		} else if refused && firstInMinute(&warned) {
			l.warnOfRefusal(err)
		}
		l.mu.Lock()
		l.errors.resetting, l.errors.failure = false, failure
		if failure == "" {
			l.errors.forget(before)
		}
		if refused { // otherwise, a fault of this account would stop all applications
			l.errors.waived = time.Now()
		}
		l.admit()
		l.mu.Unlock()
	}
}

// warnOfRefusal logs the error of a login of the node.
func (l *logins) warnOfRefusal(err error) {
	if wire.IsCode(err, wire.ErHostIsBlocked) {
		l.log.Warn("the source blocks this node, so applications cannot connect through it",
			"error", err, "next_step", "run the statement that `kingbus status` prints")
		return
	}
	l.log.Warn("cannot log in to the source; failed logins of applications can get this node blocked",
		"error", err, "next_step", "allow the account of the link one more connection from this node")
}

// passing returns the reason for clients if the error of a login would be theirs too, and may soon end.
func passing(err error) Reason {
	switch {
	case wire.IsCode(err, wire.ErConCount):
		return SourceFull
	case errors.Is(err, syscall.ECONNREFUSED):
		return ""
	case wire.Interrupted(err), errors.Is(err, context.Canceled):
		return SourceUnreachable
	}
	return ""
}
