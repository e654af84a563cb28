package instance

import (
	"context"
	"strings"
)

// Member is the place of a server in a cluster whose members all accept writes: Galera, XtraDB Cluster,
// or a multi-primary group.
type Member struct {
	// Cluster is the UUID of the Galera cluster, or the name of the group. It is "" for other servers.
	Cluster string
	// CutOff means that the server cannot commit, although it may not be read-only. For example, it
	// does not reach a majority of its cluster.
	CutOff bool
	// Unsynced is why the server is not known to keep up with its cluster, or "".
	Unsynced string
	// State is the word of the cluster for the server, such as Synced or ONLINE. Minority means that the
	// server does not reach a majority.
	State    string
	Minority bool
}

// ShowGalera is the statement for the status variables of a Galera node.
const ShowGalera = "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state_uuid', 'wsrep_cluster_status', " +
	"'wsrep_ready', 'wsrep_local_state_comment')"

const groupMembers = "performance_schema.replication_group_members"

// Grouped reports whether a cluster or a group decides the role of the server.
func (s State) Grouped() bool {
	return s.On("wsrep_on") || s.Variables["group_replication_group_name"] != ""
}

func (s *State) readGroup(ctx context.Context, c Conn) (err error) {
	if s.On("wsrep_on") || s.Grouped() && s.Off("group_replication_single_primary_mode") {
		s.Member, err = s.ReadMember(ctx, c)
	}
	return err
}

// ReadMember reads the place of a server that is Grouped. Unlike the part Group, it also asks a member of a
// single-primary group.
func (s State) ReadMember(ctx context.Context, c Querier) (m Member, err error) {
	if s.On("wsrep_on") {
		v, err := Show(ctx, c, ShowGalera)
		m.State, m.Minority = v["wsrep_local_state_comment"], v["wsrep_cluster_status"] != "Primary"
		if strings.Trim(v["wsrep_local_state_uuid"], "0-") == "" {
			return m, err
		}
		m.Cluster = v["wsrep_local_state_uuid"]
		m.CutOff = m.Minority || v["wsrep_ready"] != "ON"
		if m.State != "Synced" {
			m.Unsynced = "its wsrep_local_state_comment is " + m.State + ", not Synced"
		}
		return m, nil
	}
	m.Cluster = s.Variables["group_replication_group_name"]
	v, err := Row(ctx, c, "SELECT MAX(IF(member_id = @@GLOBAL.server_uuid, member_state, NULL)) AS state, "+
		"2 * SUM(member_state = 'UNREACHABLE') >= COUNT(*) AS minority FROM "+groupMembers)
	m.State, m.Minority = v["state"], v["minority"] == "1"
	switch {
	case Denied(err):
		m.Unsynced = "kingbus cannot see its state in the group: GRANT " + grantFor(Group, false) +
			" TO the managing account"
	case m.State != "ONLINE":
		m.Unsynced = "it is not ONLINE in its group"
	default:
		m.CutOff = m.Minority
	}
	return m, err
}
