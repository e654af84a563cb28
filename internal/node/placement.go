package node

import (
	"context"
	"time"

	"kingbus/internal/admin/observe"
	"kingbus/internal/failover/placement"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/node/rehearsal"
)

// buildPlacement creates the part that keeps the leader near the source, and those that it needs: the rehearsal
// of logins, and the watcher that records events.
func (n *Node) buildPlacement() {
	n.rehearsal = rehearsal.New(rehearsal.Config{
		Settings: n.cfg, Stream: n.stream, Variables: n.variables, Users: n.users, Follow: n.follow, Fleet: n.servers,
		Logins: n.logins, Trust: n.trust, Dialer: n.dialer, Route: n.dialer.Route, Reports: &n.reports,
		AvoidsLoopback: n.avoidsLoopback, PortClosed: n.portClosed,
	})
	n.watcher = observe.NewWatcher(observe.Config{
		Group: n.stream.Cluster(), Reports: &n.reports, Recorder: n.journal, Link: n.observedLink,
		Moved: n.reach.LastMove,
	})
	n.placer = placement.New(placement.Config{
		Name: n.cfg.Peers.Name, Log: n.log, Fleet: n.servers, Group: n.stream.Cluster(), Reports: &n.reports,
		Moved: n.reach.LastMove, Busy: n.linkBusy, Rehearse: n.rehearseLeader, Announce: n.watcher.Announce,
	})
}

// linkBusy implements placement.Config.Busy.
func (n *Node) linkBusy(urgent bool) string {
	const behind = 5 * time.Second
	source, facts := instance.Of(n.stream.Status().Source.Variables, false), n.monitor.Facts()
	switch waits := source.SemiSyncVariable("wait_no_replica"); {
	case facts.Emergency:
		return "an emergency has not ended"
	case !urgent && (facts.Stalled || time.Since(n.uplink.ReceivedUntil()) > behind):
		return "commits wait, or kingbus is behind the source"
	case source.SemiSync && source.Off(waits):
		return waits + " is off, so the source would confirm commits without kingbus during the transfer"
	}
	return ""
}

// rehearseLeader implements placement.Config.Rehearse.
func (n *Node) rehearseLeader(ctx context.Context, voter string, urgent bool) error {
	if err := n.rehearsal.CheckLeader(ctx, voter, urgent); err != nil || urgent {
		return err
	}
	return n.archiver.CheckLeader(voter)
}
