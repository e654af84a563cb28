package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/severity"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/upload"
)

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
	Servers []fleet.Listed `json:"servers,omitempty"`
	// ServersLate means that the servers have not all responded in time, so Servers is missing or outdated.
	ServersLate bool `json:"servers_late,omitempty"`
	// Switch is the current or last switchover or failover.
	Switch  *roster.Switch  `json:"switch,omitempty"`
	Slots   []slot.Status   `json:"slots,omitempty"`
	Archive *upload.Status  `json:"archive,omitempty"`
	End     binlog.Position `json:"end"`
	// Executed has the transactions that the node has.
	Executed gtid.Set `json:"gtid_executed"`
	// Problems has what is wrong, with the next step.
	Problems []Problem `json:"problems"`

	// Partial are the accounts with table grants. Only the console shows them.
	Partial []User `json:"-"`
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

// LateSeconds is the lag from which the console marks a client.
const LateSeconds = 10

// Late reports whether the client needs attention.
func (r Reader) Late() bool { return r.LagSeconds >= LateSeconds || r.WaitsFor != "" }

// Problem says why a client is late.
func (r Reader) Problem() Problem {
	f := health.Finding{
		ID: "replica_lags", About: health.AboutReplica, Name: r.Name,
		Text: fmt.Sprintf("it reads the binlog %d s behind its end", r.LagSeconds),
		Next: "if the lag does not fall, check the client and the network to it",
	}
	if r.WaitsFor != "" {
		f.Text, f.Next = "it waits for "+r.WaitsFor, ""
	}
	return ProblemOf(f)
}

// Compare orders clients by name, and then by session.
func (r Reader) Compare(other Reader) int {
	return cmp.Or(cmp.Compare(r.Name, other.Name), cmp.Compare(r.Session, other.Session))
}

// Problem is something that an operator should look at.
type Problem struct {
	// Code is the kind of the problem. docs/findings.md explains each one.
	Code string `json:"code"`
	// Level is how grave the problem is: info, warning or critical.
	Level string `json:"level,omitempty"`
	// About is what has the problem: source, node, archive, replica, slot or server.
	About string `json:"about"`
	Name  string `json:"name,omitempty"`
	Text  string `json:"text"`
	// Next is the next step, if there is a certain one.
	Next string `json:"next,omitempty"`
	// Cause is set if the problem is a part or a consequence of something else. It is "verdict", or the About
	// and the Name of another problem, with a blank between them.
	Cause string `json:"cause,omitempty"`
	// Brief says it in a few words. Only the console shows it.
	Brief string `json:"-"`
}

// CauseVerdict is the Cause of a problem that the verdict explains.
const CauseVerdict = "verdict"

// Key is the Cause of the problem's consequences.
func (p Problem) Key() string { return p.About + " " + p.Name }

// ProblemOf returns a finding as a problem.
func ProblemOf(f health.Finding) Problem {
	p := Problem{Code: f.ID, About: f.About, Name: f.Name, Text: f.Text, Next: f.Next, Brief: cmp.Or(f.Brief, f.Text)}
	p.Level = severity.LevelOf(f)
	if fix := f.Fix(); fix != "" {
		p.Next = strings.TrimSuffix(fix+"; "+f.Next, "; ")
	}
	if f.Explained {
		p.Cause = CauseVerdict
	}
	return p
}
