package primaryproxy

import (
	"errors"
	"sync/atomic"
	"time"
)

// A node that has lost the majority does not know whether its target is still the source. So it must pass nothing.
// But the cause is often a short stall of another node. The commits that wait meanwhile then complete, and a client
// whose connection was closed would repeat them. So the node first suspends its connections.
//
// For a response, a suspension only adds a wait. It still needs the Gate's proof, for the time of its arrival. Most
// requests cannot wait so long: see delay.go.

// suspendTime limits a suspension.
const suspendTime = 10 * time.Second

var (
	errNotResumed = errors.New("the target was given up while the connection was suspended")
	errLate       = errors.New("the suspension has outlasted the wait")
)

// suspension is one wait for a majority.
type suspension struct {
	ended  chan struct{}
	expiry *time.Timer
}

// suspensions has the present suspension of a Forwarder, or nil. Forwarder.mu guards its changes.
type suspensions struct{ atomic.Pointer[suspension] }

// Suspend holds all requests, responses and new connections until the next call of Target. doubted is since when the
// target is in doubt. After suspendTime from then, the target is removed. It is removed at once if it is not address.
func (f *Forwarder) Suspend(address string, doubted time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if address == "" || address != f.target {
		f.retarget("")
		return
	}
	if f.suspended.Load() != nil {
		return
	}
	f.log.Info("holding the connections of applications until this node has a majority again",
		"connections", len(f.open), "limit", suspendTime)
	s := &suspension{ended: make(chan struct{})}
	s.expiry = time.AfterFunc(time.Until(doubted.Add(suspendTime)), func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.suspended.Load() == s {
			f.retarget("")
		}
	})
	f.suspended.Store(s)
	f.address.Store("")
}

// await returns when there is no suspension, or with errLate. late may be nil. After an error, nothing may pass.
func (s *suspensions) await(g *Gate, late <-chan time.Time) error {
	for now := s.Load(); now != nil; now = s.Load() {
		select {
		case <-now.ended:
		case <-g.ended:
		case <-late:
			return errLate
		}
		select {
		case <-g.ended: // a new target ends both
			return errNotResumed
		default:
		}
	}
	return nil
}
