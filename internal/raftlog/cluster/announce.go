package cluster

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// announceAfter is how long a leader waits before it sends a follower a commit index without
// entries. The next entries bring the index, too, and under load they come sooner. A follower that
// is watched does not wait: see Config.Watched.
const announceAfter = 20 * time.Millisecond

// The context of a MsgApp or a MsgAppResp, which Raft does not use. Older versions ignore it.
const (
	contextKnown   = "k" // MsgApp: the leader knows that the follower has the log up to the index of the message
	contextWatched = "w" // MsgAppResp: the follower is watched
)

// announcement is a message that only tells a follower a new commit index.
type announcement struct {
	m     *pb.Message
	since time.Time
}

// announcements has the announcements that wait, by follower.
type announcements struct {
	waiting map[uint64]announcement
	watched map[uint64]bool // followers that are watched
	timer   *time.Timer     // runs while something is waiting
	running bool
}

func newAnnouncements() announcements {
	a := announcements{waiting: map[uint64]announcement{}, watched: map[uint64]bool{}, timer: time.NewTimer(time.Hour)}
	a.timer.Stop()
	return a
}

// wake makes the timer expire after d, unless it is running.
func (a *announcements) wake(d time.Duration) {
	if !a.running {
		a.running = true
		a.timer.Reset(d)
	}
}

// sendApp sends a MsgApp, or lets it wait if it has no entries.
func (n *Node) sendApp(m *pb.Message) {
	a := &n.announcements
	if len(m.GetEntries()) > 0 {
		delete(a.waiting, m.GetTo())
		n.peers.send(m)
		return
	}
	since := time.Now()
	if earlier, ok := a.waiting[m.GetTo()]; ok {
		since = earlier.since
	}
	a.waiting[m.GetTo()] = announcement{m, since}
	a.wake(announceAfter)
}

// announce sends the announcements that need not wait any longer. ticked means that the timer has
// expired.
func (n *Node) announce(ticked bool) {
	a := &n.announcements
	if ticked {
		a.running = false
		if n.applies.len() > 0 { // see canWait
			n.applies.ready.Set()
		}
	}
	if len(a.waiting) == 0 || !ticked && len(a.watched) == 0 || n.raw == nil {
		return
	}
	next := announceAfter
	found, all := 0, len(a.waiting)
	n.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		w, ok := a.waiting[id]
		if !ok {
			return
		}
		found++
		known := pr.State == tracker.StateReplicate && pr.Match >= w.m.GetIndex()
		if left := announceAfter - time.Since(w.since); left > 0 && !(known && a.watched[id]) {
			next = min(next, left)
			return
		}
		if delete(a.waiting, id); known {
			w.m.Context = []byte(contextKnown)
		}
		n.peers.send(w.m)
	})
	if found < all { // a member was removed
		clear(a.waiting)
	}
	if len(a.waiting) > 0 {
		a.wake(next)
	}
}

// isWatched reports whether somebody waits for new entries on this node.
func (n *Node) isWatched() bool {
	return n.applied.changed.Waited() || n.cfg.Watched != nil && n.cfg.Watched()
}

// canWait reports whether a follower may apply entries some milliseconds later, together with the
// next ones. That saves waking the apply goroutine for each commit.
func (n *Node) canWait(m *pb.Message) bool {
	size := 0
	for _, e := range m.GetEntries() {
		h, err := decodeHandle(e.GetData())
		if err != nil || e.GetType() != pb.EntryNormal {
			return false
		}
		size += int(h.length)
	}
	return size <= maxAtOnce && n.Leader() != n.id && !n.isWatched()
}

// prepareAnswers completes the answers to a leader that are sent after storage work. It removes
// those that only tell the leader what it knows according to its message known, which may be nil.
func (n *Node) prepareAnswers(m, known *pb.Message) {
	m.Responses = slices.DeleteFunc(m.GetResponses(), func(r *pb.Message) bool {
		if r.GetType() != pb.MsgAppResp || r.GetTo() == n.id {
			return false
		}
		if n.isWatched() {
			r.Context = []byte(contextWatched)
		}
		return known != nil && r.GetTo() == known.GetFrom() && r.GetTerm() == known.GetTerm() &&
			!r.GetReject() && r.GetIndex() <= known.GetIndex()
	})
}
