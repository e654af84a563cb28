package cluster

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/raft/v3"
)

// Usually, a follower that no longer hears from the leader waits for an election timeout before it
// votes or becomes a candidate. If the leader's process has ended, nobody has to wait: the operating
// system closes all connections of a process that ends, and refuses new ones.
//
// A follower for which both is true forgets the leader. From then on it votes. It also becomes a
// candidate, when it is its turn.
//
// This can be wrong, for example if a firewall begins to reject the leader's packets. But the leader
// keeps its leadership as long as it has a majority. A candidate first asks for votes without a new
// term (PreVote). Nodes that still hear from the leader do not answer, and neither does the leader.

// seemsDead reports whether the process of a node has ended, as far as its connections show. While this
// node still reads what a dead leader has sent, the leader counts as alive: each message would make Raft
// remember it, and refuse its vote to others.
func (p *peers) seemsDead(id uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.senders[id]
	return s != nil && p.reporting[id] == nil && p.sending[id] == nil && errors.Is(s.failure(), syscall.ECONNREFUSED)
}

// replaceDeadLeaders elects another leader when the process of the present one has ended, until ctx
// ends.
func (n *Node) replaceDeadLeaders(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.peers.disconnected:
		}
		if leader := n.Leader(); leader != 0 && leader != n.id && n.peers.seemsDead(leader) {
			n.log.Info("the process of the leader seems to have ended; electing another leader", "raft_id", leader)
			n.replaceDeadLeader(ctx, leader)
		}
	}
}

// replaceDeadLeader makes this node forget the leader, and a candidate whenever it is its turn, until
// there is another leader. If no candidate wins within an election timeout, election timeouts decide.
//
// A turn takes one tick. An election has to be shorter than that, because two
// candidates at once may both fail. The first turn begins a little later, when the others have noticed the
// end of the leader, too.
func (n *Node) replaceDeadLeader(ctx context.Context, dead uint64) {
	group := n.group()
	voters := slices.DeleteFunc(slices.Sorted(slices.Values(group.Voters)), func(id uint64) bool { return id == dead })
	turn := slices.Index(voters, n.id)
	var term uint64
	forget := func(raw *raft.RawNode) {
		if st := raw.BasicStatus(); st.Lead == dead {
			term = st.GetTerm()
			_ = raw.ForgetLeader() // it never fails
		}
	}
	wait := time.Duration(max(0, turn))*n.cfg.tick() + n.cfg.tick()/4
	for began := time.Now(); time.Since(began) < n.cfg.Election; wait = time.Duration(len(voters)) * n.cfg.tick() {
		n.onRaft(forget)
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		if turn < 0 {
			return
		}
		open := false
		n.onRaft(func(raw *raft.RawNode) {
			st := raw.BasicStatus()
			if open = st.Lead == raft.None || n.peers.seemsDead(st.Lead); !open {
				return
			}
			if now := st.GetTerm(); now != term { // somebody has become a candidate, and needs some time to win
				term = now
				return
			}
			_ = raw.Campaign() // it never fails
		})
		if !open {
			return
		}
	}
}
