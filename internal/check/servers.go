package check

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/input"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/prepare"
	"kingbus/internal/verdict"
)

// Server is a MySQL server, and what it lacks.
type Server struct {
	Name, Address string
	// Managed means that the cluster manages the server.
	Managed bool
	// Error is why the server could not be inspected.
	Error string
	Lacks []prepare.Lack
	// Refusal is why a switchover to a managed server would be refused, or "". Errant counts the
	// transactions that only this server has.
	Refusal string
	Errant  uint64
}

// Servers are a source, and the servers that could replace it.
type Servers struct {
	Source   Server
	Replicas []Server
}

// Target is a server to inspect.
type Target struct {
	Server
	// On calls a function with a connection to the server. For a managed server, it uses the managing
	// account.
	On func(context.Context, func(mysqlctl.Conn) error) error
	// Pinned is that of prepare.Role. Only that of the source counts.
	Pinned bool
}

// InspectTime limits an inspection.
const InspectTime = 5 * time.Second

// Inspect asks all servers at once, and changes nothing. What a replica lacks depends on the source, so
// it is known only if the source answers.
func Inspect(ctx context.Context, source Target, replicas []Target) Servers {
	ctx, cancel := context.WithTimeout(ctx, InspectTime)
	defer cancel()
	targets := append([]Target{source}, replicas...)
	servers, facts := make([]Server, len(targets)), make([]*prepare.Facts, len(targets))
	var asked sync.WaitGroup
	for i, t := range targets {
		asked.Go(func() {
			servers[i] = t.Server
			err := t.On(ctx, func(c mysqlctl.Conn) (err error) {
				facts[i], err = prepare.Inspect(ctx, c)
				return err
			})
			if err != nil {
				servers[i].Error = verdict.Plain(err.Error())
			}
		})
	}
	asked.Wait()
	for i := range servers {
		role := prepare.Role{Managing: servers[i].Managed, Pinned: source.Pinned}
		if i > 0 {
			role.Source = facts[0]
		}
		if facts[0] != nil && facts[i] != nil {
			servers[i].Lacks = facts[i].Lacks(role)
		}
	}
	return Servers{servers[0], servers[1:]}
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
	f.replicas(s, "")
	meanings := map[health.Goal]string{}
	for _, goal := range health.Goals() {
		meanings[goal] = "as far as MySQL goes; no node was checked"
	}
	return f.report(meanings)
}

func findingOf(s Server, l prepare.Lack) health.Finding {
	return health.Finding{
		ID: l.ID, Server: s.Name, Goals: slices.Clone(l.Goals), Text: l.Text, Unknown: l.Unknown, SQL: l.SQL,
		Config: l.Config, Next: l.Next,
	}
}

// source adds what the source lacks.
func (f *findings) source(s Server) {
	if s.Error != "" {
		f.block(health.Finding{
			ID: "not_inspected", Server: s.Name, Goals: health.Goals(), Unknown: true,
			Text: "its settings cannot be read: " + s.Error, Next: "check the server, the login and the network",
		})
	}
	for _, l := range s.Lacks {
		found := findingOf(s, l)
		switch l.ID {
		case "binlog_expire_logs_seconds": // it matters only after a long outage
			f.warn(found)
			continue
		case "gtid_mode": // kingbus restore needs GTIDs
			found.Goals = append(found.Goals, health.Recovery)
		}
		f.block(found)
	}
}

// replicas adds what the replicas lack. One fit replica is enough for a failover, and the findings of
// the others are warnings then. chosen is a replica that the cluster has found fit, or "".
func (f *findings) replicas(s Servers, chosen string) {
	sourceFits := answerFor(health.Failover, f.obstacles) == Yes
	var all []health.Finding
	fit := false
	for _, r := range s.Replicas {
		found := findingsOfReplica(r, sourceFits)
		// The cluster's choice can be some seconds older than the inspection.
		fit = fit || r.Error == "" && !r.errant() && r.Name == chosen || answerFor(health.Failover, found) == Yes
		all = append(all, found...)
	}
	for _, found := range all {
		if fit && found.Concerns(health.Failover) {
			f.warn(found)
		} else {
			f.block(found)
		}
	}
}

// errant reports whether errant transactions keep a replica from becoming the source. Empty ones do not.
func (s Server) errant() bool { return s.Errant > 0 && s.Refusal != "" }

func findingsOfReplica(r Server, sourceFits bool) (all []health.Finding) {
	failover, rejoin := goals(health.Failover), "kingbus server rejoin "+input.Shell(r.Name)
	if r.Error != "" {
		return []health.Finding{{
			ID: "not_inspected", Server: r.Name, Goals: failover, Unknown: !r.Managed,
			Text: "it does not answer: " + r.Error, Next: "check the server, the login and the network",
		}}
	}
	for _, l := range r.Lacks {
		found := findingOf(r, l)
		if r.Managed && l.ID == "replication" && !l.Unknown && len(l.SQL) == 0 {
			if r.errant() {
				continue
			}
			found.Command, found.Next = rejoin, "it needs a copy of the data first"
		}
		all = append(all, found)
	}
	if r.errant() {
		all = append(all, health.Finding{
			ID: "errant_transactions", Server: r.Name, Goals: failover, Command: rejoin,
			Text: fmt.Sprintf("it has %d errant transactions, which no other server has", r.Errant),
			Next: "the command lists them, and asks before it replaces any data",
		})
	}
	// A refusal names only the first cause, which can be one of the findings so far.
	if r.Refusal != "" && sourceFits && answerFor(health.Failover, all) == Yes {
		all = append(all, health.Finding{
			ID: "refused", Server: r.Name, Goals: failover, Text: "it cannot become the source: " + r.Refusal,
		})
	}
	return all
}

// aboutSemiSync reports whether a finding is about the semi-sync plugin of a server.
func aboutSemiSync(f health.Finding) bool {
	return f.Server != "" && strings.Contains(f.ID, "semi_sync")
}
