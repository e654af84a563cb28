package cluster

import (
	"sync/atomic"
	"time"
)

// pulse measures how long a goroutine has been busy with the same piece of work. A disk that hangs
// returns no error, so this is how the node notices it.
type pulse struct {
	since atomic.Int64 // nanoseconds since 1970; 0 if there is no work
}

// begin records the start of work, unless work has already begun.
func (p *pulse) begin() { p.since.CompareAndSwap(0, time.Now().UnixNano()) }

// end records that the work is done.
func (p *pulse) end() { p.since.Store(0) }

// age returns how long the current piece of work has taken.
func (p *pulse) age() time.Duration {
	if since := p.since.Load(); since != 0 {
		return time.Since(time.Unix(0, since))
	}
	return 0
}

// hangs returns how long this node has been unable to append or to apply. It returns 0 unless that
// is so long that another node should lead.
func (n *Node) hangs() time.Duration {
	if age := max(n.appending.age(), n.applying.age()); age > n.cfg.hangLimit() {
		return age
	}
	return 0
}

// hangLimit returns how long an append or an apply may take before the disk counts as hanging.
func (p *Peering) hangLimit() time.Duration { return max(4*p.Election, time.Second) }
