package ports

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"kingbus/internal/failover/routing"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

const (
	// requestDrain gives any node a routing.DrainRequest.
	requestDrain = "drain"
	// requestOverdue asks any node for Forwarder.Overdue. Nodes before 0.10.0 refuse it.
	requestOverdue = "overdue"
)

// Overdue reports whether a client of any port is late with its clean-up. It leaves a silent node to the drain.
func (p *Port) Overdue(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(cluster.Frequent(ctx), primaryproxy.PauseTime)
	defer cancel()
	members := p.Stream.Cluster().Members()
	answers := make([]overdueAnswer, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			if m.Self {
				answers[i], _ = p.answerOverdue(ctx, struct{}{})
			} else if m.Up {
				_ = meta.AskMember(ctx, p.Stream.Cluster(), m.Name, requestOverdue, struct{}{}, &answers[i])
			}
		})
	}
	asked.Wait()
	return slices.Contains(answers, overdueAnswer{true})
}

type overdueAnswer struct {
	Overdue bool `json:"overdue,omitempty"`
}

func (p *Port) answerOverdue(ctx context.Context, _ struct{}) (overdueAnswer, error) {
	return overdueAnswer{p.forwarder != nil && p.forwarder.Overdue(ctx, primaryproxy.OrdinaryTime)}, nil
}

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
