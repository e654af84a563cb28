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
}

// ShowGalera is the statement for the status variables of a Galera node.
const ShowGalera = "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state_uuid', 'wsrep_cluster_status', " +
	"'wsrep_ready', 'wsrep_local_state_comment')"

const groupMembers = "performance_schema.replication_group_members"

// Grouped reports whether a cluster or a group decides the role of the server.
func (s State) Grouped() bool {
	return s.On("wsrep_on") || s.Variables["group_replication_group_name"] != ""
}

func (s *State) readGroup(ctx context.Context, c Conn) error {
	m := &s.Member
	if s.On("wsrep_on") {
		v, err := Show(ctx, c, ShowGalera)
		if strings.Trim(v["wsrep_local_state_uuid"], "0-") == "" {
			return err
		}
		m.Cluster = v["wsrep_local_state_uuid"]
		m.CutOff = v["wsrep_cluster_status"] != "Primary" || v["wsrep_ready"] != "ON"
		if state := v["wsrep_local_state_comment"]; state != "Synced" {
			m.Unsynced = "its wsrep_local_state_comment is " + state + ", not Synced"
		}
		return nil
	}
	if !s.Grouped() || !s.Off("group_replication_single_primary_mode") {
		return nil
	}
	m.Cluster = s.Variables["group_replication_group_name"]
	v, err := Row(ctx, c, "SELECT MAX(IF(member_id = @@GLOBAL.server_uuid, member_state, NULL)) AS state, "+
		"2 * SUM(member_state = 'UNREACHABLE') >= COUNT(*) AS minority FROM "+groupMembers)
	switch {
	case Denied(err):
		m.Unsynced = "kingbus cannot see its state in the group: GRANT " + grantFor(Group, false) +
			" TO the managing account"
	case v["state"] != "ONLINE":
		m.Unsynced = "it is not ONLINE in its group"
	default:
		m.CutOff = v["minority"] == "1"
	}
	return err
}
