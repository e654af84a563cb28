package search

import (
	"context"
	"math"
	"runtime"
	"time"
)

const (
	// restPerCommit is how much time a search leaves to a commit. It is a little more than the latency of a commit
	// with fast disks, so a client that commits without a pause gets a rest after each turn.
	restPerCommit = 1300 * time.Microsecond
	// loadMemory is about how long a commit counts for the load.
	loadMemory = 10 * time.Millisecond
	// restUnit divides each rest, because an idle Go program sleeps for whole milliseconds.
	restUnit = time.Millisecond
	// maxRest limits one rest. A longer turn has waited for the disk, the archive or the client.
	maxRest = 20 * time.Millisecond
)

// pacer keeps a search from delaying commits. The search rests between short turns, in proportion
// to the rate of commits. A commit that needs the search's CPU waits for at most one turn.
//
// A thread with a low priority would be worse. On a busy machine, the kernel would stop it while it
// holds a lock of the stream, or while Go's garbage collector waits for it.
type pacer struct {
	changes func() <-chan struct{}
	commits func() uint64
	changed <-chan struct{} // closed when the binlog grows
	turn    time.Duration   // how long the search works at least before it rests
	factor  float64         // how many times as long as it has worked it rests at most

	began   time.Time     // the present turn
	worked  time.Duration // without a rest for it
	load    float64       // the share of the time that commits claim. It can exceed 1
	counted uint64        // the commits in load
	updated time.Time     // load
}

// newPacer returns a pacer that expects a busy source at first. The fewer CPUs the node has, the shorter are the turns.
// commits may be nil.
func newPacer(changes func() <-chan struct{}, commits func() uint64) pacer {
	p := pacer{changes: changes, changed: changes(), turn: time.Millisecond, began: time.Now(), updated: time.Now()}
	if commits == nil {
		return p
	}
	p.commits, p.counted, p.load = commits, commits(), 1
	switch cpus := runtime.GOMAXPROCS(0); { // with 8 CPUs or more, one is free for a search
	case cpus <= 2:
		p.turn, p.factor = 100*time.Microsecond, 24
	case cpus <= 4:
		p.turn, p.factor = 500*time.Microsecond, 2
	case cpus < 8:
		p.factor = 1
	}
	return p
}

// due reports whether it is time to call rest.
func (p *pacer) due() bool { return time.Since(p.began) >= p.turn }

// update adds the new commits to the load. A change without a commit counts as one.
func (p *pacer) update(now time.Time) {
	p.load *= math.Exp(-float64(now.Sub(p.updated)) / float64(loadMemory))
	p.updated = now
	select {
	case <-p.changed:
		before := p.counted
		p.changed, p.counted = p.changes(), p.commits()
		p.load += float64(max(p.counted-before, 1)) * float64(restPerCommit) / float64(loadMemory)
	default:
	}
}

// rest ends a turn. At a moderate load, it rests as often as it can, because a long time of work would delay a commit.
func (p *pacer) rest(ctx context.Context) error {
	var owed time.Duration
	if p.factor > 0 {
		now := time.Now()
		p.update(now)
		p.worked = min(p.worked+now.Sub(p.began), loadMemory)
		owed = time.Duration(float64(p.worked) * min(p.load/max(1-p.load, 0), p.factor))
	}
	if rest := owed.Truncate(restUnit); rest > 0 {
		time.Sleep(min(rest, maxRest))
		p.worked = p.worked * (owed - rest) / owed
	} else {
		runtime.Gosched()
	}
	p.began = time.Now()
	return context.Cause(ctx)
}
