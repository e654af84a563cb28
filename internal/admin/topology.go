package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"kingbus/internal/archive/upload"
	"kingbus/internal/meter"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/semisync"
	"kingbus/internal/settings/slot"
	"kingbus/internal/switchover"
)

// Others knows what the other nodes report for the console.
type Others interface {
	// Readers returns the clients of all nodes. Other nodes report theirs only while somebody asks, so the
	// first answer may lack them.
	Readers(own []Reader) []Reader
	// Commits returns the seconds after a Unix time in which the cluster has committed something, at most
	// those of the last ten minutes.
	Commits(after int64) []meter.Second
}

// Reader is a client that reads the binlog from some node.
type Reader struct {
	Node    string `json:"node"`
	Session uint32 `json:"session"`
	// Name is the best name that the client has given.
	Name     string `json:"name"`
	Address  string `json:"address"`
	User     string `json:"user"`
	ServerID uint32 `json:"server_id"`
	// Replica is true for a server, and false for a program such as mysqlbinlog or a CDC client.
	Replica  bool            `json:"replica"`
	State    string          `json:"state"`
	WaitsFor string          `json:"waits_for,omitempty"`
	Sent     binlog.Position `json:"sent"`
	// LagBytes and LagSeconds are how far the client is behind the end of the binlog.
	LagBytes   uint64 `json:"lag_bytes"`
	LagSeconds uint32 `json:"lag_seconds"`
	// Bytes counts what the client was sent. Rate is how much that is in a second now.
	Bytes uint64 `json:"bytes"`
	Rate  uint64 `json:"bytes_per_second,omitempty"`
}

// lateSeconds is the lag from which the console marks a client.
const lateSeconds = 10

// Late reports whether the client needs attention.
func (r Reader) Late() bool { return r.LagSeconds >= lateSeconds || r.WaitsFor != "" }

// maxReaders limits how many clients of one node are reported. Those that are furthest behind are kept.
const maxReaders = 500

// ReadersOf returns the clients of a node for the reports to other nodes.
func ReadersOf(node string, replicas []Replica) []Reader {
	out := make([]Reader, 0, len(replicas))
	for _, r := range replicas {
		out = append(out, Reader{
			Node: node, Session: r.Session, Name: cmp.Or(r.ReportHost, r.Program, r.Address), Address: r.Address,
			User: r.User, ServerID: r.ServerID, Replica: r.UUID != "" && r.ServerID != 0, State: r.State,
			WaitsFor: r.WaitsFor, Sent: r.Sent, LagBytes: r.LagBytes, LagSeconds: r.LagSeconds, Bytes: r.Bytes,
		})
	}
	slices.SortStableFunc(out, func(a, b Reader) int {
		return cmp.Or(
			cmp.Compare(b.LagBytes, a.LagBytes), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Session, b.Session),
		)
	})
	return out[:min(len(out), maxReaders)]
}

// Topology is the whole replication, as one node knows it: the source, the nodes, and who reads from them.
type Topology struct {
	Now time.Time `json:"now"`
	// Node is the node that answers.
	Node string `json:"node"`
	// Loss says what is lost if the source fails now.
	Loss   Loss                   `json:"loss"`
	Source SourceSummary          `json:"source"`
	Leader string                 `json:"leader,omitempty"`
	Nodes  []cluster.MemberStatus `json:"nodes"`
	// Readers are the clients of all nodes.
	Readers []Reader `json:"readers"`
	// Servers are the managed MySQL servers. Their state is some seconds old.
	Servers []switchover.Listed `json:"servers,omitempty"`
	// Switch is the current or last switch of the source.
	Switch  *switchover.Switch `json:"switch,omitempty"`
	Slots   []slot.Status      `json:"slots,omitempty"`
	Archive *upload.Status     `json:"archive,omitempty"`
	End     binlog.Position    `json:"end"`
	// Executed has the transactions that the node has.
	Executed gtid.Set `json:"gtid_executed"`
	// Problems has what is wrong, with the next step.
	Problems []Problem `json:"problems"`
}

// SourceSummary describes the source for the Topology.
type SourceSummary struct {
	Address string `json:"address,omitempty"`
	Version string `json:"version,omitempty"`
	// State is that of the connection of the node that answers, or "followed by the leader".
	State string `json:"state"`
	// Alive is true if the cluster receives the binlog.
	Alive bool `json:"alive"`
	// SecondsBehind is how far the cluster is behind the source. It is missing if this is not known.
	SecondsBehind *float64 `json:"seconds_behind,omitempty"`
	// Bytes is the size of the binlog on the disks. Rate is how much of it arrives in a second now.
	Bytes uint64 `json:"bytes"`
	Rate  uint64 `json:"bytes_per_second,omitempty"`
}

// Loss is what happens to confirmed commits if the source fails now.
type Loss struct {
	Code LossCode `json:"code"`
	Text string   `json:"text"`
}

// LossCode is a Loss for programs.
type LossCode string

// The codes of a Loss.
const (
	LossNothing  LossCode = "nothing"
	LossPossible LossCode = "possible"
	LossUnknown  LossCode = "unknown"
)

