package primaryproxy

import (
	"cmp"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
)

// connection is one forwarded connection.
type connection struct {
	client, server *net.TCPConn
	lane           *Lane
	since          time.Time
	login          *attempt
	greeted        *notify.Broadcast // is notified of the greeting; nil afterwards
	drains         *drains
	suspended      *suspensions
	delays         *delays
	farewell       []byte // the last bytes of the source, if holdFarewell has kept them from the client

	mu       sync.Mutex // guards dialogue and cut, and the change of sealed: see seal.go
	dialogue dialogue
	sealed   atomic.Bool // no further request may pass
	cut      bool        // see Forwarder.noteCut

	sending      atomic.Bool   // a piece of a response is held, or on its way
	sessionEnded atomic.Bool   // an idle client notices that only with its next request
	left         atomic.Bool   // the client sends no more
	wasReset     atomic.Bool   // see reset
	id           atomic.Uint32 // see Session; 0 if it is not known

	// CloseDead owns the rest. outages are those of client and server.
	probed  bool
	outages [2]outage
}

// flow decides on the pieces of one direction. One goroutine calls its methods.
type flow interface {
	// watched reports whether admit needs the data of the next piece.
	watched() bool
	// admit is called before a piece is sent. piece is nil if its data stays in the kernel. See also errSkip.
	admit(piece []byte) error
	// sent is called after a piece was sent.
	sent()
}

// requests and responses are the two flows of a connection.
type (
	requests  struct{ *connection }
	responses struct{ *connection }
)

func (c *connection) watched() bool {
	return c.login.watched.Load() || c.sealed.Load() || c.drains.active()
}

func (c requests) admit(piece []byte) error {
	r, passes := c.noteRequest(piece)
	if !passes {
		return errSkip
	}
	if err := c.awaitTurn(&r, piece); err != nil { // a drain knows by now that the client waits
		return err
	}
	c.lane.Request()
	return nil
}

func (requests) sent() {}

func (c responses) admit(piece []byte) error {
	if c.greeted != nil {
		c.noteGreeting(piece)
	}
	instead, whole := c.holdFarewell(piece)
	if !whole && instead == nil {
		return errSkip
	}
	c.sending.Store(true)
	if err := c.lane.Response(); err != nil {
		return err
	}
	if err := c.suspended.await(c.lane.gate, nil); err != nil {
		return err
	}
	if served := &c.lane.gate.counts.served; !served.Load() && !c.login.watched.Load() {
		served.Store(true)
	}
	c.noteResponse(piece)
	if instead != nil {
		if _, err := c.client.Write(instead); err != nil || !whole {
			return cmp.Or(err, errSkip)
		}
	}
	return nil
}

func (c responses) sent() { c.sending.Store(false) }

// hangUp ends the connection as if its client had closed it. It does not wait.
func (c *connection) hangUp() { _ = c.client.SetReadDeadline(time.Now()) }

// relay moves data until both directions have ended. first reports whether this node has closed the connection to
// the source before the source did. It calls silenced with the result of reading the responses.
func (c *connection) relay(s spares, silenced func(error)) (first bool, err error) {
	ended, done := make(chan struct{}), make(chan error)
	go func() {
		err := s.transfer(c.server, c.client, requests{c})
		c.left.Store(true)
		if c.id.Load() == 0 && time.Since(c.since) > doubtTime { // it has waited in vain for the greeting
			c.lane.gate.counts.failed.Store(true)
		}
		switch first = c.awaitClose(ended); {
		case !first:
		case errors.Is(err, errClientGone):
			c.reset()
		case !c.resetIfStale():
			_ = c.server.CloseWrite()
		}
		done <- err
	}()
	err = s.transfer(c.client, c.server, responses{c})
	silenced(err)
	_ = c.client.CloseWrite()
	switch {
	case errors.Is(err, errUnproven): // the session must not keep its locks until the client notices
		c.resetIfStale()
		_ = c.server.Close()
		_ = c.client.Close()
	case c.wasReset.Load():
	case c.sealed.Load():
		_ = c.client.SetReadDeadline(time.Now().Add(lingerTime))
	case err != nil && c.login.watched.Load(): // the client is gone, but the source may not have counted that yet
		c.hangUp()
		_ = c.server.SetReadDeadline(time.Now().Add(patience))
		_, _ = io.CopyN(io.Discard, c.server, maxUnread)
	}
	close(ended)
	c.sessionEnded.Store(true)
	c.noteEnd()
	c.login.end(true)
	err = errors.Join(err, <-done)
	return first || c.sealed.Load(), err
}

// maxUnread is more than a source sends during a login.
const maxUnread = 64 << 10

// awaitClose is called when the client sends no more. It reports whether this node has to tell the source. After
// COM_QUIT, the source closes the connection by itself.
func (c *connection) awaitClose(ended <-chan struct{}) bool {
	if !c.login.interrupts() {
		select {
		case <-ended:
		case <-time.After(closeWait):
		}
	}
	c.login.leave(ended)
	select {
	case <-ended:
		return false
	default:
		return true
	}
}
