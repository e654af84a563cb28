package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// noteRole records what a donor is to the cluster. The backup of a foreign server gets a doubt, because a server that
// was restored from this archive has fitting GTIDs, whatever was done to its rows since.
func (c *creation) noteRole(ctx context.Context, a *archived.Archive, d *donor, followed stream.Source) error {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	role, why := d.role(followed, nil), " is not the source, is not managed, and does not replicate"
	manages := slices.ContainsFunc(state.Servers, func(s archive.Server) bool { return s.Name != "" })
	if role == backups.RoleForeign || role == backups.RoleReplica && manages {
		managed, err := a.Managed(ctx) // an archive without a key does not have them
		role = d.role(followed, managed)
		if role == backups.RoleReplica && manages && !d.inGroup(followed) && !d.isListed(state, managed, err == nil) {
			role, why = backups.RoleForeign, " replicates, but is not managed, so nothing compares its rows. If it is "+
				"a replica for backups, run `kingbus server add` with --priority never"
		}
	}
	listed := slices.ContainsFunc(state.Servers, func(s archive.Server) bool { return s.Address == d.Address() })
	if role == backups.RoleSource && !listed && !d.state.MariaDB() {
		switch err := c.awaitOwn(ctx, d, a.Status().Executed); {
		case errors.Is(err, mysqlctl.ErrLags):
			role, why = backups.RoleForeign, " has the server_uuid of the source, but lacks its last transactions"
		case err != nil:
			return err
		}
	}
	if role == backups.RoleForeign {
		c.copy.Manifest.Doubt = d.Name + why + ". It may be a staging server, whose backups belong into another archive"
	}
	d.isSource = role == backups.RoleSource
	if state.Format >= formats.Drifts {
		c.copy.Manifest.Server.Role = role
	}
	return nil
}

// awaitOwn returns mysqlctl.ErrLags if a MySQL lacks the last archived transaction with its own UUID. A copy of the
// source's volume has that UUID, but falls behind. The source itself may only have been asked before that commit.
func (c *creation) awaitOwn(ctx context.Context, d *donor, archived gtid.Set) error {
	const commitTime = 5 * time.Second
	var last gtid.Set
	for _, sid := range archived.SIDs() {
		if history.Writes(d.state.UUID, sid) {
			last.Add(archived.Last(sid))
		}
	}
	if d.state.Executed.ContainsSet(last) {
		return nil
	}
	return mysqlctl.Patiently(c.Dialer).On(ctx, d.Server, func(conn mysqlctl.Conn) error {
		return conn.Await(ctx, last, commitTime)
	})
}

// role returns what a donor is to a cluster. A copied volume gives a server the identity and the channel of another
// one, and so does a copied my.cnf for the server_id of a MariaDB. So its place counts, too, and a channel counts only
// while it is connected, or while the server is read-only.
func (d *donor) role(followed stream.Source, managed []mysqlctl.Server) backups.Role {
	st, node := d.state, source.NodeFollowed(followed)
	same := func(s mysqlctl.Server) bool { return s.UUID == st.UUID && s.Address() == d.Address() }
	switch {
	case st.UUID == mysqlctl.UUIDOf(followed) && !node.Differs(source.NodeOf(st.Variables)):
		return backups.RoleSource
	case st.Channel.Connected(), st.Channel != nil && st.ReadOnly, slices.ContainsFunc(managed, same),
		d.inGroup(followed):
		return backups.RoleReplica
	}
	return backups.RoleForeign
}

// inGroup reports whether a donor is a member of the source's group.
func (d *donor) inGroup(followed stream.Source) bool {
	cluster := source.NodeFollowed(followed).Cluster
	return d.state.Grouped() && (cluster == "" || cluster == d.state.Member.Cluster)
}

// isListed reports whether a donor is one of the managed servers. The backup machine may reach it at another address
// than the nodes do, and a restore may have given it another UUID, so either is enough. Unless managed is known, the
// UUIDs are those at which a leader has read the settings for snapshots, as it does only at managed servers.
func (d *donor) isListed(state archive.State, managed []mysqlctl.Server, known bool) bool {
	r := roster.Read(meta.Settings{Values: state.Settings})
	atAddress := func(s archive.Server) bool { return s.Name != "" && s.Address == d.Address() }
	withUUID := func(s mysqlctl.Server) bool {
		return s.UUID == d.state.UUID || s.UUID != "" && s.UUID == r.Wrong.Known[d.state.UUID]
	}
	return slices.ContainsFunc(state.Servers, atAddress) || slices.ContainsFunc(managed, withUUID) ||
		!known && r.ServerSettings(d.state.UUID).Exists()
}
