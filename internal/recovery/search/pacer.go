package search

import (
	"context"
	"runtime"
	"time"
)

const (
	// restPerCommit is how much rest a commit earns. It is a little more than the latency of a commit with fast
	// disks, so a client that commits without a pause gets a rest after each turn.
	restPerCommit = 1400 * time.Microsecond
	// maxOwed limits the rests after the last commit.
	maxOwed = 10 * time.Millisecond
	// maxAdvance limits how much of a rest that was longer than owed counts for later commits.
	maxAdvance = 2 * time.Millisecond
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
	turn    time.Duration   // how long the search works before it rests
	factor  time.Duration   // of the time of a turn to that of its rest

	began   time.Time     // the present turn
	counted uint64        // the commits that have earned their rest
	owed    time.Duration // the rest that commits have earned
}

// newPacer returns a pacer whose rests take 1 or 2 ms, because shorter ones can take as long. The fewer
// CPUs the node has, the shorter are the turns.
func newPacer(changes func() <-chan struct{}, commits func() uint64) pacer {
	if commits == nil {
		commits = func() uint64 { return 0 }
	}
	p := pacer{changes: changes, changed: changes(), commits: commits, counted: commits()}
	p.turn, p.began = time.Millisecond, time.Now()
	switch cpus := runtime.GOMAXPROCS(0); { // with 8 CPUs or more, one is free for a search
	case cpus <= 2:
		p.turn, p.factor = 100*time.Microsecond, 19
	case cpus <= 4:
		p.turn, p.factor = 500*time.Microsecond, 2
	case cpus < 8:
		p.factor = 1
	}
	return p
}

// due reports whether it is time to call rest.
func (p *pacer) due() bool { return time.Since(p.began) >= p.turn }

// earn adds the rest for the new commits. A change without a commit counts as one.
func (p *pacer) earn() {
	before := p.counted
	p.changed, p.counted = p.changes(), p.commits()
	p.owed = min(p.owed+time.Duration(max(p.counted-before, 1))*restPerCommit, maxOwed)
}

// rest ends a turn.
func (p *pacer) rest(ctx context.Context) error {
	now := time.Now()
	select {
	case <-p.changed:
		p.earn()
	default:
	}
	if p.owed > 0 && p.factor > 0 {
		time.Sleep(min(p.factor*now.Sub(p.began), maxRest))
		p.owed = max(-maxAdvance, p.owed-time.Since(now))
	} else {
		runtime.Gosched()
	}
	p.began = time.Now()
	return context.Cause(ctx)
}
