package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// ErrNotUpgraded is returned by FinishUpgrade unless each member is known to support the new format.
var ErrNotUpgraded = errors.New("the upgrade cannot be finished")

// Held reports whether the group keeps an older format until FinishUpgrade. One member's hold is enough. The hold of
// a member that is down may be unknown, but the leader raises no format beyond the floor without its report.
func (n *Node) Held() bool {
	group := n.group()
	if group.Format == 0 || group.Format >= n.cfg.MaxFormat {
		return false
	}
	return n.cfg.HoldFormat >= group.Format || n.cfg.StoredHold != nil && n.cfg.StoredHold() >= group.Format ||
		slices.ContainsFunc(group.Members, func(m Member) bool {
			r, _ := n.peers.reportOf(m.ID)
			return r.HoldFormat >= group.Format
		})
}

// FinishUpgrade raises the format in spite of all holds, and waits until this node has applied that. The holds need no
// removal, because they name an older format from then on. Below the floor, it raises the format only to the floor.
// FinishUpgrade may be repeated.
func (n *Node) FinishUpgrade(ctx context.Context) error {
	if n.BelowFloor() { // this node may only have missed the raise, and then must not end the next hold
		if err := n.CatchUp(ctx); err != nil || !n.BelowFloor() {
			return err
		}
	} else if done, err := n.upgraded(); done || err != nil {
		return err
	}
	if _, _, err := n.throughLeader(ctx, question{Do: "finish"}); err != nil {
		return err
	}
	return n.CatchUp(ctx)
}

// finish is the leader's part of FinishUpgrade.
func (n *Node) finish(ctx context.Context) error {
	if n.BelowFloor() {
		return n.raiseFormat(ctx, n.cfg.MinFormat)
	}
	if done, err := n.upgraded(); done || err != nil {
		return err
	}
	return n.raiseFormat(ctx, n.cfg.MaxFormat)
}

// upgraded reports whether the group has the newest format of its members. The error says why it cannot get it.
func (n *Node) upgraded() (bool, error) {
	members, newest := n.Members(), n.cfg.MaxFormat
	for _, m := range members {
		newest = max(newest, m.MaxFormat)
	}
	if n.group().Format >= newest {
		return true, nil
	}
	for _, m := range members {
		switch {
		case !m.Up:
			return false, fmt.Errorf("%w: node %s is down", ErrNotUpgraded, m.Name)
		case m.MaxFormat < newest:
			return false, fmt.Errorf("%w: node %s runs an older version", ErrNotUpgraded, m.Name)
		}
	}
	return false, nil
}

func (n *Node) raiseFormat(ctx context.Context, format uint16) error {
	self, _ := n.group().ByID(n.id)
	if err := n.propose(ctx, pb.ConfChangeUpdateNode, change{Member: self, Format: format}); err != nil {
		return fmt.Errorf("raise the format to %d: %w", format, err)
	}
	n.log.Info("the cluster uses a newer format from now on", "format", format)
	return nil
}