// LossOf describes the loss in the words of `kingbus status`. Its code is "unknown" if kingbus has no
// connection to the source.
func LossOf(s semisync.Status) Loss {
	switch {
	case s.State == semisync.StateWaiting && len(s.Risks) == 0:
		return Loss{LossNothing, "nothing is lost: kingbus has every commit that the source has confirmed"}
	case len(s.Risks) > 0:
		return Loss{LossPossible, "CONFIRMED COMMITS CAN BE LOST: " + strings.Join(s.Risks, "; ")}
	}
	return Loss{LossUnknown, "not known: there is no connection to the source"}
}

// Problem is something that an operator should look at.
type Problem struct {
	// About is what has the problem: source, node, disk, archive, replica, slot or server, and its name.
	About string `json:"about"`
	Name  string `json:"name,omitempty"`
	Text  string `json:"text"`
	// Next is the next step, if there is a certain one.
	Next string `json:"next,omitempty"`
}

// topology returns the topology. servers are the managed servers as they were last seen.
func (s *Server) topology(servers []switchover.Listed) Topology {
	st := s.snapshot()
	semi := st.Source.SemiSync
	if !st.Source.Connected && st.Source.LeaderSemiSync != nil {
		semi = *st.Source.LeaderSemiSync
	}
	t := Topology{
		Now: st.Now, Node: st.Cluster.Name, Loss: LossOf(semi), Leader: st.Cluster.Leader, Nodes: st.Cluster.Members,
		Servers: servers, Slots: st.Slots, Archive: st.Archive, End: st.Stream.End, Executed: st.Stream.Executed,
		Source: SourceSummary{
			Address: st.Source.Address, Version: st.Source.Version, State: string(st.Source.State),
			Alive:         st.Source.Connected || st.Source.State == SourceFollowed && semi.State != "",
			Bytes:         total(st.Stream),
			SecondsBehind: st.Source.Behind,
		},
		Readers: ReadersOf(st.Cluster.Name, st.Replicas),
	}
	if s.cfg.Others != nil {
		t.Readers = s.cfg.Others.Readers(t.Readers)
	}
	t.Switch, _ = s.cfg.Servers.Switch() // an error is in the status of the source
	t.Problems = problems(st, servers)
	return t
}

func total(s Stream) (n uint64) {
	for _, f := range s.Files {
		n += f.Size
	}
	return n
}

// problems lists what is wrong, the worst first.
func problems(st Status, servers []switchover.Listed) []Problem {
	out := []Problem{}
	add := func(about, name, text, next string) { out = append(out, Problem{about, name, text, next}) }
	for _, reason := range st.Reasons {
		add("node", st.Cluster.Name, reason, "")
	}
	if s := st.Source; s.Error != "" && !s.Connected && s.State != SourceFollowed {
		add("source", s.Address, s.Error, s.NextStep)
	}
	if k := st.Source.Kept; k != nil && k.Warning != "" {
		add("source", st.Source.Address, k.Warning, k.NextStep)
	}
	for _, m := range st.Cluster.Members {
		switch {
		case !m.Self && !m.Up:
			add("node", m.Name, "the node is down or cannot be reached: "+cmp.Or(m.Error, "it does not answer"),
				"start it, or fix the network")
		case m.Full:
			add("node", m.Name, "its disk is full", "free space, or raise --disk-reserve later")
		case m.Hangs:
			add("node", m.Name, "its disk does not respond, or refuses a part of the log", "replace the disk")
		}
	}
	if d := st.Disk; d.Error == "" && d.Free < d.Reserve {
		add("disk", st.Cluster.Name, "the free space is below the reserve: kingbus receives nothing from the source",
			"free space on the disk of "+d.Dir)
	}
	if a := st.Archive; a != nil && a.Error != "" {
		add("archive", a.URL, a.Error, "")
	}
	for _, r := range st.TurnedAway {
		what := "is refused and tries again"
		if r.Final {
			what = "has stopped with error 1236"
		}
		add("replica", cmp.Or(r.ReportHost, r.Program, r.Address), what+": "+r.Reason, "")
	}
	for _, l := range servers {
		switch {
		case l.Error != "":
			add("server", l.Name, l.Error, "")
		case !l.Source && !l.Errant.IsEmpty():
			add("server", l.Name, fmt.Sprintf("it has %d transactions that kingbus lacks", l.Errant.Count()),
				"kingbus server rejoin "+l.Name)
		case !l.Source && l.Obstacle != "":
			add("server", l.Name, "it cannot become the source now: "+l.Obstacle, "")
		}
	}
	return out
}

func (s *Server) getTopology(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), serversTime)
	defer cancel()
	s.json(w, http.StatusOK, s.topology(s.live.managed(ctx)))
}

// Commits are the commits of the last minutes.
type Commits struct {
	Seconds []meter.Second `json:"seconds"`
}

func (s *Server) commits(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, Commits{append([]meter.Second{}, s.history(0)...)})
}

// history returns the seconds with commits after a time.
func (s *Server) history(after int64) []meter.Second {
	if s.cfg.Others == nil {
		return nil
	}
	return s.cfg.Others.Commits(after)
}
