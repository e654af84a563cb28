package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/peer"
)

// The floor is Peering.MinFormat, the oldest format that this node writes. It reads all older ones. While its group
// is below the floor, a node stores and applies entries, and votes, but proposes no payload.
//
//   - A member that cannot reach the floor makes this node stop. That member is never told to stop.
//   - A voter that still writes the group's format must lead, because it can acknowledge and this node cannot.
//   - Without such a voter, the leader raises the format to the floor, unless it is held. A majority is enough, because
//     the members that are down may never return, and nothing is stored meanwhile.

var (
	// ErrOldMember is the failure of a node whose group has a running member that cannot reach the floor.
	ErrOldMember = errors.New("this kingbus runs only beside 0.10.0 or later: install 0.10.0 on this node, upgrade " +
		"the others to 0.10.0, and run `kingbus upgrade finish`. Or stop all nodes, and upgrade them at once")
	// ErrBelowFloor is returned for a proposal while the group has a format that this node does not write.
	ErrBelowFloor = errors.New("the cluster still has a data format that this kingbus does not write")
)

// BelowFloor reports whether the group has a format that this node does not write, as far as this node has applied
// the log. It is false while the node knows no group.
func (n *Node) BelowFloor() bool {
	format := n.members.Load().Format
	return format != 0 && format < n.cfg.MinFormat
}

// AwaitFloor waits until BelowFloor is false. The error is that of ctx, or ErrClosed.
func (n *Node) AwaitFloor(ctx context.Context) error {
	for {
		changed := n.applied.changed.Wait()
		if !n.BelowFloor() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.stopped:
			return ErrClosed
		}
	}
}

// nextFormat returns the newest format that this node reports. Below the floor, that is the floor, so that an older
// leader finds all members ready for it, and can finish its own upgrade.
func (n *Node) nextFormat() uint16 {
	if n.BelowFloor() {
		return n.cfg.MinFormat
	}
	return n.cfg.MaxFormat
}

// checkRelease returns ErrOldMember if the sender of a hello cannot reach the floor. A group that has reached the floor
// refuses such a node instead.
func (n *Node) checkRelease(h peer.Hello) error {
	if h.MaxFormat >= n.cfg.MinFormat || n.group().Format >= n.cfg.MinFormat {
		return nil
	}
	return fmt.Errorf("node %s supports data formats only up to %d, and node %s needs %d: %w",
		h.Name, h.MaxFormat, n.cfg.Name, n.cfg.MinFormat, ErrOldMember)
}

// refuseOldMembers returns ErrOldMember before this node takes part in Raft, so that its log stays as it is. The
// senders find a member that answers only later.
func (n *Node) refuseOldMembers() error {
	if !n.BelowFloor() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), peerSilence)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	for _, m := range n.peers.known(n.group()) {
		g.Go(func() error {
			c, _, err := n.peers.dial(ctx, peer.KindCall, m)
			if err == nil {
				_ = c.Close()
			}
			if errors.Is(err, ErrOldMember) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

// OlderVoters returns the running voters that write the group's format, while this node does not.
func (n *Node) OlderVoters() (older []Member) {
	if !n.BelowFloor() {
		return nil
	}
	group := n.group()
	for _, m := range group.Members {
		if r, heard := n.peers.reportOf(m.ID); heard && group.IsVoter(m.ID) && r.MinFormat <= group.Format {
			older = append(older, m)
		}
	}
	return older
}

// yields reports whether a message must be dropped, because it would elect this node in place of an older voter.
//
// The older voters cannot win if they lack entries that this node has. So after a while without a leader, this node
// asks for votes after all. It then only gives them those entries, and the leadership: see leadBelowFloor.
func (n *Node) yields(m *pb.Message) bool {
	handover := m.GetType() == pb.MsgTimeoutNow && m.GetTo() == n.id
	candidacy := m.GetType() == pb.MsgPreVote && m.GetFrom() == n.id
	if !handover && !candidacy || len(n.OlderVoters()) == 0 {
		return false
	}
	c := n.contact.Load()
	return handover || c == nil || time.Since(c.since) < 5*n.cfg.Patience
}

// leadBelowFloor does all that a leader does below the floor: it hands over to an older voter, or raises the format.
func (n *Node) leadBelowFloor(ctx context.Context) (err error) {
	older := n.OlderVoters()
	if len(older) == 0 && !n.Held() {
		return n.raiseFormat(ctx, n.cfg.MinFormat)
	}
	for _, m := range older {
		if err = n.transferTo(ctx, m); err == nil {
			break
		}
	}
	return err
}
