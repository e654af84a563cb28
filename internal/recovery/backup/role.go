package backup

import (
	"context"
	"errors"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// noteRole records what a donor is to the cluster. The backup of a foreign server gets a doubt, because a server that
// was restored from this archive has fitting GTIDs, whatever was done to its rows since.
func (c *creation) noteRole(ctx context.Context, a *archived.Archive, d *donor, followed stream.Source) error {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	role := d.role(followed, nil)
	if role == backups.RoleForeign {
		managed, _ := a.Managed(ctx) // an archive without a key does not have them, so the doubt stays
		role = d.role(followed, managed)
	}
	if role == backups.RoleForeign {
		c.copy.Manifest.Doubt = d.Name + " is not the source, is not managed, and has no replication channel. So it " +
			"may be a staging server, whose backups belong into another archive"
	}
	if state.Format >= formats.Drifts {
		c.copy.Manifest.Server.Role = role
	}
	return nil
}

// role returns what a donor is to a cluster. A MariaDB has no UUID, and a copied my.cnf gives it the server_id of
// another server. So its place counts, too.
func (d *donor) role(followed stream.Source, managed []mysqlctl.Server) backups.Role {
	st, node := d.state, source.NodeFollowed(followed)
	same := func(s mysqlctl.Server) bool {
		return s.UUID == st.UUID && (!st.MariaDB() || s.Address() == d.Address())
	}
	switch {
	case st.UUID == mysqlctl.UUIDOf(followed) && !node.Differs(source.NodeOf(st.Variables)):
		return backups.RoleSource
	case st.Channel != nil, slices.ContainsFunc(managed, same),
		st.Grouped() && (node.Cluster == "" || node.Cluster == st.Member.Cluster):
		return backups.RoleReplica
	}
	return backups.RoleForeign
}
