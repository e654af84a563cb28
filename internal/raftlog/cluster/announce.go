package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A leader lets two kinds of messages wait, so that one message replaces several. Neither waits for a
// follower that is watched: see Config.Watched.
const (
	// announceAfter is how long a commit index without entries waits. The next entries bring the index,
	// too, and under load they come sooner.
	announceAfter = 20 * time.Millisecond
	// A spare follower is one without which the faster ones are a majority. While small entries follow each
	// other closely, it gets them every spareEvery, and syncs once for many commits.
	spareEvery = 20 * time.Millisecond
	// spareAfter is how long an entry that is not committed waits for a spare follower. If one of the faster
	// followers stalls, commits wait this much longer, once: then that follower is the spare one.
	spareAfter = 5 * time.Millisecond
)

// The context of a MsgApp or a MsgAppResp, which Raft does not use. Older versions ignore it.
const (
	contextKnown   = "k" // MsgApp: the leader knows that the follower has the log up to the index of the message
	contextWatched = "w" // MsgAppResp: the follower is watched
)

// follower is what a leader knows of another member, beside what Raft knows.
type follower struct {
	waiting *pb.Message // a MsgApp; nil if none waits
	due     time.Time   // when waiting has to be sent
	sent    time.Time   // when entries were last sent
	watched bool
	has     uint64 // the last entry that it has acknowledged
	rank    uint64 // of two followers with the same last entry, the one with the lower rank had it first
}

// announcements has the messages that wait for the followers.
type announcements struct {
	followers map[uint64]*follower // by Raft id; only of the present term
	answers   uint64               // the last rank
	watched   atomic.Bool          // a follower is watched; all goroutines may read it
	timer     *time.Timer          // runs while something is waiting
	expires   time.Time            // zero if the timer does not run
}

func newAnnouncements() *announcements {
	a := &announcements{followers: map[uint64]*follower{}, timer: time.NewTimer(time.Hour)}
	a.timer.Stop()
	return a
}

// wake makes the timer expire at a time, unless it expires earlier.
func (a *announcements) wake(at time.Time) {
	if a.expires.IsZero() || at.Before(a.expires) {
		a.expires = at
		a.timer.Reset(time.Until(at))
	}
}

// answered records a MsgAppResp.
func (a *announcements) answered(m *pb.Message) {
	f := a.followers[m.GetFrom()]
	if f == nil {
		return
	}
	f.watched = string(m.GetContext()) == contextWatched
	if !m.GetReject() && m.GetIndex() > f.has {
		a.answers++
		f.has, f.rank = m.GetIndex(), a.answers
	}
}

// isSpare reports whether the leader and the voters that are ahead of a follower are a majority.
func (a *announcements) isSpare(f *follower, voters []uint64) bool {
	ahead := 0
	for _, id := range voters {
		if other := a.followers[id]; other != nil && (other.has > f.has || other.has == f.has && other.rank < f.rank) {
			ahead++
		}
	}
	return ahead >= len(voters)/2
}

// sendApp sends a MsgApp, or lets it wait.
func (n *Node) sendApp(m *pb.Message) {
	a, now := n.announcements, time.Now()
	f := a.followers[m.GetTo()]
	if f == nil {
		f = &follower{}
		a.followers[m.GetTo()] = f
	}
	if !f.continuedBy(m) {
		n.sendWaiting(f, now)
	}
	f.add(m, now)
	if len(m.GetEntries()) > 0 &&
		(f.watched || !now.Before(f.due) || !isSmall(m) || !a.isSpare(f, n.group().Voters)) {
		n.sendWaiting(f, now)
		return
	}
	a.wake(f.due)
}

// lastWaiting returns the index of the last entry that waits, or 0 if none does.
func (f *follower) lastWaiting() uint64 {
	if entries := f.waiting.GetEntries(); len(entries) > 0 {
		return entries[len(entries)-1].GetIndex()
	}
	return 0
}

// continuedBy reports whether m can take the place of the message that waits.
func (f *follower) continuedBy(m *pb.Message) bool {
	last := f.lastWaiting()
	return last == 0 || m.GetIndex() == last && m.GetTerm() == f.waiting.GetTerm()
}

// add lets m wait, with the entries that are waiting before its own. It sets when a spare follower has
// to get the message.
func (f *follower) add(m *pb.Message, now time.Time) {
	earlier, last := f.waiting, f.lastWaiting()
	switch {
	case len(m.GetEntries()) == 0:
		if earlier == nil {
			f.due = now.Add(announceAfter)
		}
	case last == 0 && now.Sub(f.sent) >= spareAfter: // the entries do not follow each other closely
		f.due = now
	case last <= m.GetCommit(): // no commit needs the earlier entries
		f.due = now.Add(min(spareAfter, f.sent.Add(spareEvery).Sub(now)))
	}
	if last != 0 {
		m.Index, m.LogTerm = earlier.Index, earlier.LogTerm
		m.Entries = slices.Concat(earlier.GetEntries(), m.GetEntries())
	}
	f.waiting = m
}

func (n *Node) sendWaiting(f *follower, now time.Time) {
	if len(f.waiting.GetEntries()) > 0 {
		f.sent = now
	}
	n.peers.send(f.waiting)
	f.waiting = nil
}

// announce sends the messages that need not wait any longer. ticked means that the timer has expired.
func (n *Node) announce(ticked bool) {
	a := n.announcements
	if ticked {
		a.expires = time.Time{}
		if n.applies.len() > 0 { // see canWait
			n.applies.ready.Set()
		}
	}
	watched := false
	for id, f := range a.followers {
		if f.watched && !watched {
			_, watched = n.group().ByID(id) // a removed node never says that its readers have gone
		}
		if f.waiting == nil || !ticked && !f.watched || n.raw == nil {
			continue
		}
		now, entries := time.Now(), len(f.waiting.GetEntries()) > 0
		known := !entries && n.knownTo(id) >= f.waiting.GetIndex()
		if now.Before(f.due) && !(f.watched && (known || entries)) {
			a.wake(f.due)
			continue
		}
		if known {
			f.waiting.Context = []byte(contextKnown)
		}
		n.sendWaiting(f, now)
	}
	a.watched.Store(watched)
}

// knownTo returns the last entry that a follower is known to have, or 0 if Raft still looks for it.
func (n *Node) knownTo(follower uint64) (index uint64) {
	n.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == follower && pr.State == tracker.StateReplicate {
			index = pr.Match
		}
	})
	return index
}

// Watched reports whether a reader waits for new entries on this node or, as far as a leader knows, on a follower.
func (n *Node) Watched() bool { return n.announcements.watched.Load() || n.isWatched() }

// isWatched reports whether a reader waits for new entries on this node.
func (n *Node) isWatched() bool {
	return n.applied.changed.Waited() || n.cfg.Watched != nil && n.cfg.Watched()
}

// canWait reports whether a follower may apply small entries some milliseconds later, together with
// the next ones. That saves waking the apply goroutine for each commit.
func (n *Node) canWait() bool { return n.Leader() != n.id && !n.isWatched() }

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
