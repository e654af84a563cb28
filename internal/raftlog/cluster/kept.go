package cluster

import (
	"context"
	"sync"
	"time"

	"kingbus/internal/raftlog/peer"
)

type frequentKey struct{}

// Frequent returns the context for a request to the leader that is sent many times a second. Such requests
// share a connection, which saves the TCP and TLS handshakes. That connection may be dead. So the request must
// change nothing, and ctx needs a short deadline.
func Frequent(ctx context.Context) context.Context {
	return context.WithValue(ctx, frequentKey{}, true)
}

// keptTime is how long a connection may be unused. The other node closes it after callTime.
const keptTime = callTime / 3

// keptCall has the connection of the last frequent request. The zero value is ready to use.
type keptCall struct {
	mu     sync.Mutex
	conn   *peer.Conn // nil if there is none, or while it is in use
	to     uint64
	used   time.Time
	closed bool
}

// take returns the connection to a node for a frequent request, or nil.
func (k *keptCall) take(ctx context.Context, to uint64) *peer.Conn {
	if ctx.Value(frequentKey{}) == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.to != to || time.Since(k.used) > keptTime {
		k.dropLocked()
	}
	c := k.conn
	k.conn = nil
	return c
}

// put keeps the connection of a frequent request. If it returns false, the caller must close the connection.
func (k *keptCall) put(ctx context.Context, to uint64, c *peer.Conn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if ctx.Value(frequentKey{}) == nil || k.closed {
		return false
	}
	k.dropLocked()
	k.conn, k.to, k.used = c, to, time.Now()
	return true
}

func (k *keptCall) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	k.dropLocked()
}

func (k *keptCall) dropLocked() {
	if k.conn != nil {
		_ = k.conn.Close()
		k.conn = nil
	}
}
