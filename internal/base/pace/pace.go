// Package pace limits the bandwidth of streams.
package pace

import (
	"context"
	"io"
	"sync"
	"time"

	"kingbus/internal/base/notify"
)

// burst is how much of an idle time a stream may make up for. It also covers pauses that take too long.
const burst = 100 * time.Millisecond

// Limit is a bandwidth that several streams can share. A nil Limit sets none.
type Limit struct {
	rate float64

	mu  sync.Mutex
	due time.Time // when the bytes so far are paid for
}

// New returns a limit in bytes per second, or nil for 0.
func New(rate uint64) *Limit {
	if rate == 0 {
		return nil
	}
	return &Limit{rate: float64(rate)}
}

// Reader returns a reader that pauses after each read, until ctx ends.
func (l *Limit) Reader(ctx context.Context, from io.Reader) io.Reader {
	if l == nil {
		return from
	}
	return reader{ctx, from, l}
}

// take returns how long to pause after some bytes.
func (l *Limit) take(bytes int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if oldest := time.Now().Add(-burst); l.due.Before(oldest) {
		l.due = oldest
	}
	l.due = l.due.Add(time.Duration(float64(bytes) / l.rate * float64(time.Second)))
	return time.Until(l.due)
}

type reader struct {
	ctx   context.Context
	from  io.Reader
	limit *Limit
}

func (r reader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if pause := r.limit.take(n); pause > 0 {
		notify.Pause(r.ctx, pause)
	}
	if r.ctx.Err() != nil {
		return n, r.ctx.Err()
	}
	return n, err
}
