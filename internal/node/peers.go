package node

import (
	"context"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/cluster"
)

// peering returns how this node takes part in the cluster. The stream closes the listener, even if
// the stream cannot be opened. A node without --peer-listen also reports no name, because otherwise
// the other members would record that it has no address any more.
func (p *Process) peering() (cluster.Peering, error) {
	own := p.cfg.Peers
	out := cluster.Peering{Heartbeat: own.Election / 4, Election: own.Election, HoldFormat: p.cfg.HoldFormat}
	if own.Listen == "" {
		return out, nil
	}
	l, err := listen("peer-listen", own.Listen)
	if err != nil {
		return cluster.Peering{}, err
	}
	out.Name, out.Address, out.Initial, out.Join = own.Name, own.Advertise, own.Initial, own.Join
	out.Listener, out.PeerTLS = l, p.peerTLS
	out.PeerCompression, out.PeerAllowClear, out.RefuseInsecure = own.Compression, own.Insecure, own.Exposed()
	return out, nil
}

// settled is how long the node waits before it logs a new leader. An election has often ended by then.
const settled = 500 * time.Millisecond

// watchLeader logs each change of the leader.
func (n *Node) watchLeader(ctx context.Context) error {
	group := n.stream.Cluster()
	for last := uint64(0); ; {
		changed := group.LeaderChanged()
		if last = n.logLeader(last); last == group.Leader() {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(settled):
		}
	}
}

// logLeader logs the leader if it differs from last, and returns its Raft id. A new node does not
// know the leader's name until it has caught up, so it logs the leader later.
func (n *Node) logLeader(last uint64) uint64 {
	c, st := n.clusterStatus(), n.stream.Status()
	end := []any{"file", st.End.File, "pos", st.End.Pos}
	switch {
	case c.LeaderID == last || c.LeaderID != 0 && c.Leader == "":
		return last
	case c.LeaderID == 0:
		n.log.Info(
			"there is no leader; serving the committed transactions",
			append([]any{"term", st.Node.Term}, end...)...)
	case c.Role == api.RoleLeader:
		n.log.Info("this node is the leader", append([]any{"term", st.Node.Term}, end...)...)
	default:
		n.log.Info(
			"following the leader",
			append([]any{"peer", c.Leader, "role", string(c.Role), "term", st.Node.Term}, end...)...)
	}
	return c.LeaderID
}

// handOver transfers the leadership at a stop.
func (n *Node) handOver(ctx context.Context) error {
	n.uplink.AwaitOtherStandby(ctx)
	n.arrivals.Flush(ctx)
	// The other parts need time to stop, too. If the transfer takes longer, an election finds a
	// new leader.
	ctx, cancel := context.WithTimeout(ctx, min(2*n.cfg.Peers.Election, n.cfg.ShutdownTimeout/2))
	defer cancel()
	group := n.stream.Cluster()
	if group.Leading() == nil {
		return nil
	}
	n.watcher.Announce(ctx, "handover, because "+n.cfg.Peers.Name+" is being stopped")
	err := group.HandOver(ctx)
	// HandOver returns when this node no longer leads. At that moment, this node has voted for
	// its successor, but the vote may not be sent yet. The successor may need the vote, so
	// wait.
	for changed := group.LeaderChanged(); err == nil && group.Leader() == 0; changed = group.LeaderChanged() {
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-n.stream.Failed():
			return nil
		case <-changed:
		}
	}
	if err != nil { // continue with the stop
		n.log.Warn("could not move leadership; the other nodes elect a new leader", "error", err)
	}
	return nil
}

// unfit returns the reason why replicas must use another node, or "". A node without a majority
// still serves the binlog that it knows to be committed.
func (n *Node) unfit() string {
	c := n.stream.Cluster()
	switch {
	case n.stream.Err() != nil:
		return "this node has failed"
	case c.Waiting():
		return "this node waits to be added to a cluster"
	case c.Empty():
		return "this node is fetching its log from the cluster"
	}
	return ""
}
