package node

import (
	"context"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/source"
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
// takes no connection that the leader needs. None opens before the promotion of a switch, whose fence waits
// until the old source has no new clients.
func (n *Node) wantsStandby() (keep, open bool) {
	f, linked := n.following.Load(), n.linked.Load()
	sw, err := n.roster.Switch()
	switch {
	case err != nil:
	case sw == nil || sw.Ended() || sw.Step == roster.StepAttach:
		open = true
	case sw.Step == roster.StepFollow: // the leader's report may still be about the old source
		last := n.stream.Status().Source
		open = last.Host == f.source.Host && last.Port == f.source.Port
	}
	followed := linked != nil && time.Since(*linked) < linkReportTime || host{n}.Link().Followed
	return n.stream.Cluster().Status().Voter && f.configured(), open && followed && f.puller != nil
}

// linkReportTime is how long the leader may need to report a new link.
const linkReportTime = time.Second

// watchLinks opens the standby session as soon as a link starts, because the leader can be lost right after that.
func (n *Node) watchLinks(ctx context.Context) error {
	for started := n.stream.LinkStarted(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-started:
		}
		started = n.stream.LinkStarted()
		// MariaDB blocks no logins, and the leader still needs a free connection to check it for a reset.
		if source.CanBlockLogins(n.stream.Status().Source) {
			n.linked.Store(new(time.Now()))
		}
		n.standby.Wake()
	}
}

// standbyTime is how long a node may need to open a standby session, and to report it.
const standbyTime = 5 * time.Second

// approachTime limits how long Approach can delay a promotion.
const approachTime = 2 * time.Second

func (h host) Approach(ctx context.Context, s mysqlctl.Server) (wait func()) {
	var group sync.WaitGroup
	group.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, approachTime)
		defer cancel()
		login := source.Administrator{Host: s.Host, Port: s.Port, User: s.User, Password: s.Password, CA: s.CA}
		if err := h.standby.Advance(ctx, h.sourceLogin(h.following.Load()), login); err != nil {
			h.log.Warn("no standby session with the next source", "server", s.Name, "error", err)
		}
	})
	return group.Wait
}

// awaitOtherStandby delays the stop of the only node that needs no login, as in a fast rolling restart.
func (n *Node) awaitOtherStandby(ctx context.Context) {
	if !instance.Of(n.stream.Status().Source.Variables, false).SemiSync {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(standbyTime, n.cfg.ShutdownTimeout/4))
	defer cancel()
	for n.hasSession() && n.votersLackStandby() {
		if !notify.Pause(ctx, standbyTime/100) {
			return
		}
	}
}

// hasSession reports whether this node has a standby session or a link, while replication runs.
func (n *Node) hasSession() bool {
	p := n.following.Load().puller
	if p == nil {
		return false
	}
	state := p.Status().State
	return n.standby.Alive() || state == source.StateChecking || state == source.StateStreaming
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
