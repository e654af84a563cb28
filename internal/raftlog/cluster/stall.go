package cluster

import (
	"context"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A network with a wrong MTU drops large packets. Heartbeats pass, so Raft keeps the leader, but
// nothing is committed. Such a leader asks another voter to begin an election. Raft's own transfer
// does not work here, because it waits until that voter has the whole log. The election follows
// Raft's usual rules, so it loses only entries that were never committed.
//
// Another leader would not help if the network is slow, or if disks are slow or full. So the leader
// stays while a voter receives payloads. It also stays unless the voters with working disks are a
// majority without it.

// stallPause is the minimum time between two attempts of one node to end a stall, in units of
// stallLimit. It matters if the entries of no node arrive.
const stallPause = 6

// stallLimit returns how long a leader may make no progress. Within that time, a voter whose disk
// hangs has reported it.
func (p *Peering) stallLimit() time.Duration { return 2*p.hangLimit() + peerSilence }

// stall tracks for how long a leader has made no progress.
type stall struct {
	last   leaderProgress
	since  time.Time // when last was first seen with entries that are not committed
	warned time.Time // the last warning
	asked  time.Time // the last attempt to hand over
}

// leaderProgress changes as long as entries are on their way to being committed.
type leaderProgress struct {
	term, commit uint64
	received     uint64 // the sum of report.Received over the other voters
}

// watchCommits warns if this node leads and makes no progress, and hands over if that can help.
func (n *Node) watchCommits(s *stall) {
	var st raft.Status
	waiting := false
	if n.Leader() == n.id {
		n.onRaft(func(raw *raft.RawNode) {
			st = raw.Status()
			waiting = st.RaftState == raft.StateLeader && n.last > st.GetCommit()
		})
	}
	if !waiting {
		s.last = leaderProgress{}
		return
	}
	received, successor := n.surveyVoters(st)
	if now := (leaderProgress{st.GetTerm(), st.GetCommit(), received}); now != s.last {
		s.last, s.since = now, time.Now()
	}
	limit, age := n.cfg.stallLimit(), time.Since(s.since).Round(time.Second)
	switch {
	case age < limit:
	case successor != 0 && time.Since(s.asked) >= stallPause*limit:
		s.asked, s.warned = time.Now(), time.Now()
		m, _ := n.group().ByID(successor)
		n.log.Warn("the other nodes answer, but entries do not reach them, so this node gives up leadership; "+
			"check the MTU of the network", "for", age, "peer", m.Name)
		n.askToCampaign(successor, s.last.term)
	case time.Since(s.warned) >= stallPause*limit:
		s.warned = time.Now()
		n.log.Warn("no majority stores new entries, so nothing is committed; check the disks of the nodes, and the "+
			"MTU of the network", "for", age)
	}
}

// askToCampaign makes a voter begin an election. The voter ignores that if it has a later term by now.
func (n *Node) askToCampaign(voter, term uint64) {
	n.peers.send(&pb.Message{Type: pb.MsgTimeoutNow.Enum(), From: new(n.id), To: new(voter), Term: new(term)})
}

// YieldTo is HandOverTo for a leader with a bad network. If the rest of the log does not reach the voter within an
// election timeout, the voter begins an election without it.
func (n *Node) YieldTo(ctx context.Context, name string) error {
	term := n.Status().Term
	if m, ok := n.group().ByName(name); ok {
		defer time.AfterFunc(n.cfg.Election, func() { n.askToCampaign(m.ID, term) }).Stop()
	}
	return n.HandOverTo(ctx, name)
}

// surveyVoters returns how many bytes the other voters have received, and the voter with the longest
// log among those that could store entries. successor is 0 unless such voters are a majority.
func (n *Node) surveyVoters(st raft.Status) (received, successor uint64) {
	voters, able := n.group().Voters, 0
	for _, id := range voters {
		r, heard := n.peers.reportOf(id)
		if id == n.id || !heard {
			continue
		}
		received += r.Received
		if r.Full || r.Hangs || r.Installing != nil {
			continue
		}
		able++
		if successor == 0 || st.Progress[id].Match > st.Progress[successor].Match {
			successor = id
		}
	}
	if 2*able <= len(voters) {
		return received, 0
	}
	return received, successor
}
