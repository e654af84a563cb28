package search

import (
	"context"
	"runtime"
	"time"
)

const (
	// paceBytes is how many bytes are read between two looks at the clock.
	paceBytes = 32 << 10
	// turn is how long a search works before it rests.
	turn = 200 * time.Microsecond
	// quiet is how long after the last commit a search runs at full speed again.
	quiet = 100 * time.Millisecond
	// maxRest limits one rest. A longer turn has waited for the disk, the archive or the client.
	maxRest = 20 * time.Millisecond
)

// pacer keeps a search from delaying commits. While transactions arrive, the search rests between
// short turns. The fewer CPUs the node has, the longer it rests.
type pacer struct {
	changes func() <-chan struct{}
	changed <-chan struct{} // closed when the binlog grows
	factor  time.Duration   // of the time of a turn to that of its rest

	bytes     int
	began     time.Time // the present turn
	committed time.Time // when a change was last seen
}

func newPacer(changes func() <-chan struct{}) pacer {
	var factor time.Duration // with many CPUs, one is free for a search
	switch cpus := runtime.GOMAXPROCS(0); {
	case cpus <= 2:
		factor = 7
	case cpus <= 4:
		factor = 2
	case cpus < 8:
		factor = 1
	}
	return pacer{changes: changes, changed: changes(), factor: factor, began: time.Now()}
}

// due counts bytes that were read, and reports whether it is time to call rest.
func (p *pacer) due(bytes int) bool {
	if p.bytes += bytes; p.bytes < paceBytes {
		return false
	}
	p.bytes = 0
	return time.Since(p.began) >= turn
}

// rest ends a turn.
func (p *pacer) rest(ctx context.Context) error {
	now := time.Now()
	select {
	case <-p.changed:
		p.changed, p.committed = p.changes(), now
	default:
	}
	if now.Sub(p.committed) < quiet && p.factor > 0 {
		time.Sleep(min(p.factor*now.Sub(p.began), maxRest))
	} else {
		runtime.Gosched()
	}
	p.began = time.Now()
	return context.Cause(ctx)
}
