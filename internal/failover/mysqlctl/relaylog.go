package mysqlctl

import (
	"context"
	"fmt"
)

// HasTornRelayLog reports whether a MySQL cannot read the relay log that it has got from the nodes. It is false for a
// channel that an operator has set up, limited or stopped.
func (c Conn) HasTornRelayLog(ctx context.Context, nodes []Node) (bool, error) {
	channel, _, err := c.Channels(ctx)
	if err != nil || !channel.RelayLogUnreadable() {
		return false, err
	}
	if !channel.Own() || !ofNode(channel, nodes) || channel["Auto_Position"] != "1" || !channel.Unlimited() {
		return false, nil
	}
	if channel.Threads().Receiving {
		return true, nil
	}
	return c.neverStopped(ctx)
}

// RefetchRelayLog makes a MySQL discard its relay log, and request all that it has not applied. Any change of a
// stopped channel does that. RESET REPLICA would also remove a delay.
//
// The server gets the statements at once, so a leader that dies does not leave it stopped. If they arrive after a
// promotion, the channel has no host, and does not start.
func (c Conn) RefetchRelayLog(ctx context.Context) error {
	err := c.ExecAll(ctx, "STOP REPLICA"+defaultChannel,
		"CHANGE REPLICATION SOURCE TO SOURCE_AUTO_POSITION = 1"+defaultChannel, "START REPLICA"+defaultChannel)
	if err != nil {
		return fmt.Errorf("discard the relay log: %w", err)
	}
	return nil
}
