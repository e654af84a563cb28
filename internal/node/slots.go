package node

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
)

// reviewEvery is the interval at which the leader reviews the slots.
const reviewEvery = 2 * time.Second

// watchSlots moves the slots to the positions of their consumers while this node is the leader.
func (n *Node) watchSlots(ctx context.Context) error {
	for {
		if _, err := n.stream.Lead(ctx); err != nil {
			return nil // stopping, or the storage has failed
		}
		if err := n.slots.Review(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("cannot move the slots; trying again", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(notify.Next(reviewEvery)):
		}
	}
}
