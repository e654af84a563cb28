package check

import (
	"context"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
)

// Server is a MySQL server, and what it lacks.
type Server struct {
	Name, Address string
	// Managed means that the cluster manages the server.
	Managed bool
	// Error is why the server could not be inspected.
	Error    string
	Findings health.Findings
	// State is what the server has shown.
	State instance.State
}

// Servers are a source, and the servers that could replace it.
type Servers struct {
	Source   Server
	Replicas []Server
	// Applications is nil if nobody has looked for them.
	Applications *Applications
	// Definitions is nil if it is unknown.
	Definitions *Definitions
	Grants      Grants
	// EncryptedTables means that the source has shown an encrypted table.
	EncryptedTables bool
	// Partial has a finding for each mark of a partial replica, also if its server is down or not managed.
	Partial health.Findings
	// Compared has the last comparisons. Differing has the findings about them, also of servers that are down.
	Compared  []roster.Compared
	Differing health.Findings
	// Machines has the machine of each node that has responded, by the name of the node.
	Machines map[string]Machine
	Accepted health.Accepted
}

// Target is a server to inspect.
type Target struct {
	Server
	// On calls a function with a connection to the server. For a managed server, it uses the managing
	// account.
	On func(context.Context, func(mysqlctl.Conn) error) error
	// More are the parts to read beside health.Parts.
	More instance.Part
}

// InspectTime limits an inspection.
const InspectTime = 5 * time.Second

// Inspect asks all servers at once, and changes nothing. What a replica lacks depends on the source, so
// it is known only if the source answers. like has the fields that all cases share.
func Inspect(ctx context.Context, source Target, replicas []Target, like health.Case) Servers {
	ctx, cancel := context.WithTimeout(ctx, InspectTime)
	defer cancel()
	targets := append([]Target{source}, replicas...)
	servers, states := make([]Server, len(targets)), make([]instance.State, len(targets))
	var asked sync.WaitGroup
	for i, t := range targets {
		asked.Go(func() {
			servers[i] = t.Server
			err := t.On(ctx, func(c mysqlctl.Conn) (err error) {
				states[i], err = instance.Read(ctx, c, health.Parts|t.More)
				return err
			})
			if err != nil {
				servers[i].Error = verdict.Plain(err.Error())
			}
		})
	}
	asked.Wait()
	for i, s := range servers {
		servers[i].State = states[i]
		like.State, like.Name, like.Managing = states[i], s.Name, s.Managed
		if s.Error == "" && servers[0].Error == "" {
			servers[i].Findings = health.Judge(like)
		}
		like.Source, like.Expiring = &states[0], time.Time{}
	}
	return Servers{Source: servers[0], Replicas: servers[1:], Definitions: DefinitionsOf(states[0])}
}

// OfServers returns the report for servers without a cluster. A yes means that they are no obstacle.
func OfServers(s Servers) Report {
	var f findings
	f.source(s.Source)
	if len(s.Replicas) == 0 {
		f.block(health.Finding{
			ID: "no_replica", Goals: goals(health.Failover), Unknown: true,
			Text:    "no server was named that could replace the source",
			Command: "kingbus check " + input.Shell(s.Source.Address) + " REPLICA",
		})
	}
	f.replicas(s, health.Lacking&^health.ClaimCDC)
	meanings := map[health.Goal]string{}
	for _, goal := range health.Goals() {
		meanings[goal] = "as far as MySQL goes; no node was checked"
	}
	r := f.report(meanings)
	for _, list := range []health.Findings{r.Obstacles, r.Warnings} {
		for i := range list {
			list[i].Acceptable = false // only a cluster can accept
		}
	}
	return r.withUndo(s, "")
}

// source adds what the source lacks.
func (f *findings) source(s Server) {
	if s.Error != "" {
		f.block(health.Finding{
			ID: "not_inspected", Server: s.Name, Goals: health.Goals(), Unknown: true,
			Text: "its settings cannot be read: " + s.Error, Next: "check the server, the account and the network",
		})
	}
	f.block(s.Findings.With(health.Claims)...)
	f.warn(s.Findings.Without(health.Claims)...)
}

// replicas adds what the replicas lack. One replica without the effects in unfit is enough for a failover, and
// the findings of the others are warnings then.
func (f *findings) replicas(s Servers, unfit health.Effect) {
	blocking := health.Lacking
	var all health.Findings
	for _, r := range s.Replicas {
		all = append(all, r.Findings...)
		if r.Error != "" {
			found := health.Unreachable(r.Name, r.Error)
			found.Unknown = !r.Managed
			all = append(all, found)
		} else if len(r.Findings.With(unfit)) == 0 {
			blocking = health.ClaimCDC
		}
	}
	all = slices.DeleteFunc(all, func(found health.Finding) bool {
		return found.Intended && (found.ID != health.PriorityNever || !found.Has(blocking))
	})
	f.block(all.With(blocking)...)
	f.warn(all.Without(blocking)...)
}

// aboutSemiSync reports whether a finding lets the source confirm commits without kingbus.
func aboutSemiSync(f health.Finding) bool { return f.Has(health.Bypass) }
