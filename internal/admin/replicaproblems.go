package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"kingbus/internal/input"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/server"
	"kingbus/internal/settings/slot"
	"kingbus/internal/switchover"
)

func (p *problems) servers(t Topology) {
	for _, l := range t.Servers {
		if l.Source || l.Name == t.Source.Name {
			continue
		}
		if text, next := troubleOf(l, t); text != "" {
			p.add("server", l.Name, text, next)
		}
	}
}

// troubleOf returns the first thing to repair at a managed server that is not the source, or "".
func troubleOf(l switchover.Listed, t Topology) (text, next string) {
	rejoin := "run `kingbus server rejoin " + input.Shell(l.Name) + "`"
	switching := t.Switch != nil && !t.Switch.Ended() // it changes the roles of the servers
	switch {
	case l.Error != "" && t.Switch != nil && t.Switch.Failover && t.Switch.From == l.Name:
		return "the former source does not answer: " + l.Error, "start it, and " + rejoin
	case l.Error != "":
		return "it does not answer: " + l.Error, "start it, or fix the network"
	case switching:
		return "", ""
	case !l.Errant.IsEmpty():
		return fmt.Sprintf("it has %d transactions that kingbus lacks", l.Errant.Count()), rejoin
	case l.State != nil && l.State.Threads == nil && l.State.ReadOnly && t.Source.Alive:
		return "it is not configured as a replica", rejoin
	case l.State != nil && l.State.Threads != nil && !l.State.Replicating:
		return stopped(l.State.Threads)
	case l.Obstacle != "" && t.Source.Alive: // without a source, only a failover is possible
		return "it cannot become the source: " + l.Obstacle, ""
	case l.State != nil && l.State.Threads != nil && l.State.Threads.LagSeconds != nil &&
		*l.State.Threads.LagSeconds >= lateSeconds:
		return fmt.Sprintf("its applier is %d s behind", *l.State.Threads.LagSeconds),
			"if the lag does not fall, check its load and replica_parallel_workers"
	}
	return "", ""
}

// stopped returns which thread of a replica has stopped, and the next step.
func stopped(t *mysqlctl.Threads) (text, next string) {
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
	key := Problem{About: "server", Name: name}.Key()
	p.follows(key, slices.ContainsFunc(p, func(other Problem) bool { return other.Key() == key }))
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
		what := "it is refused by " + nodes + ", and reconnects: "
		if r.Final {
			what = "it was stopped by " + nodes + " with error 1236: "
		}
		name := serverOf(t.Servers, r.UUID, r.ServerID)
		p.add("replica", cmp.Or(name, r.ReportHost, r.Address), what+r.Reason, "")
		p.followsServer(name)
	}
}

// slots adds the lost slots, and those whose consumer is away and that have used half of a limit.
func (p *problems) slots(all []slot.Status) {
	half := func(used, limit uint64) bool { return limit > 0 && used > limit/2 }
	for _, s := range all {
		switch {
		case s.Lost != "":
			p.add("slot", s.Name, "it is lost: "+s.Lost, "")
		case !s.Connected && (half(s.HeldBytes, s.MaxBytes) || half(s.HeldSeconds, s.MaxSeconds)):
			p.add("slot", s.Name, "its consumer is not connected, and the slot has used more than half of its limit",
				"start the consumer")
		}
	}
}
