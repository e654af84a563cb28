package api

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/admin/enroll"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
)

// The operations on the cluster.
var (
	OpGetStatus = read[Status]("GET /api/v1/status", "getStatus", MayLook,
		"The status of the node, with everything that `kingbus status` shows")
	OpListEvents = read[[]journal.Event]("GET /api/v1/events", "listEvents", MayLook,
		"The last 1,000 events of the cluster, the newest last: failovers, changes of the leader and of settings, "+
			"and more",
		query(eventsQuery()))
	OpGetCluster = read[Cluster]("GET /api/v1/cluster", "getCluster", MayLook,
		"The cluster from the point of view of this node. It is a part of the status")
	OpAddNode = change[NewNode]("POST /api/v1/cluster/nodes", "addNode", MayChange,
		"Add a node to the cluster, as a learner",
		takes("a node"))
	OpRemoveNode = action("DELETE /api/v1/cluster/nodes/{name}", "removeNode", MayChange,
		"Remove a node from the cluster. Its data directory cannot be used again")
	OpPromoteNode = action("POST /api/v1/cluster/nodes/{name}/promote", "promoteNode", MayChange,
		"Make a learner a voter. It must have caught up")
	OpTransferLeadership = action("POST /api/v1/cluster/nodes/{name}/lead", "transferLeadership", MayChange,
		"Make a node the leader")
	OpVerifyCluster = lines[None, VerifyLine]("POST /api/v1/cluster/verify", "verifyCluster", MayChange,
		"Compare the logs of all nodes, entry by entry. The response has lines with the progress, and a last line "+
			"with the result or the error")
)

// The operations with which machines join.
var (
	OpGetCA = raw("GET /api/v1/cluster/ca", "getCA", MayNothing,
		"The certificate of the CA that `kingbus init` has created, in PEM form",
		shortResponse)
	OpCreateJoinToken = exchange[NewJoinToken, JoinToken]("POST /api/v1/cluster/tokens", "createJoinToken", MayChange,
		"Create a token with which one machine can join the cluster",
		takes("a request for a token"))
	OpListJoinTokens = read[[]enroll.Listed]("GET /api/v1/cluster/tokens", "listJoinTokens", MayLook,
		"The join tokens, without their secrets")
	OpRevokeJoinToken = action("DELETE /api/v1/cluster/tokens/{name}", "revokeJoinToken", MayChange,
		"Revoke the join token with an ID")
	OpRedeemJoinToken = exchange[enroll.Request, enroll.Bundle](
		"POST /api/v1/cluster/join", "redeemJoinToken", MayNothing,
		"Exchange a join token for the common settings and secrets of the nodes, as `kingbus join` does",
		takes("a request to join"), internal)
)

// Cluster is the cluster from the point of view of this node.
type Cluster struct {
	ID uint64 `json:"id,string"` // 0 while the node belongs to no cluster
	// Name and Address belong to this node. Other nodes connect to Address.
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	Role    Role   `json:"role"`
	// LeaderID and Leader are the Raft id and the name of the leader that this node knows. LeaderID
	// is 0 if it knows none.
	LeaderID uint64 `json:"leader_id,string"`
	Leader   string `json:"leader,omitempty"`
	// Stale is true if this node has known no leader since StaleSince. Other nodes may have newer
	// data.
	Stale      bool      `json:"stale"`
	StaleSince time.Time `json:"stale_since,omitzero"`
	// Format is the version of the data format that the cluster writes.
	Format uint16 `json:"format"`
	// Installing is the progress while this node fetches the log from other nodes.
	Installing *cluster.Progress `json:"installing,omitempty"`
	// Damaged counts the corrupted log entries on this node's disk. The node repairs them from other nodes.
	Damaged int                    `json:"damaged"`
	Members []cluster.MemberStatus `json:"members"`
}

// Role is a node's role in the cluster.
type Role string

// The roles. A waiting node does not belong to a cluster yet.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleLearner  Role = "learner"
	RoleWaiting  Role = "waiting"
)

// Member returns the member with the given name.
func (c Cluster) Member(name string) (cluster.MemberStatus, bool) {
	for _, m := range c.Members {
		if m.Name == name {
			return m, true
		}
	}
	return cluster.MemberStatus{}, false
}

// Voters returns the number of voters.
func (c Cluster) Voters() int {
	n := 0
	for _, m := range c.Members {
		if !m.Learner {
			n++
		}
	}
	return n
}

// NewNode is the body of a request to add a node.
type NewNode struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// NewJoinToken is the body of a request for a token.
type NewJoinToken struct {
	// Seconds is how long the token is valid: from 1 to 604800. The default is 3600.
	Seconds uint32 `json:"seconds,omitempty"`
}

// JoinToken allows one machine to join the cluster.
type JoinToken struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
	// ID names the token in the list of tokens. It is no secret.
	ID string `json:"id,omitempty"`
	// Address is the HOST:PORT of this node's API, for `kingbus join`. Other nodes accept the token, too.
	Address string `json:"address"`
}

// eventsQuery describes the parameters of the list of events.
func eventsQuery() []Parameter {
	return []Parameter{
		{"since", "1970-01-01T00:00:00Z", false, "Only events at this time (RFC 3339) or later"},
		{"kind", "", false, "Only these kinds, separated by commas. The first words of a kind are enough: failover"},
		{"limit", uint64(0), false, "Only this many events, the newest ones; 0 means all"},
	}
}

// EventFilter returns the filter that the query of a request for events describes. The text of an
// error begins with the name of the parameter.
func EventFilter(q url.Values) (f journal.Filter, err error) {
	if text := q.Get("since"); text != "" {
		if f.Since, err = time.Parse(time.RFC3339, text); err != nil {
			return f, fmt.Errorf("since: %.64q is not a time such as 2026-03-01T03:00:00Z", text)
		}
	}
	if text := q.Get("limit"); text != "" {
		if f.Limit, err = strconv.Atoi(text); err != nil || f.Limit < 0 {
			return f, fmt.Errorf("limit: %.64q is not a number of events", text)
		}
	}
	for name := range strings.FieldsFuncSeq(strings.Join(q["kind"], ","), func(r rune) bool { return r == ',' }) {
		name = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "-", "_")
		if !slices.ContainsFunc(journal.Kinds(), func(k journal.Kind) bool { return k.Is(name) }) {
			var kinds []string
			for _, k := range journal.Kinds() {
				kinds = append(kinds, string(k))
			}
			return f, fmt.Errorf("kind: %.64q is none of %s, nor the first words of one", name,
				strings.Join(kinds, ", "))
		}
		f.Kinds = append(f.Kinds, name)
	}
	return f, nil
}
