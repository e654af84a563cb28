package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"kingbus/internal/archive/upload"
	"kingbus/internal/check"
	"kingbus/internal/meter"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/semisync"
	"kingbus/internal/server"
	"kingbus/internal/settings/slot"
	"kingbus/internal/stream"
	"kingbus/internal/switchover"
	"kingbus/internal/verdict"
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
	Readers    []Reader            `json:"readers,omitempty"`
	TurnedAway []server.TurnedAway `json:"turned_away,omitempty"`
	// SecondsBehind is how far the node is behind the source, if it follows the source.
	SecondsBehind *float64 `json:"seconds_behind,omitempty"`
	Flags         []string `json:"flags,omitempty"` // see Topology.Flags
	// Process is missing in the report of a node before 0.4.0.
	Process *Process `json:"process,omitempty"`
}

// Process describes a running node.
type Process struct {
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	// Free and Total are the space of its disk. Total is 0 if they are not known.
	Free  uint64 `json:"free"`
	Total uint64 `json:"total"`
}

// Reader is a client that reads the binlog from some node.
type Reader struct {
	Node    string `json:"node"`
	Session uint32 `json:"session"`
	// Name is the name of the managed server, or else the best name that the client has given.
	Name     string `json:"name"`
	Address  string `json:"address"`
	User     string `json:"user"`
	ServerID uint32 `json:"server_id"`
	// Server is the name of the managed server that the client is. The console uses it.
	Server string `json:"-"`
	// UUID is the server_uuid of a MySQL replica.
	UUID     string          `json:"uuid,omitempty"`
	State    string          `json:"state"`
	WaitsFor string          `json:"waits_for,omitempty"`
	Sent     binlog.Position `json:"sent"`
	// LagBytes and LagSeconds are how far Sent is behind the end of the binlog. A replica may need
	// more time to apply what it was sent.
	LagBytes   uint64 `json:"lag_bytes"`
	LagSeconds uint32 `json:"lag_seconds"`
	// Bytes counts what the client was sent.
	Bytes uint64 `json:"bytes"`
	// Rate is the bytes per second since the last request, if that was within a minute.
	Rate uint64 `json:"bytes_per_second,omitempty"`
}

// lateSeconds is the lag from which the console marks a client.
const lateSeconds = 10

// Late reports whether the client needs attention.
func (r Reader) Late() bool { return r.LagSeconds >= lateSeconds || r.WaitsFor != "" }

// Limits of a NodeReport. It keeps the clients that are furthest behind, and the newest refusals.
const (
	maxReaders    = 500
	maxTurnedAway = 20
)

// NewReport returns the report of a node.
func NewReport(node string, now time.Time, replicas []Replica, refused []server.TurnedAway) NodeReport {
	out := make([]Reader, 0, len(replicas))
	for _, r := range replicas {
		name := r.ReportHost
		if name == "" && r.UUID == "" { // the program of a MySQL replica is only its client library
			name = r.Program
		}
		out = append(out, Reader{
			Node: node, Session: r.Session, Name: cmp.Or(name, r.Address), Address: r.Address,
			User: r.User, ServerID: r.ServerID, UUID: r.UUID, State: r.State,
			WaitsFor: r.WaitsFor, Sent: r.Sent, LagBytes: r.LagBytes, LagSeconds: r.LagSeconds, Bytes: r.Bytes,
		})
	}
	slices.SortStableFunc(out, func(a, b Reader) int { return cmp.Compare(b.LagBytes, a.LagBytes) })
	return NodeReport{
		Now: now, Readers: out[:min(len(out), maxReaders)], TurnedAway: refused[:min(len(refused), maxTurnedAway)],
	}
}

// Topology is the whole replication, as one node knows it: the source, the nodes, and who reads from them.
type Topology struct {
	Now time.Time `json:"now"`
	// Node is the node that answers.
	Node string `json:"node"`
	// Verdict is that of the status. It also considers the state of the managed servers.
	Verdict verdict.Summary `json:"verdict"`
	// Loss says what is lost if the source fails now.
	Loss verdict.Loss `json:"loss"`
	// Failover says whether kingbus would replace the source. It is missing without a source.
	Failover verdict.Failover       `json:"failover,omitzero"`
	Source   SourceSummary          `json:"source"`
	Leader   string                 `json:"leader,omitempty"`
	Nodes    []cluster.MemberStatus `json:"nodes"`
	// Flags has, by node, the flags with which commands on its machine reach it.
	Flags map[string][]string `json:"flags"`
	// Processes describes the nodes that have reported, by name.
	Processes map[string]Process `json:"processes"`
	// Readers are the clients of all nodes.
	Readers []Reader `json:"readers"`
	// Servers are the managed MySQL servers. Their state is some seconds old.
	Servers []switchover.Listed `json:"servers,omitempty"`
	// Switch is the current or last switchover or failover.
	Switch  *switchover.Switch `json:"switch,omitempty"`
	Slots   []slot.Status      `json:"slots,omitempty"`
	Archive *upload.Status     `json:"archive,omitempty"`
	End     binlog.Position    `json:"end"`
	// Executed has the transactions that the node has.
	Executed gtid.Set `json:"gtid_executed"`
	// Problems has what is wrong, with the next step.
	Problems []Problem `json:"problems"`

	// Applied is the newest entry that a node had applied a moment ago. Only the console shows it.
	Applied uint64 `json:"-"`
	// Stream is the binlog on the node that answers. Only the console shows it.
	Stream Stream `json:"-"`
}

