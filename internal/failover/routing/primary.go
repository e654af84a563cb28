package routing

import (
	"context"
	"time"

	"kingbus/internal/failover/fleet"
)

// Router tells the port for applications where the source is, and which responses may pass.
type Router struct{ fleet *fleet.Fleet }

// NewRouter returns the Router of a node.
func NewRouter(f *fleet.Fleet) *Router { return &Router{f} }

// Primary returns the address of the server that accepts writes. It returns "" during a switch of the
// source, and while applications must not connect to the source: see Host.Usable.
func (r *Router) Primary() (string, error) {
	if !r.fleet.Host.Usable() { // first, because Usable may wait for newer settings
		return "", nil
	}
	return r.unfencedSource()
}

// unfencedSource returns the address of the source in this node's settings, or "" during a switch.
func (r *Router) unfencedSource() (string, error) {
	last, err := r.fleet.Store.Switch()
	if err != nil || last != nil && last.Fenced() {
		return "", err
	}
	return r.fleet.Host.Source(), nil
}

// LastKnown is Primary for a node that may have missed a switch. Nothing may pass to that address.
func (r *Router) LastKnown() string {
	address, _ := r.unfencedSource() // the node logs the error
	return address
}

// usableEvery is how often WatchPrimary calls Host.Usable. A switch changes the settings, so
// WatchPrimary notices it at once.
const usableEvery = 100 * time.Millisecond

// WatchPrimary calls look at once, after each change of the settings, and at an interval, until ctx ends.
func (r *Router) WatchPrimary(ctx context.Context, look func()) {
	for ctx.Err() == nil {
		revision := r.fleet.Now().Revision
		look()
		wait, cancel := context.WithTimeout(ctx, usableEvery)
		_, err := r.fleet.Store.Await(wait, revision)
		closed := err != nil && wait.Err() == nil
		cancel()
		if closed {
			return
		}
	}
}
