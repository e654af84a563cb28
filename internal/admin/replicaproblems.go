package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/health"
	"kingbus/internal/replication/server"
)

func (p *problems) servers(t api.Topology) {
	for _, l := range t.Servers {
		if l.Source || l.Name == t.Source.Name {
			p.source(l, t)
			continue
		}
		for i, f := range troubleOf(l, t) {
			f.About, f.Name = health.AboutServer, l.Name
			p.add(f)
			if i > 0 {
				p.followsServer(l.Name)
			}
		}
	}
}

// source adds the findings with which the source blocks a goal, or casts doubt on its data. It leaves out those
// about semi-sync: the verdict names them, and a source without semi-sync is no fault.
func (p *problems) source(l fleet.Listed, t api.Topology) {
	if t.Switch != nil && !t.Switch.Ended() {
		return
	}
	for _, f := range l.Findings.With(health.Claims | health.Doubt).Without(health.Bypass) {
		f.About, f.Name = health.AboutSource, cmp.Or(t.Source.Name, t.Source.Address)
		p.add(f)
	}
}

// unreadByLeader returns a finding for each server that the leader's survey could not read, unless the node's own
// list has an error for it.
func unreadByLeader(survey []health.Finding, own []fleet.Listed) (found []health.Finding) {
	for _, seen := range survey {
		f := health.Unreachable(seen.Server, "") // the survey has no next step
		failed := func(l fleet.Listed) bool { return l.Name == seen.Server && l.Error != "" }
		if seen.ID == f.ID && !slices.ContainsFunc(own, failed) {
			f.About, f.Name, f.Text = health.AboutServer, seen.Server, seen.Text
			found = append(found, f)
		}
	}
	return found
}

// troubleOf returns what to repair at a managed server that is not the source.
func troubleOf(l fleet.Listed, t api.Topology) health.Findings {
	if l.Error != "" {
		f := health.Unreachable(l.Name, l.Error)
		if l.Unfenced && t.Switch != nil && t.Switch.Failover && t.Switch.From == l.Name {
			f.Next = "it is the former source. If it still runs, kill it (kill -9): a normal stop would confirm " +
				"commits that only it has. Start it, and run `kingbus server rejoin " + input.Shell(l.Name) + "`"
		}
		return health.Findings{f}
	}
	if t.Switch != nil && !t.Switch.Ended() { // it changes the roles of the servers
		return nil
	}
	hinders := health.Unfit | health.Avoid
	if t.Source.Alive { // without a source, only a failover is possible
		hinders |= health.BlocksSwitchover
	}
	found := l.Findings.With(hinders).Open()
	if len(found) == 0 && !l.Findings.Contains(health.PriorityNever) && l.Obstacle != "" && t.Source.Alive {
		return health.Findings{{ID: "refused", Text: "it cannot become the source: " + l.Obstacle}}
	}
	if len(found) > 0 || l.State == nil || l.State.Threads == nil || l.Findings.Contains("replication_delay") {
		return found
	}
	if lag := l.State.Threads.LagSeconds; lag != nil && *lag >= api.LateSeconds { // too little to hinder a failover
		return health.Findings{{
			ID: "replica_lags", Text: fmt.Sprintf("its applier is %d s behind", *lag),
			Next: "if the lag does not fall, check its load and replica_parallel_workers",
		}}
	}
	return nil
}

// followsServer makes the problem of a managed server the cause of the last problem, if it has one.
func (p problems) followsServer(name string) {
	key := api.Problem{About: health.AboutServer, Name: name}.Key()
	if slices.ContainsFunc(p, func(other api.Problem) bool { return other.Key() == key }) {
		p[len(p)-1].Cause = key
	}
}

// refusals adds one problem for each refused replica, however many nodes it has tried.
func (p *problems) refusals(t api.Topology, reports map[string]NodeReport) {
	for _, r := range refusedClients(reports) {
		name := serverOf(t.Servers, r.UUID, r.ServerID)
		p.add(r.finding(name))
		p.followsServer(name)
	}
}

// stoppedByFilter returns a finding for each client that has stopped because of its table grants, and that no
// node serves now.
func stoppedByFilter(reports map[string]NodeReport) (found []health.Finding) {
	var readers []api.Reader
	for _, report := range reports {
		readers = append(readers, report.Readers...)
	}
	for _, r := range refusedClients(reports) {
		same := func(other api.Reader) bool { return other.UUID == r.UUID && other.ServerID == r.ServerID }
		if r.ByGrants && !slices.ContainsFunc(readers, same) {
			f := r.finding("")
			f.Name += fmt.Sprintf(" (server id %d)", r.ServerID)
			f.Goals, f.Next = []health.Goal{health.CDC}, "do what the error says, and start the client again"
			found = append(found, f)
		}
	}
	return found
}

// refusedClient is a client that some nodes have refused.
type refusedClient struct {
	server.TurnedAway // the newest refusal
	nodes             []string
}

func refusedClients(reports map[string]NodeReport) (list []refusedClient) {
	all := map[string]refusedClient{}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for _, r := range reports[node].TurnedAway {
			host, _, _ := net.SplitHostPort(r.Address) // without a host, the other parts tell clients apart
			key := cmp.Or(r.UUID, fmt.Sprint(r.ReportHost, " ", host, " ", r.ServerID))
			before := all[key]
			if before.Last.After(r.Last) {
				r = before.TurnedAway
			}
			all[key] = refusedClient{r, append(before.nodes, node)}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[key])
	}
	return list
}

// finding describes the refusal. name is that of the managed server that the client is, or "".
func (r refusedClient) finding(name string) health.Finding {
	nodes := strings.Join(slices.Compact(r.nodes), ", ")
	f := health.Finding{ID: "replica_refused", Text: "it is refused by " + nodes + ", and reconnects: "}
	if r.Final {
		f = health.Finding{ID: "replica_stopped", Text: "it was stopped by " + nodes + " with error 1236: "}
	}
	f.About, f.Name, f.Text = health.AboutReplica, cmp.Or(name, r.ReportHost, r.Address), f.Text+r.Reason
	return f
}
