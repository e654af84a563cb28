package ports

import (
	"context"
	"fmt"

	"kingbus/internal/failover/primaryproxy"
	"kingbus/internal/failover/routing"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

// requestDrain gives any node a routing.DrainRequest.
const requestDrain = "drain"

// Drainers implements routing.Ports. A node that seems down may only be stalled, so it is asked if it had clients.
func (p *Port) Drainers() map[string]routing.AskPort {
	all := map[string]routing.AskPort{}
	if p.drainer != nil {
		all[p.Settings.Peers.Name] = p.drainer.Answer
	}
	for _, m := range p.Stream.Cluster().Members() {
		needed := func() bool { return p.orphans.HadClients(m.Name, routing.DownAfter) }
		if m.Self || !m.Up && !needed() {
			continue
		}
		all[m.Name] = func(ctx context.Context, q routing.DrainRequest) (left primaryproxy.Unfinished, err error) {
			err = meta.AskMember(cluster.Frequent(ctx), p.Stream.Cluster(), m.Name, requestDrain, q, &left)
			if err != nil && !needed() {
				return primaryproxy.Unfinished{}, nil
			}
			return left, err
		}
	}
	return all
}

// noteCut implements primaryproxy.Config.Cut. Without a majority, the event waits in memory.
func (p *Port) noteCut(cut primaryproxy.Cut) {
	what := fmt.Sprintf("%d connections of applications were cut at %s while they waited for a response",
		cut.Connections, p.Settings.Peers.Name)
	if cut.Connections == 1 {
		what = "1 connection of an application was cut at " + p.Settings.Peers.Name + " while it waited for a response"
	}
	p.Journal.Note(context.Background(), journal.Event{
		Time: cut.Time, Kind: journal.ConnectionsCut, What: what, Cause: cut.Cause,
		Next: "look for rows that an application has stored twice",
	})
}
