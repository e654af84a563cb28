package routing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/roster"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/meta"
)

// DownAfter is the silence after which a node counts as down, so that it no longer cancels a switchover.
const DownAfter = 10 * time.Second

const (
	// drainLease is how long a port stays paused after the last request. So it forwards again even if the cluster
	// cannot store the end of the drain. New connections wait twice as long before they are refused.
	drainLease = 5 * time.Second
	// lastTime is how long a port waits in the last round of a drain. replyTime is for the way there and back.
	lastTime, replyTime = 100 * time.Millisecond, 200 * time.Millisecond
)

// DrainRequest asks a node to drain its port. Nodes send it to each other, so the names in JSON must not change.
type DrainRequest struct {
	// Switch and Step are the last switch in the settings with Revision. The drain ends when they change. The
	// request can arrive before these settings, and also long after them.
	Switch   uint64      `json:"switch,string"`
	Step     roster.Step `json:"step"`
	Revision uint64      `json:"revision"`
	// Last means that the remaining sessions run no write, so the port seals them, too, except for open commits.
	Last bool `json:"last,omitempty"`
}

// DrainFor returns the request for a drain that lasts as long as the state of the last switch.
func DrainFor(now *roster.Roster) DrainRequest {
	q := DrainRequest{Revision: now.Revision}
	if sw := now.Last(); sw != nil {
		q.Switch, q.Step = sw.ID, sw.Step
	}
	return q
}

func (q DrainRequest) same(other DrainRequest) bool {
	return q.Switch == other.Switch && q.Step == other.Step
}

func (q DrainRequest) outdatedBy(other DrainRequest) bool {
	return other.Revision >= q.Revision && !q.same(other)
}

func (q DrainRequest) limit() time.Duration {
	if q.Last {
		return lastTime
	}
	return primaryproxy.PauseTime
}

// PausingPort is the part of *primaryproxy.Forwarder that a Drainer needs.
type PausingPort interface {
	Pause()
	Resume()
	SealAll() (commits int)
	Await(ctx context.Context, limit time.Duration) primaryproxy.Unfinished
}

// Drainer pauses and resumes the port of one node. It is safe for concurrent use.
type Drainer struct {
	port PausingPort

	mu     sync.Mutex
	newest DrainRequest // the newest state of the switch, from the settings or from a request
	until  time.Time    // the end of the lease; zero unless the port is paused
}

// NewDrainer returns the Drainer of a port.
func NewDrainer(port PausingPort) *Drainer { return &Drainer{port: port} }

// Follow applies the node's settings, and must be called regularly. The port's target must be at least as new as
// these settings, or the waiting connections would go to a fenced source.
func (d *Drainer) Follow(now *roster.Roster) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := DrainFor(now)
	changed := d.newest.outdatedBy(q)
	if changed {
		d.newest = q
	}
	switch {
	case changed && q.Step == roster.StepDrain: // the leader may not reach this node with its request
		d.port.Pause()
		d.until = time.Now().Add(drainLease)
	case changed && q.Step == roster.StepCheck && !now.Last().Failover:
		// A paused port stays so, because a handover makes the source read-only before its second switchover.
	case !d.until.IsZero() && (changed || time.Now().After(d.until)):
		d.port.Resume()
		d.until = time.Time{}
	}
}

// Answer drains the port, and returns what has not finished in time.
func (d *Drainer) Answer(ctx context.Context, q DrainRequest) (primaryproxy.Unfinished, error) {
	d.mu.Lock()
	if q.outdatedBy(d.newest) {
		d.mu.Unlock()
		return primaryproxy.Unfinished{}, roster.ErrChanged
	}
	if d.until.IsZero() || !q.same(d.newest) {
		d.port.Pause()
	}
	d.newest, d.until = q, time.Now().Add(drainLease)
	var spared int
	if q.Last {
		spared = d.port.SealAll()
	}
	d.mu.Unlock()
	left := d.port.Await(ctx, q.limit())
	if len(left.Sessions) > 0 && spared > left.Commits { // any write can have passed as a clean-up since then
		left.Commits, left.Held = spared, true
	}
	return left, nil
}

// AskPort calls Drainer.Answer at one node.
type AskPort func(context.Context, DrainRequest) (primaryproxy.Unfinished, error)

// Ports returns the ports of the nodes that may be running, by the name of the node. A node that is down, or that had
// no clients, has nothing unfinished even if it does not reply.
type Ports func() map[string]AskPort

// Drain sends a request to all ports. It returns what they have not finished, and the nodes that have not replied.
func (p Ports) Drain(ctx context.Context, q DrainRequest) (left primaryproxy.Unfinished, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, q.limit()+replyTime)
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	for name, ask := range p() {
		asked.Go(func() {
			one, replied := ask.insist(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			left.Sessions, left.Held = append(left.Sessions, one.Sessions...), left.Held || one.Held
			left.Commits += one.Commits
			if !replied {
				silent = append(silent, name)
			}
		})
	}
	asked.Wait()
	slices.Sort(silent)
	return left, silent
}

// insist repeats a request until ctx ends. There is nothing to wait for at a node that does not run, or that refuses
// the request because it has no port.
func (ask AskPort) insist(ctx context.Context, q DrainRequest) (left primaryproxy.Unfinished, replied bool) {
	for {
		left, err := ask(ctx, q)
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, new(*meta.Refusal)) {
			return left, true
		}
		if !notify.Pause(ctx, 20*time.Millisecond) {
			return left, false
		}
	}
}
