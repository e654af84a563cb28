package ports

import (
	"context"
	"net"
	"slices"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/orphans"
	"kingbus/internal/failover/routing"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/variable"
)

// requestSessions gives any node an orphans.List.
const requestSessions = "sessions"

func (p *Port) marker() orphans.Marker { return orphans.Marker{FS: vfs.OS{}, Dir: p.Settings.DataDir} }

// Mark sets the orphans.Marker, before the port opens.
func (p *Port) Mark() {
	var err error
	if p.cleanStart, err = p.marker().Set(); err != nil {
		p.Log.Warn("cannot record that the port is open, so orphaned sessions may go unreported after a crash",
			"error", err, "next_step", "check the disk of the data directory")
	}
}

// Unmark removes the marker after the port has closed. If that fails, the leader only looks for orphans after the
// next start.
func (p *Port) Unmark() { _ = p.marker().Remove() }

// Orphans returns the part that ends orphaned sessions. The caller runs it.
func (p *Port) Orphans() *orphans.Keeper { return p.orphans }

// WatchPaths creates the parts that watch the way of applications to the source.
func (p *Port) WatchPaths() {
	name, log := p.Settings.Peers.Name, p.Log.With("part", "primary")
	p.orphans = orphans.New(orphans.Config{
		Name: name, Port: p.forwarder, Reports: p.Reports, Log: log, Host: p.hostAtSource,
		Situation: p.orphanSituation, OnSource: p.Logins.PollSource, CatchUp: p.Stream.CatchUp,
		ReportNow: p.Stream.ReportToAll, CleanStart: p.cleanStart,
		Send: func(ctx context.Context, node string, l orphans.List) error {
			return meta.AskMember(ctx, p.Stream.Cluster(), node, requestSessions, l, new(struct{}))
		},
	})
	meta.Handle(p.Requests, requestSessions, p.orphans.Receive)
	if p.forwarder == nil { // a nil pointer would not be a nil routing.Port
		p.readiness = routing.NewReadiness(name, nil, p.Reports, log)
	} else {
		p.readiness = routing.NewReadiness(name, p.forwarder, p.Reports, log)
	}
}

// CloseDead closes the connections of an open port whose path is dead.
func (p *Port) CloseDead(context.Context) {
	if p.surroundings().Linked { // connections may outlast a cut between all nodes and the source
		p.forwarder.CloseDead()
	}
}

// JudgeReadiness judges an open port until ctx ends.
func (p *Port) JudgeReadiness(ctx context.Context) error {
	p.readiness.Run(ctx, p.surroundings)
	return nil
}

// Path returns the state of a node's port.
func (p *Port) Path(node string) verdict.Path { return p.readiness.Of(node) }

func (p *Port) surroundings() routing.Surroundings {
	f := p.Monitor.Facts()
	s := routing.Surroundings{Linked: f.Linked && !f.Switching, Emergency: p.Emergency.Open()}
	s.DiskHangs = slices.ContainsFunc(p.Stream.Cluster().Members(), func(m cluster.MemberStatus) bool {
		return m.Self && m.Hangs
	})
	s.LoginFails = p.LoginFails()
	return s
}

// listens reports whether a member has primary-listen. One that has never reported is taken to be like this node.
func (p *Port) listens(m cluster.MemberStatus) bool {
	if last, known := p.Applications.section.Last(m.Name); known {
		return last.Listens
	}
	return p.forwarder != nil
}

// AddPaths adds the state of all ports to the facts for the status.
func (p *Port) AddPaths(f *verdict.Facts, group api.Cluster) {
	f.Orphans = p.orphans.Left(group.Leader)
	for _, m := range group.Members {
		switch {
		case !p.listens(m):
		case m.Self || m.Up || !p.orphans.Lost(m.Name):
			f.Paths = append(f.Paths, p.readiness.Of(m.Name))
		default: // a node forwards as long as it reaches the leader
			unsure := group.Role != api.RoleLeader && !m.Refuses
			f.Paths = append(f.Paths, verdict.Path{Node: m.Name, Fault: "is down", Down: true, Unsure: unsure})
		}
	}
}

func (p *Port) orphanSituation() orphans.Situation {
	link, now := p.Fleet.Host.Link(), p.Fleet.Store.Now()
	s := orphans.Situation{
		Calm: link.Followed && !link.Silent() && !now.Switching(), Leads: p.Stream.Cluster().Leading() != nil,
		Source: link.Address, Emergency: now.Source.Emergency, AvoidsLoopback: p.AvoidsLoopback(),
	}
	if !s.Leads {
		return s
	}
	source, managed := p.Fleet.Source()
	s.Manages = managed && p.Variables.Values().Failover != variable.FailoverFollow
	s.Users, s.Ports = append(link.Users, source.User), map[string]orphans.Member{}
	for _, m := range p.Stream.Cluster().Members() {
		if !m.Self && p.listens(m) {
			name, _, _ := net.SplitHostPort(m.Address) // the cluster has checked it
			s.Ports[m.Name] = orphans.Member{Host: name, Refuses: m.Refuses}
		}
	}
	return s
}

// hostAtSource returns the host of this node in the source's process list. Unlike seenAs, it accepts that of a NAT.
func (p *Port) hostAtSource(ctx context.Context) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	err = p.Logins.OnSource(ctx, p.Following.Load(), func(c mysqlctl.Conn) error {
		w, err := instance.ReadWorkload(ctx, c)
		name = w.OwnHost
		return err
	})
	return name, err
}
