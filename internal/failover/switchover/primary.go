package switchover

import (
	"context"
	"time"
)

// Primary returns the address of the server that accepts writes. It returns "" during a switch of the
// source, and while applications must not connect to the source: see Host.Usable.
func (m *Manager) Primary() (string, error) {
	if !m.host.Usable() { // first, because Usable may wait for newer settings
		return "", nil
	}
	return m.unfencedSource()
}

// unfencedSource returns the address of the source in this node's settings, or "" during a switch.
func (m *Manager) unfencedSource() (string, error) {
	last, err := m.Switch()
	if err != nil || last != nil && last.Fenced() {
		return "", err
	}
	return m.host.Source(), nil
}

// usableEvery is how often WatchPrimary calls Host.Usable. A switch changes the settings, so
// WatchPrimary notices it at once.
const usableEvery = 100 * time.Millisecond

// WatchPrimary calls look at once, after each change of the settings, and at an interval, until ctx ends.
func (m *Manager) WatchPrimary(ctx context.Context, look func()) {
	for ctx.Err() == nil {
		revision := m.Now().Revision
		look()
		wait, cancel := context.WithTimeout(ctx, usableEvery)
		_, err := m.Await(wait, revision)
		closed := err != nil && wait.Err() == nil
		cancel()
		if closed {
			return
		}
	}
}
