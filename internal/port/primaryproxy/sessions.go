package primaryproxy

import (
	"cmp"
	"errors"
	"slices"
	"syscall"
	"time"

	"kingbus/internal/mysql/wire"
)

// Session identifies a forwarded connection at its server. Nodes send it to each other, so the names in JSON must
// not change.
type Session struct {
	// ID is the connection id in the greeting. Port is the node's local port.
	ID   uint32 `json:"id"`
	Port uint16 `json:"port"`
	// Seconds is the age. A server gives out the same ids again after a restart.
	Seconds uint32 `json:"seconds,omitempty"`
	// Dropped means that the node has given the connection up, and that the server may not know that.
	Dropped bool `json:"dropped,omitempty"`
}

// droppedSession is a Session that a Forwarder has given up.
type droppedSession struct {
	Session
	target string
	since  time.Time
}

// noteGreeting takes the connection id from the first piece of the source.
func (c *connection) noteGreeting(piece []byte) {
	if g, err := wire.ParseGreeting(piece[min(len(piece), packetHeader):]); err == nil {
		c.id.Store(g.ConnectionID)
		c.greeted.Notify()
	}
	c.greeted = nil
}

func (c *connection) session() Session {
	return Session{ID: c.id.Load(), Port: addressOf(c.server.LocalAddr()).Port()}
}

// endedBySource reports whether the result of reading the responses shows that the source has ended the session.
// A source that closes after COM_QUIT can reset the connection.
func (c *connection) endedBySource(err error) bool {
	return err == nil || c.left.Load() && errors.Is(err, syscall.ECONNRESET)
}

// drop notes that the node gives an open connection up. The caller holds mu.
func (f *Forwarder) drop(c *connection) {
	if _, open := f.open[c]; !open || c.id.Load() == 0 || c.sessionEnded.Swap(true) {
		return
	}
	d := droppedSession{c.session(), f.target, c.since}
	d.Dropped = true
	f.dropped = append(f.dropped[max(0, len(f.dropped)+1-maxConnections):], d)
	f.drops++
	f.sessions.Notify()
}

// SessionsChanged returns a channel that is closed when the next session begins, or is dropped.
func (f *Forwarder) SessionsChanged() <-chan struct{} { return f.sessions.Wait() }

// Newest returns the target, and a limited number of its newest open sessions below an age.
func (f *Forwarder) Newest(limit int, age time.Duration) (target string, newest []Session) {
	now := time.Now()
	f.mu.Lock()
	target = f.target
	for c := range f.open {
		if now.Sub(c.since) < age && c.id.Load() != 0 && !c.sessionEnded.Load() {
			s := c.session()
			s.Seconds = uint32(max(0, now.Sub(c.since)).Seconds())
			newest = append(newest, s)
		}
	}
	f.mu.Unlock()
	slices.SortFunc(newest, func(a, b Session) int { return cmp.Compare(b.ID, a.ID) })
	return target, newest[:min(len(newest), limit)]
}

// Sessions returns the open sessions, and those that were dropped since an earlier call has returned mark. They are
// grouped by the address of their server.
func (f *Forwarder) Sessions(mark int) (all map[string][]Session, next int) {
	all = map[string][]Session{}
	add := func(target string, s Session, since time.Time) {
		s.Seconds = uint32(time.Since(since).Seconds())
		all[target] = append(all[target], s)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.open {
		if c.id.Load() != 0 && !c.sessionEnded.Load() {
			add(f.target, c.session(), c.since)
		}
	}
	for _, d := range f.dropped[max(0, len(f.dropped)-(f.drops-mark)):] {
		add(d.target, d.Session, d.since)
	}
	return all, f.drops
}
