package node

import (
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

// sourceStatus returns the link to the source for the HTTP API.
func (n *Node) sourceStatus(st stream.Status, group api.Cluster) api.Source {
	f := n.following.Load()
	s := n.link.Status(f, st, group)
	out := api.Source{
		Connection: s.Connection, Progress: s.Progress, Counts: n.meter.Counts(), SemiSync: n.semi.Status(),
		NeedsFailover: s.NeedsFailover, Lost: s.Lost, LoginsHang: s.LoginsHang,
	}
	for _, t := range []*time.Time{&out.Since, &out.ErrorAt, &out.LastHeard, &out.NextTry} {
		*t = utc(*t)
	}
	if !f.Configured() {
		return out
	}
	out.Address, out.Facts = f.Source.Addr(), new(n.monitor.Facts())
	out.Standby = n.uplink.Standby().Alive()
	out.Facts.Forwarding = n.port.Emergency.Open()
	addCondition(out.Facts, s.Condition)
	out.Facts.Unblock = instance.Unblock(st.Source.Version)
	if out.Facts.Promoting { // the switch has stopped the link, and starts it
		out.NextStep, out.NeedsFailover = "", false
	}
	if m := n.reach.LastMove(); m != nil && m.To == group.Leader {
		out.Moved = m
	}
	if l := n.link.OfLeader(group.Leader); l != nil && l.Running == "Yes" && s.State == api.SourceFollowed {
		out.LeaderSemiSync = l.SemiSync
	}
	return out
}

// addCondition adds the facts that only the status needs.
func addCondition(f *verdict.Facts, c source.Condition) {
	f.Unseen, f.Replica, f.Answers = !c.Seen, c.Replica, c.Answers
	if c.Seen {
		f.ClosedBy, f.ClosedSince = c.ClosedBy, c.ClosedSince
	}
}