// SourceSummary describes the source for the Topology.
type SourceSummary struct {
	Address string `json:"address,omitempty"`
	// Name is the name of the managed server that is the source.
	Name    string `json:"name,omitempty"`
	Version string `json:"version,omitempty"`
	// State describes the connection to the source.
	State string `json:"state"`
	// Alive is true if the cluster receives the binlog.
	Alive bool `json:"alive"`
	// SecondsBehind is how far the cluster is behind the source. It is missing if this is not known.
	SecondsBehind *float64 `json:"seconds_behind,omitempty"`
	// SemiSync says whether commits at the source wait for kingbus. It is missing without a connection.
	SemiSync string `json:"semi_sync,omitempty"`
	// Rate is the bytes per second since the last request, if that was within a minute.
	Rate uint64 `json:"bytes_per_second,omitempty"`
	// Transactions is the transactions per second in the same time. It is missing at the first request.
	Transactions *uint64 `json:"transactions_per_second,omitempty"`
}

// topology returns the topology. servers are the managed servers as they were last seen.
func (s *Server) topology(servers []switchover.Listed) Topology {
	st := s.snapshot()
	t := Topology{
		Now: st.Now, Node: st.Cluster.Name, Leader: st.Cluster.Leader, Nodes: st.Cluster.Members,
		Servers: servers, Slots: st.Slots, Archive: st.Archive, End: st.Stream.End, Executed: st.Stream.Executed,
		Readers: []Reader{}, Stream: st.Stream, Flags: map[string][]string{}, Processes: map[string]Process{},
	}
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
	t.Problems = problemsOf(check.List(s.clusterOf(st)), t, reports)
	return t
}

// serverOf returns the name of the managed server that a client is, or "". A MariaDB has no uuid.
func serverOf(servers []switchover.Listed, uuid string, serverID uint32) string {
	uuid = mysqlctl.UUIDOf(stream.Source{UUID: uuid, ServerID: serverID})
	for _, l := range servers {
		if uuid != "" && strings.EqualFold(l.UUID, uuid) {
			return l.Name
		}
	}
	return ""
}

// reports returns the reports of this node, and of the others that are up.
func (s *Server) reports(st Status) map[string]NodeReport {
	own := NewReport(st.Cluster.Name, st.Now, st.Replicas, st.TurnedAway)
	own.Flags = s.cfg.Flags
	own.Process = &Process{Version: st.Version, Started: st.Started, Free: st.Disk.Free, Total: st.Disk.Total}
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
func semiSyncOf(s Source) *semisync.Status {
	if s.Connected {
		return &s.SemiSync
	}
	return s.LeaderSemiSync
}

func summary(s Source, leader NodeReport) SourceSummary {
	out := SourceSummary{Address: s.Address, Version: s.Version, State: string(s.State)}
	if semi := semiSyncOf(s); semi != nil {
		out.Alive, out.SemiSync = true, string(semi.State)
		out.SecondsBehind = cmp.Or(s.Behind, leader.SecondsBehind)
	} else if s.State == SourceFollowed {
		out.State = "the leader is not connected to it"
	}
	return out
}

func (s *Server) getTopology(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, s.topology(s.managed.current()))
}

// Commits are the commits of the last minutes.
type Commits struct {
	Seconds []meter.Second `json:"seconds"`
}

// commitsTime is the time that the response with the Commits covers.
const commitsTime = 10 * time.Minute

func (s *Server) commits(w http.ResponseWriter, _ *http.Request) {
	after := s.cfg.Now().Add(-commitsTime).Unix() - 1
	s.json(w, http.StatusOK, Commits{append([]meter.Second{}, s.history(after)...)})
}

// history returns the seconds with commits after a time.
func (s *Server) history(after int64) []meter.Second {
	if s.cfg.Others == nil {
		return nil
	}
	return s.cfg.Others.Commits(after)
}
