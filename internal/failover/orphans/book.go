package orphans

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"kingbus/internal/port/primaryproxy"
)

const (
	// lostAfter is the number of seconds without a report after which a node is lost. A node that is only cut off
	// has passed no request for seconds by then, and is about to close its connections.
	lostAfter = 8
	// closeTime is how long the source gets to notice by itself that a connection was dropped.
	closeTime = 2 * time.Second
	// lockTime is how long after a loss an orphan may still get a lock, which resets the age of its silence.
	lockTime = time.Minute
	// maxDropped limits the dropped sessions that are kept for one node.
	maxDropped = 20_000
)

// key identifies a session at one process of a server.
type key struct {
	source string
	id     uint32
	port   uint16
}

// session is a listed session, with times of this node's clock.
type session struct {
	key
	began, dropped time.Time
}

func sessionOf(source string, s primaryproxy.Session, now time.Time) session {
	return session{key: key{source, s.ID, s.Port}, began: now.Add(-time.Duration(s.Seconds) * time.Second)}
}

// node is what is known about the sessions of one node.
type node struct {
	process int64
	uptime  time.Duration // of its last list
	host    string
	heard   time.Time
	// cleanStart and stopping are from the last report.
	cleanStart, stopping bool
	// silent counts the leader's seconds without a report. Unlike a clock, it stands while the leader is frozen.
	silent int
	// listed are the open sessions of the last list, and recent those of the last report.
	listed, recent, dropped []session
	// Sessions that no list has may be orphans if they have been silent since before cutoff, and if their id is at
	// most newest. cutoff is zero while there is nothing to look for. newest is 0 until the first look.
	cutoff time.Time
	newest uint64
	// harm is the last verdict.Orphans.Harm, and harmed when it was seen.
	harm   string
	harmed time.Time
}

func (n *node) open() []session { return slices.Concat(n.listed, n.recent) }

func (n *node) lost() bool { return n.silent >= lostAfter }

func (n *node) suspect(before time.Time) {
	if before.After(n.cutoff) {
		n.cutoff, n.newest = before, 0
	}
}

func (n *node) drop(s session, now time.Time) {
	s.dropped = now
	n.dropped = append(n.dropped[max(0, len(n.dropped)+1-maxDropped):], s)
}

// book has the sessions of all nodes. It does no I/O, and reads no clock. The zero value is ready to use.
type book struct {
	mu    sync.Mutex
	nodes map[string]*node
}

// at returns the entry of a node. The caller holds mu.
func (b *book) at(name string, now time.Time) *node {
	if b.nodes == nil {
		b.nodes = map[string]*node{}
	}
	if b.nodes[name] == nil {
		b.nodes[name] = &node{heard: now}
	}
	return b.nodes[name]
}

func (b *book) names() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.nodes))
}

func (b *book) heard(name string) (at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.nodes[name]; n != nil {
		at = n.heard
	}
	return at
}

// hear notes a report of a node. Its Process is 0 while the node starts, and for an older version.
func (b *book) hear(name string, r report, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.at(name, now)
	if r.Process != n.process {
		for _, s := range n.open() {
			n.drop(s, now)
		}
		if n.host != "" && r.Process != 0 && !r.CleanStart {
			n.suspect(now)
		}
		n.process, n.uptime, n.listed = r.Process, 0, nil
	}
	n.heard, n.silent, n.recent = now, 0, nil
	n.cleanStart, n.stopping = r.CleanStart, r.Stopping
	for _, s := range r.Recent {
		n.recent = append(n.recent, sessionOf(r.Source, s, now))
	}
}

// take notes a list. Only the reports say which process runs, because a request can arrive late.
func (b *book) take(l List, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.nodes[l.Node]
	if n == nil || l.Process != n.process || l.Uptime < n.uptime {
		return errors.New("the list does not fit the last report of its node")
	}
	if l.Host != "" {
		if n.host == "" && !n.cleanStart { // this node may have missed the lists of an earlier process
			n.suspect(now.Add(-l.Uptime))
		}
		n.host = l.Host
	}
	n.uptime, n.listed = l.Uptime, nil
	for source, some := range l.Sessions {
		for _, listed := range some {
			s := sessionOf(source, listed, now)
			if listed.Dropped {
				n.drop(s, now)
			} else {
				n.listed = append(n.listed, s)
			}
		}
	}
	return nil
}

// tick counts a second of the leader. It reports whether the source may have orphans.
func (b *book) tick(self string, s Situation, now time.Time) (due bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name := range s.Ports {
		b.at(name, now)
	}
	for name, n := range b.nodes {
		if name != self {
			n.silent++
		}
		member, listens := s.Ports[name]
		used := len(n.listed)+len(n.recent) > 0 || n.host != "" || listens && n.process == 0
		switch {
		case !used || n.silent != lostAfter:
		case n.stopping && member.Refuses: // a refusal alone could also come from a machine that has booted again
			n.suspect(time.Unix(0, 0)) // no session is that old, so the leader only looks for the listed ones
		default:
			n.suspect(n.heard.Add(lockTime))
		}
		if s.Calm { // the fence ends the sessions at a former source
			n.dropped = slices.DeleteFunc(n.dropped, func(d session) bool { return d.source != s.Source })
		}
		due = due || !n.cutoff.IsZero() || len(n.dropped) > 0 && now.Sub(n.dropped[0].dropped) >= closeTime
	}
	return due
}
