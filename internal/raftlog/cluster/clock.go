package cluster

import (
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/notify"
)

// Raft counts time in ticks. An idle node would spend most of its CPU time on waking up for them. So a node
// wakes for each tick only while an election may be near, and otherwise counts several ticks at once.

// ticksPerBeat returns the number of ticks between two heartbeats. An election timeout has at least ten ticks,
// because Raft adds a random number of them to tell candidates apart.
func (p *Peering) ticksPerBeat() int { return int((10*p.Heartbeat + p.Election - 1) / p.Election) }

// tick returns Raft's unit of time.
func (p *Peering) tick() time.Duration { return p.Heartbeat / time.Duration(p.ticksPerBeat()) }

func (p *Peering) electionTicks() int { return int(p.Election / p.tick()) }

// countTime gives Raft the ticks that have passed, and sets the clock. due is when the clock expired.
func (n *Node) countTime(due time.Time) {
	group := n.group()
	if n.raw != nil && n.raw.BasicStatus().RaftState == raft.StateLeader {
		n.leaders.note(heardLeader{id: n.id, term: n.term})
		n.ticks(n.cfg.ticksPerBeat())
		if len(group.Members) == 1 { // no node needs heartbeats
			n.clock.Reset(notify.Next(n.cfg.Election))
		} else {
			n.clock.Reset(notify.Next(n.cfg.Heartbeat))
		}
		return
	}
	tick, passed := n.cfg.tick(), 1
	if !n.heard.IsZero() {
		silent := time.Since(n.heard)
		if silent < n.cfg.Heartbeat+n.cfg.Heartbeat/2 {
			n.clock.Reset(notify.Next(n.cfg.Election / 2))
			return
		}
		n.heard = time.Time{}
		// If the clock is late, this process has stood still. Then the silence says nothing about the leader.
		if time.Since(due) <= tick {
			passed = min(int(silent/tick), n.cfg.electionTicks()-2) // the last ticks have this voter's own moment
		}
	}
	n.ticks(passed)
	if !group.IsVoter(n.id) {
		n.forgetSilentLeader()
	}
	// Candidates of the same moment may all fail, and the cluster has no leader for another election timeout.
	// So each voter has a moment of its own within the tick.
	turn := 0
	for _, id := range group.Voters {
		if id < n.id {
			turn++
		}
	}
	next := notify.Next(tick) + tick*time.Duration(turn)/time.Duration(max(1, len(group.Voters)))
	if next > tick {
		next -= tick
	}
	n.clock.Reset(next)
}

// forgetSilentLeader makes a learner notice that it is cut off. Raft forgets a leader only when it begins an election,
// which a voter does after two election timeouts at the latest, and a learner never.
func (n *Node) forgetSilentLeader() {
	c := n.contact.Load()
	if n.raw == nil || c == nil || c.leader == 0 {
		return
	}
	if min(time.Since(c.since), time.Since(n.leaders.last.at)) > 2*n.cfg.Election {
		_ = n.raw.ForgetLeader() // it never fails
	}
}

func (n *Node) ticks(count int) {
	for i := 0; i < count && n.raw != nil; i++ {
		n.raw.Tick()
	}
}

// noteHeard lets a follower rest after a message of its leader. Raft counts ticks from that message on, so it
// needs none while such messages arrive.
func (n *Node) noteHeard(m *pb.Message) {
	t := m.GetType()
	if (t == pb.MsgHeartbeat || t == pb.MsgApp) && m.GetFrom() == n.Leader() && m.GetTerm() == n.term {
		n.heard = time.Now()
		n.leaders.note(heardLeader{m.GetFrom(), n.term, n.heard})
	}
}

// endRest makes a follower count each tick again, after a change of its role, its leader or its term.
func (n *Node) endRest() {
	if !n.heard.IsZero() {
		n.heard = time.Time{}
		n.clock.Reset(n.cfg.tick())
	}
}
