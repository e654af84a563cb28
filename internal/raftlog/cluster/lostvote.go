package cluster

import (
	"context"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/peer"
)

// claim is the last entry that this node has acknowledged and lost, according to a leader. The zero
// value means that there is none.
//
// Such a node may have to run Raft before it has the entries back, because the leader may have no
// majority without it. But another node may lack the same entries. If the two elected a leader, the
// entries would be lost, although a majority has acknowledged them. So the node votes as if its log
// still ended with the lost entry: only for nodes that have the entry, and not for itself.
type claim struct {
	entryID        // the term is that of the leader, so it is not lower than the entry's
	leader  uint64 // Raft id
}

// showsLoss reports whether a message proves that this node has acknowledged entries that are not
// in its log: a leader's heartbeat never contains a commit index beyond the entries that the
// follower has acknowledged. The library would treat such a message as a bug of its own.
func (n *Node) showsLoss(in incoming) bool {
	return in.m.GetType() == pb.MsgHeartbeat && in.m.GetCommit() > n.last && in.m.GetTerm() >= n.term
}

// doubt stops Raft, in the loop, because a leader's heartbeat shows that this node lacks entries that
// it has acknowledged. Then the data folder is an old copy, or the disk has lost writes. The node
// fetches the entries from a leader that has a majority without it.
//
// The heartbeat may be forged, so nothing about it is stored. If the node finds no such leader, it
// continues with the entries that it has (see believe).
func (c *catcher) doubt(m *pb.Message) {
	c.n.log.Error("according to the leader, this node lacks entries that it has acknowledged; fetching them",
		"last_entry", c.n.last, "acknowledged", m.GetCommit(), "dir", c.n.cfg.Dir)
	c.claim.Store(&claim{entryID{m.GetCommit(), m.GetTerm()}, m.GetFrom()})
	c.doubted.Store(true)
	c.n.stopRaft()
	c.wake.Set()
}

// believe reports whether a doubted node may take part in Raft again, although it found no leader
// that has a majority without it. By now, any leader that needs this node has stepped down. The
// next leader counts only what this node acknowledges from then on.
func (c *catcher) believe() bool {
	return c.doubted.Load() && c.lostLog.UpTo == 0 && c.job == nil && c.took() > 5*c.n.cfg.Patience
}

// continueWithout starts Raft without the lost entries. A real leader has them in its own log, so a
// claim that goes beyond its log was forged.
func (c *catcher) continueWithout(ctx context.Context, reason error) error {
	n, lost, last := c.n, *c.claim.Load(), c.n.segments.LastIndex()
	if m, ok := n.group().ByID(lost.leader); ok {
		ctx, cancel := context.WithTimeout(ctx, peerSilence)
		defer cancel()
		if conn, h, err := n.peers.dial(ctx, peer.KindCall, m); err == nil {
			_ = conn.Close()
			lost.index = min(lost.index, h.Last)
		}
	}
	if lost.index <= last {
		lost = claim{}
	}
	n.log.Warn("no leader has a majority without this node; continuing with the existing entries. Until this node has "+
		"the lost entries, it votes only for nodes that have them",
		"last_entry", last, "lost_to", lost.index, "error", reason)
	c.doubted.Store(false)
	if !n.call(func() { n.lost = lost }) {
		return ErrClosed
	}
	return n.resumeRaft()
}

// withholds reports whether Raft must not see a request for this node's vote, because the candidate
// may lack entries that this node has acknowledged.
func (n *Node) withholds(m *pb.Message) bool {
	if n.lost.index == 0 || m.GetType() != pb.MsgVote && m.GetType() != pb.MsgPreVote ||
		m.GetLogTerm() > n.lost.term || m.GetLogTerm() == n.lost.term && m.GetIndex() >= n.lost.index {
		return false
	}
	if time.Since(n.withheld) >= logEvery {
		n.withheld = time.Now()
		n.log.Warn("refused to vote for a node that may lack committed entries: start the node that led before. "+
			"If that node is lost for good, restart this one; the entries are then lost, too",
			"raft_id", m.GetFrom(), "its_last_entry", m.GetIndex(), "committed", n.lost.index)
	}
	return true
}

// noteRegained ends a claim when this node has the lost entries. It has them if their index is
// committed, or if its log has an entry of a later term: a later leader had all of them.
func (n *Node) noteRegained() {
	if n.lost.index == 0 {
		return
	}
	last, _ := n.window.LastIndex()
	term, err := n.window.Term(last)
	if n.raw.BasicStatus().GetCommit() >= n.lost.index || err == nil && term > n.lost.term {
		n.lost = claim{}
	}
}
