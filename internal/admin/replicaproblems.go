package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/input"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/server"
	"kingbus/internal/switchover"
)

func (p *problems) servers(t Topology) {
	for _, l := range t.Servers {
		if l.Source || l.Name == t.Source.Name {
			continue
		}
		if f := troubleOf(l, t); f.ID != "" {
			f.About, f.Name = health.AboutServer, l.Name
			p.add(f)
		}
	}
}

// troubleOf returns the first thing to repair at a managed server that is not the source, or the zero value.
func troubleOf(l switchover.Listed, t Topology) health.Finding {
	rejoin := "run `kingbus server rejoin " + input.Shell(l.Name) + "`"
	switching := t.Switch != nil && !t.Switch.Ended() // it changes the roles of the servers
	switch {
	case l.Error != "" && t.Switch != nil && t.Switch.Failover && t.Switch.From == l.Name:
		return health.Finding{
			ID: "not_inspected", Text: "the former source does not answer: " + l.Error, Next: "start it, and " + rejoin,
		}
	case l.Error != "":
		return health.Finding{
			ID: "not_inspected", Text: "it does not answer: " + l.Error, Next: "start it, or fix the network",
		}
	case switching:
	case !l.Errant.IsEmpty():
		return health.Finding{
			ID: "errant_transactions", Next: rejoin,
			Text: fmt.Sprintf("it has %d transactions that kingbus lacks", l.Errant.Count()),
		}
	case l.State != nil && l.State.Threads == nil && l.State.ReadOnly && t.Source.Alive:
		return health.Finding{ID: "replication", Text: "it is not configured as a replica", Next: rejoin}
	case l.State != nil && l.State.Threads != nil && !l.State.Replicating:
		text, next := stopped(l.State.Threads)
		return health.Finding{ID: "replication", Text: text, Next: next}
	case l.Obstacle != "" && t.Source.Alive: // without a source, only a failover is possible
		return health.Finding{ID: "refused", Text: "it cannot become the source: " + l.Obstacle}
	case l.State != nil && l.State.Threads != nil && l.State.Threads.LagSeconds != nil &&
		*l.State.Threads.LagSeconds >= lateSeconds:
		return health.Finding{
			ID: "applier_lag", Text: fmt.Sprintf("its applier is %d s behind", *l.State.Threads.LagSeconds),
			Next: "if the lag does not fall, check its load and replica_parallel_workers",
		}
	}
	return health.Finding{}
}

// stopped returns which thread of a replica has stopped, and the next step.
func stopped(t *instance.Threads) (text, next string) {
	const start = "run `START REPLICA` on it"
	switch {
	case t.ApplierError != "":
		return "its applier has stopped with " + t.ApplierError,
			"find the cause with `SHOW REPLICA STATUS` and in its error log, remove it, and " + start
	case !t.Receiving && t.ReceiverError != "":
		return "its receiver has stopped: " + t.ReceiverError, "remove the cause, and " + start
	case t.Receiving:
		return "its applier was stopped", start
	case t.Applying:
		return "its receiver was stopped", start
	}
	return "its replication was stopped", start
}

// followsServer makes the problem of a managed server the cause of the last problem, if it has one.
func (p problems) followsServer(name string) {
	key := Problem{About: health.AboutServer, Name: name}.Key()
	if slices.ContainsFunc(p, func(other Problem) bool { return other.Key() == key }) {
		p[len(p)-1].Cause = key
	}
}

// refusals adds one problem for each refused replica, however many nodes it has tried.
func (p *problems) refusals(t Topology, reports map[string]NodeReport) {
	type refused struct {
		server.TurnedAway // the newest refusal
		nodes             []string
	}
	all := map[string]refused{}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for _, r := range reports[node].TurnedAway {
			host, _, _ := net.SplitHostPort(r.Address) // without a host, the other parts tell clients apart
			key := cmp.Or(r.UUID, fmt.Sprint(r.ReportHost, " ", host, " ", r.ServerID))
			before := all[key]
			if before.Last.After(r.Last) {
				r = before.TurnedAway
			}
			all[key] = refused{r, append(before.nodes, node)}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		r := all[key]
		nodes := strings.Join(slices.Compact(r.nodes), ", ")
		f := health.Finding{ID: "replica_refused", Text: "it is refused by " + nodes + ", and reconnects: "}
		if r.Final {
			f = health.Finding{ID: "replica_stopped", Text: "it was stopped by " + nodes + " with error 1236: "}
		}
		name := serverOf(t.Servers, r.UUID, r.ServerID)
		f.About, f.Name, f.Text = health.AboutReplica, cmp.Or(name, r.ReportHost, r.Address), f.Text+r.Reason
		p.add(f)
		p.followsServer(name)
	}
}
