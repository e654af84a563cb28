package mysqlctl

import (
	"context"
	"fmt"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/source"
)

// Member is the place of a server in a cluster whose members all accept writes: Galera, XtraDB Cluster,
// or a multi-primary group. Cluster is "" for other servers.
type Member struct {
	// Node identifies a MariaDB, also one without a cluster.
	Node source.Node
	// Cluster is the UUID of the Galera cluster, or the name of the group.
	Cluster string
	// CutOff means that the server cannot commit, although it may not be read-only. For example, it
	// does not reach a majority of its cluster.
	CutOff bool
	// Unsynced is why the server is not known to keep up with its cluster, or "".
	Unsynced string
}

// Look is Probe, and also returns the server's place in a cluster.
func (d Dialer) Look(ctx context.Context, s Server) (st State, m Member, err error) {
	err = d.On(ctx, s, func(c Conn) error {
		if st, err = c.probe(ctx); err == nil {
			m, err = c.member(ctx)
		}
		return err
	})
	return st, m, err
}

// member asks the server for its place in a cluster.
func (c Conn) member(ctx context.Context) (Member, error) {
	v := map[string]string{}
	err := c.show(ctx, v, "SHOW GLOBAL VARIABLES WHERE Variable_name IN ("+source.NodeVariables+
		", 'group_replication_group_name', 'group_replication_single_primary_mode')")
	if err == nil && v["wsrep_on"] == "ON" {
		err = c.show(ctx, v, source.ShowGalera)
	}
	if err != nil {
		return Member{}, fmt.Errorf("ask the server for its cluster: %w", err)
	}
	if group := v["group_replication_group_name"]; group != "" && v["group_replication_single_primary_mode"] == "OFF" {
		return c.groupMember(ctx, group)
	}
	node := source.NodeOf(v)
	m := Member{Cluster: node.Cluster}
	if c.MariaDB() {
		m.Node = node
	}
	if m.Cluster == "" {
		return m, nil
	}
	m.CutOff = v["wsrep_cluster_status"] != "Primary" || v["wsrep_ready"] != "ON"
	if state := v["wsrep_local_state_comment"]; state != "Synced" {
		m.Unsynced = "its wsrep_local_state_comment is " + state + ", not Synced"
	}
	return m, nil
}

// show adds the rows of SHOW VARIABLES or SHOW STATUS to values.
func (c Conn) show(ctx context.Context, values map[string]string, sql string) error {
	rows, err := c.rows(ctx, 2, sql)
	for _, row := range rows {
		values[string(row[0])] = string(row[1])
	}
	return err
}

// groupMember is member for a server that is configured for a multi-primary group.
func (c Conn) groupMember(ctx context.Context, group string) (Member, error) {
	const table = "performance_schema.replication_group_members"
	m := Member{Cluster: group}
	v, err := c.row(ctx, "SELECT MAX(IF(member_id = @@GLOBAL.server_uuid, member_state, NULL)) AS state, "+
		"2 * SUM(member_state = 'UNREACHABLE') >= COUNT(*) AS minority FROM "+table)
	switch {
	case wire.IsCode(err, wire.ErTableAccessDenied):
		m.Unsynced = "kingbus cannot see its state in the group: GRANT SELECT ON " + table + " TO the managing account"
	case err != nil:
		return Member{}, fmt.Errorf("ask the server for its group: %w", err)
	case v["state"] != "ONLINE":
		m.Unsynced = "it is not ONLINE in its group"
	default:
		m.CutOff = v["minority"] == "1"
	}
	return m, nil
}
