package logging

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
)

const (
	// maxQueued limits the bytes that wait to be written. The writer may hold as much again.
	maxQueued = 1 << 20
	// maxLine limits the length of a line. The rest is cut off.
	maxLine = 64 << 10
)

// queue passes lines to a writer that may block.
type queue struct {
	out     io.Writer
	dropped func(lines uint64) // run calls it with their number; it may write to the queue
	allLost atomic.Uint64

	mu      sync.Mutex
	waiting []byte
	lost    uint64 // lines that were dropped or not written, since the last call of dropped
	closed  bool
	wake    notify.Signal // has a token while there is something to write
	done    chan struct{} // closed when run has returned
}

func newQueue(out io.Writer, dropped func(lines uint64)) *queue {
	return &queue{out: out, dropped: dropped, wake: notify.NewSignal(), done: make(chan struct{})}
}

// Write implements io.Writer for one line at a time. It never blocks, and never fails.
func (q *queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(line)
	cut := line[:min(n, maxLine)]
	if q.closed || len(q.waiting)+len(cut)+1 > maxQueued {
		q.lost++
		q.allLost.Add(1)
		return n, nil
	}
	q.waiting = append(q.waiting, cut...)
	if len(cut) < n {
		q.waiting = append(q.waiting, '\n')
	}
	q.wake.Set()
	return n, nil
}

// run writes queued lines until the queue is closed and empty.
func (q *queue) run() {
	defer close(q.done)
	var writing []byte
	for range q.wake {
		q.mu.Lock()
		writing, q.waiting = q.waiting, writing[:0]
		closed := q.closed
		q.mu.Unlock()
		n, err := q.out.Write(writing)
		failed := uint64(bytes.Count(writing[n:], []byte{'\n'}))
		q.allLost.Add(failed)
		q.mu.Lock()
		q.lost += failed
		var lost uint64
		if err == nil { // otherwise, the report would be lost, too
			lost, q.lost = q.lost, 0
		}
		q.mu.Unlock()
		if lost > 0 {
			q.dropped(lost)
		}
		if closed {
			return
		}
	}
}

// close lets run write the queued lines, and waits for it until the timeout.
func (q *queue) close(timeout time.Duration) {
	q.mu.Lock()
	q.closed = true
	q.wake.Set()
	q.mu.Unlock()
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-q.done:
	case <-t.C:
	}
}
