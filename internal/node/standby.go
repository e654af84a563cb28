package node

import (
	"context"
	"time"

	"kingbus/internal/notify"
	"kingbus/internal/source"
	"kingbus/internal/switchover"
)

// prepareStandby creates the standby session, and lets a leader prefer a successor that has one.
func (n *Node) prepareStandby() {
	n.standby = source.NewStandby(n.wantsStandby)
	n.standbys.Report(func() *bool { return new(n.standby.Alive()) })
	n.stream.Cluster().Prefer(func(name string) bool {
		has, _ := n.standbys.Of(name)
		return has != nil && *has
	})
}

// wantsStandby is the argument of source.NewStandby. A session opens only while the leader has a link, so it
// takes no connection that the leader needs. None opens during a switchover, whose fence waits until the
// old source has no new clients.
func (n *Node) wantsStandby() (keep, open bool) {
	sw, err := switchover.NewStore(n.stream).Switch()
	switching := err != nil || sw != nil && !sw.Ended()
	return n.stream.Cluster().Status().Voter && n.following.Load().configured(), !switching && host{n}.Link().Followed
}

// standbyTime is how long a node that has just started needs to open its standby session, and to report it.
const standbyTime = 3 * time.Second

// awaitOtherStandby keeps the link for a moment if this node has the only standby session, as in a fast
// rolling restart.
func (n *Node) awaitOtherStandby(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(standbyTime, n.cfg.ShutdownTimeout/4))
	defer cancel()
	for n.semi.Awaited() && n.standby.Alive() && n.votersLackStandby() {
		if !notify.Pause(ctx, standbyTime/100) {
			return
		}
	}
}

// votersLackStandby reports whether other voters are up, and all report that they have no standby session.
func (n *Node) votersLackStandby() (lack bool) {
	for _, m := range n.stream.Cluster().Members() {
		if has, _ := n.standbys.Of(m.Name); has != nil && m.Up && !m.Self && !m.Learner {
			if *has {
				return false
			}
			lack = true
		}
	}
	return lack
}
