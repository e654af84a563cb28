package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/server"
	"kingbus/internal/storage/stream"
)

// Others knows what the other nodes report for the console.
type Others interface {
	// Reports returns the reports of the other nodes, by name. Nodes report only while a client asks,
	// so the first answer may lack them.
	Reports() map[string]NodeReport
	// Commits returns the seconds after a Unix time in which the cluster has committed something, at most
	// those of the last hour.
	Commits(after int64) []meter.Second
}

// NodeReport has what the console shows of a node, and what only that node knows.
type NodeReport struct {
	Now        time.Time           `json:"now"`
	Readers    []api.Reader        `json:"readers,omitempty"`
	TurnedAway []server.TurnedAway `json:"turned_away,omitempty"`
	// SecondsBehind is how far the node is behind the source, if it follows the source.
	SecondsBehind *float64     `json:"seconds_behind,omitempty"`
	Flags         []string     `json:"flags,omitempty"` // see Topology.Flags
	Process       *api.Process `json:"process,omitempty"`
}

// Limits of a NodeReport. It keeps the clients that are furthest behind, and the newest refusals.
const (
	maxReaders    = 500
	maxTurnedAway = 20
)

// NewReport returns the report of a node.
func NewReport(node string, now time.Time, replicas []api.Replica, refused []server.TurnedAway) NodeReport {
	out := make([]api.Reader, 0, len(replicas))
	for _, r := range replicas {
		name := r.ReportHost
		if name == "" && r.UUID == "" { // the program of a MySQL replica is only its client library
			name = r.Program
		}
		out = append(out, api.Reader{
			Node: node, Session: r.Session, Name: cmp.Or(name, r.Address), Address: r.Address,
			User: r.User, ServerID: r.ServerID, UUID: r.UUID, State: r.State,
			WaitsFor: r.WaitsFor, Sent: r.Sent, LagBytes: r.LagBytes, LagSeconds: r.LagSeconds, Bytes: r.Bytes,
		})
	}
	slices.SortStableFunc(out, func(a, b api.Reader) int { return cmp.Compare(b.LagBytes, a.LagBytes) })
	return NodeReport{
		Now: now, Readers: out[:min(len(out), maxReaders)], TurnedAway: refused[:min(len(refused), maxTurnedAway)],
	}
}

// topology returns the topology. servers are the managed servers as they were last seen.
func (s *Server) topology(servers []fleet.Listed) api.Topology {
	st := s.snapshot()
	t := api.Topology{
		Now: st.Now, Node: st.Cluster.Name, Leader: st.Cluster.Leader, Nodes: st.Cluster.Members,
		Servers: servers, Slots: st.Slots, Archive: st.Archive, End: st.Stream.End, Executed: st.Stream.Executed,
		Readers: []api.Reader{}, Stream: st.Stream, Flags: map[string][]string{}, Processes: map[string]api.Process{},
	}
	t.Partial = s.tableGrants()
	reports := s.reports(st)
	t.Source = summary(st.Source, reports[t.Leader])
	t.Switch, _ = s.cfg.Servers.Switch() // an error is in the status of the source
	current := s.managed.sawSource(t.Source, t.Switch)
	for _, l := range servers {
		if l.Address() == t.Source.Address || l.Source && t.Source.Name == "" {
			t.Source.Name = l.Name
		}
	}
	if current {
		s.judgeServers(&st, servers)
	}
	t.Verdict, t.Loss = *st.Verdict, st.Verdict.Loss
	if st.Source.Address != "" {
		t.Failover = st.Verdict.Failover
	}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		report := reports[node]
		t.Flags[node] = append([]string{}, report.Flags...)
		if report.Process != nil {
			t.Processes[node] = *report.Process
		}
		for _, r := range report.Readers {
			r.Server = serverOf(servers, r.UUID, r.ServerID)
			r.Name = cmp.Or(r.Server, r.Name)
			t.Readers = append(t.Readers, r)
		}
	}
	s.rates.fill(&t, reports)
	findings := check.List(s.clusterOf(st))
	if s.managed.late() {
		findings = append(findings, unreadByLeader(factsOf(st.Source).Findings, servers)...)
	}
	t.Problems = problemsOf(findings, t, reports)
	return t
}

// serverOf returns the name of the managed server that a client is, or "". A MariaDB has no uuid.
func serverOf(servers []fleet.Listed, uuid string, serverID uint32) string {
	uuid = mysqlctl.UUIDOf(stream.Source{UUID: uuid, ServerID: serverID})
	for _, l := range servers {
		if uuid != "" && strings.EqualFold(l.UUID, uuid) {
			return l.Name
		}
	}
	return ""
}

// reports returns the reports of this node, and of the others that are up.
func (s *Server) reports(st api.Status) map[string]NodeReport {
	own := NewReport(st.Cluster.Name, st.Now, st.Replicas, st.TurnedAway)
	own.Flags = s.cfg.Flags
	own.Process = &api.Process{Version: st.Version, Started: st.Started, Free: st.Disk.Free, Total: st.Disk.Total}
	out := map[string]NodeReport{st.Cluster.Name: own}
	if s.cfg.Others == nil {
		return out
	}
	others := s.cfg.Others.Reports()
	for _, m := range st.Cluster.Members {
		if r, there := others[m.Name]; there && m.Up && !m.Self {
			out[m.Name] = r
		}
	}
	return out
}

// semiSyncOf returns the state of semi-sync on the node that is connected to the source, or nil if
// no node is. A node keeps the state of its last connection, which says nothing about the present.
func semiSyncOf(s api.Source) *semisync.Status {
	if s.Connected {
		return &s.SemiSync
	}
	return s.LeaderSemiSync
}

func summary(s api.Source, leader NodeReport) api.SourceSummary {
	out := api.SourceSummary{Address: s.Address, Version: s.Version, State: string(s.State)}
	if semi := semiSyncOf(s); semi != nil {
		out.Alive, out.SemiSync = true, string(semi.State)
		out.SecondsBehind = cmp.Or(s.Behind, leader.SecondsBehind)
	} else if s.State == api.SourceFollowed {
		out.State = "the leader is not connected to it"
	}
	return out
}

func (s *Server) getTopology(*http.Request) (api.Topology, error) {
	t := s.topology(s.managed.current())
	t.ServersLate = s.managed.late()
	return t, nil
}

// commitsTime is the time that the response with the Commits covers.
const commitsTime = 10 * time.Minute

func (s *Server) commits(*http.Request) (api.Commits, error) {
	after := s.cfg.Now().Add(-commitsTime).Unix() - 1
	return api.Commits{Seconds: append([]meter.Second{}, s.history(after)...)}, nil
}

// history returns the seconds with commits after a time.
func (s *Server) history(after int64) []meter.Second {
	if s.cfg.Others == nil {
		return nil
	}
	return s.cfg.Others.Commits(after)
}
