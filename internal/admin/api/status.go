package api

import (
	"slices"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/budget"
	"kingbus/internal/failover/autocompare"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/placement"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Status is the response of /api/v1/status, and has everything that `kingbus status` shows. New
// fields may be added, but their meaning never changes. Times are in RFC 3339 format, sizes in
// bytes, and lags in seconds or bytes.
type Status struct {
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	// Now is the node's clock when it answered.
	Now   time.Time `json:"now"`
	Ready bool      `json:"ready"`
	// Reasons has the reasons why the node is not ready.
	Reasons []string `json:"reasons,omitempty"`
	// Emergency means that this node forwards applications without a majority.
	Emergency bool `json:"emergency,omitempty"`
	// Verdict answers the first questions of an operator.
	Verdict *verdict.Summary `json:"verdict,omitempty"`
	Node    Node             `json:"node"`
	Cluster Cluster          `json:"cluster"`
	Source  Source           `json:"source"`
	Stream  Stream           `json:"stream"`
	Disk    Disk             `json:"disk"`
	Clients Clients          `json:"clients"`
	// Voters says what each voter that is up could do as the leader. VoterFindings has their faults.
	Voters        []check.Voter    `json:"voters,omitempty"`
	VoterFindings []health.Finding `json:"voter_findings,omitempty"`
	// Placement has the round trips of the voters. It is missing for a single node.
	Placement *placement.Status `json:"placement,omitempty"`
	// Upgrade is missing if the cluster writes the newest data format of this node.
	Upgrade *Upgrade `json:"upgrade,omitempty"`
	// Encryption has the nodes that are up, and encrypt their data directories.
	Encryption []check.Encryption `json:"encryption,omitempty"`
	// Reads is the MySQL server to which this node forwards reads. nil: none.
	Reads *readproxy.Status `json:"reads,omitempty"`
	// Port describes primary-listen of this node. It is missing without that setting.
	Port *primaryproxy.Status `json:"primary_listen,omitempty"`
	// Memory describes the use of the node's memory.
	Memory budget.Status `json:"memory"`
	// Certificates are the certificates that the node uses.
	Certificates []Certificate `json:"certificates,omitempty"`
	// SemiSync describes this node as a semi-synchronous source for its replicas.
	SemiSync semisync.SourceStatus `json:"semi_sync"`
	// Replicas are the clients that read the binlog from this node.
	Replicas []Replica `json:"replicas"`
	// Comparing has the replicas whose suspect tables the leader compares now, or waits to compare.
	Comparing []autocompare.Progress `json:"comparing,omitempty"`
	// Rewinds is missing if no server was rewound.
	Rewinds *RewindStatus `json:"rewinds,omitempty"`
	// Slots are the slots of the cluster, and what they hold back.
	Slots []slot.Status `json:"slots,omitempty"`
	// Archive describes the archive. nil: there is none.
	Archive *upload.Status `json:"archive,omitempty"`
	// TurnedAway lists replicas whose last request to this node was refused, with the reason.
	TurnedAway []server.TurnedAway `json:"turned_away,omitempty"`
}

// Certificate is a certificate of the node. To says who sees it: "replicas", "other nodes" or
// "clients of the HTTP API".
type Certificate struct {
	To       string    `json:"to"`
	NotAfter time.Time `json:"not_after"`
}

// Node is the state of this process in the cluster.
type Node struct {
	// ServerID and ServerUUID identify the node to the source and to replicas.
	ServerID   uint32 `json:"server_id"`
	ServerUUID string `json:"server_uuid"`
	RaftID     uint64 `json:"raft_id,string"`
	Leader     bool   `json:"leader"`
	Term       uint64 `json:"term"`
	Applied    uint64 `json:"applied"`
	Committed  uint64 `json:"committed"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	Epoch      uint64 `json:"epoch"`
	// Queues are the queues of this node.
	Queues cluster.Queues `json:"queues"`
}

// States in addition to those of package source: no source is configured, or another node follows
// it.
const (
	SourceNone     = "not configured"
	SourceStopped  = "stopped"
	SourceRefused  = "the cluster's settings for the source cannot be used"
	SourceFollowed = "followed by the leader"
)

// Source describes the connection to the source.
type Source struct {
	// Address is host:port, or "" if no source is configured.
	Address string `json:"address,omitempty"`
	source.Connection
	// SemiSync describes kingbus as a semi-synchronous replica of the source.
	SemiSync semisync.Status `json:"semi_sync"`
	// LeaderSemiSync is SemiSync of the leader, as the leader reported it, with some of the
	// replicas for which acknowledgements wait. It is nil if this node leads, has no report, or is
	// not connected to the leader.
	LeaderSemiSync *semisync.Status `json:"leader_semi_sync,omitempty"`
	source.Progress
	meter.Counts
	// Moved is set if this leader took over from a node that could not reach the source.
	Moved *detect.Move `json:"moved,omitempty"`
	// Verdict says whether commits are protected, and whether kingbus would fail over. It is missing if no
	// source is configured.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
	// Facts are the input of the verdicts, which the server sets. They are nil if no source is configured.
	Facts *verdict.Facts `json:"-"`
	// NeedsFailover means that the source is lost, and that this leader does not replace it by itself.
	// NextStep says why.
	NeedsFailover bool `json:"needs_failover,omitempty"`
	// LoginsHang means that logins at the source hang, and that no node has a standby session. NextStep has the
	// way out.
	LoginsHang bool `json:"logins_hang,omitempty"`
	// Lost means that other voters cannot follow the source either. It is an input of the verdict.
	Lost bool `json:"-"`
	// Upstream is there if the source may lack transactions of the servers from which it replicates, or if
	// that is not known.
	Upstream *source.Upstream `json:"upstream,omitempty"`
}

// Stream is the replicated binlog.
type Stream struct {
	// End is the end of the last transaction. A replica at this position has everything.
	End      binlog.Position `json:"end"`
	Executed gtid.Set        `json:"gtid_executed"`
	Purged   gtid.Set        `json:"gtid_purged"`
	// GTIDPosition is gtid_binlog_pos, the last transaction of each domain, if the source is a MariaDB.
	// Executed and Purged are binlog states then.
	GTIDPosition gtid.Position `json:"gtid_position,omitzero"`
	// Transactions counts the transactions since the stream began.
	Transactions uint64 `json:"transactions"`
	// LastEvent is when the newest event was created, by the source's clock.
	LastEvent time.Time `json:"last_event,omitzero"`
	// Bytes is the total size of the files.
	Bytes uint64       `json:"bytes"`
	Files stream.Files `json:"files"`
	// RetainBytes and RetainSeconds are the limits of retention on the nodes. 0 means no limit.
	RetainBytes   uint64 `json:"retain_bytes,omitempty"`
	RetainSeconds uint64 `json:"retain_seconds,omitempty"`
	// Archived has the older files, which are only in the archive.
	Archived stream.Files `json:"-"`
	// Held describes files that exceed the limits of retention, and stay nevertheless. nil: there
	// are none.
	Held *stream.Held `json:"held,omitempty"`
	// Followed has the server uuids of all sources so far, oldest first.
	Followed []string `json:"followed"`
	// Histories has the histories after the first one, oldest first.
	Histories history.List `json:"histories,omitempty"`
}

// All returns the files that can be had.
func (s *Stream) All() stream.Files { return slices.Concat(s.Archived, s.Files) }

// Disk describes the disk of the data directory.
type Disk struct {
	Dir string `json:"dir"`
	// Used is the size of the log. The log contains the binlog and little else.
	Used     int64  `json:"used"`
	Segments int    `json:"segments"`
	Free     uint64 `json:"free"`
	Total    uint64 `json:"total"`
	// Reserve is the disk space that events must leave free.
	Reserve uint64 `json:"reserve"`
	// Error is the reason why Free and Total are not known.
	Error string `json:"error,omitempty"`
}

// Clients counts the clients of this node. Connections is the present number. All other counters
// only grow.
type Clients struct {
	Connections  int    `json:"connections"`
	Accepted     uint64 `json:"accepted"`
	Refused      uint64 `json:"refused"`
	FailedLogins uint64 `json:"failed_logins"`
	Dumps        uint64 `json:"dumps"`
	Queries      uint64 `json:"queries"`
	EventsSent   uint64 `json:"events_sent"`
	BytesSent    uint64 `json:"bytes_sent"`
}

// Replicas lists the clients that read the binlog from one node.
type Replicas struct {
	// Node is the name of this node. Each node knows only its own replicas.
	Node string `json:"node"`
	// Now is the node's clock when it answered.
	Now      time.Time `json:"now"`
	Replicas []Replica `json:"replicas"`
}

// Replica is a client that reads the binlog, and the traffic of its session.
type Replica struct {
	server.ReplicaStatus
	meter.Traffic
}

// Readiness is the response of /readyz.
type Readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons,omitempty"`
	// Draining means that a load balancer must keep the connections that applications have at this node. The node is
	// being stopped, or holds them while it waits for a majority.
	Draining bool `json:"draining,omitempty"`
}

// AwaitsMajority reports whether a node is not ready only for an election, or while its port is suspended. Its
// connections may go on after either.
func (st Status) AwaitsMajority() bool {
	return len(st.Reasons) == 1 && st.Port != nil && st.Port.Target != "" && !st.Emergency &&
		(st.Cluster.Stale || st.Port.Suspended)
}

// ReasonDraining is the reason why a node is not ready while it is being stopped.
const ReasonDraining = "it is being stopped, and takes no new connections of applications"
