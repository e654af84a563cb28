package remote

import (
	"context"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/settings/follow"
)

// Servers implements install.Cluster.
func (c Cluster) Servers(ctx context.Context) ([]fleet.Listed, error) {
	return api.OpListServers.Call(ctx, c.Client)
}

// AnnounceKey implements install.Cluster.
func (c Cluster) AnnounceKey(ctx context.Context, name, fingerprint string) error {
	if name == "" {
		return api.OpChangeSource.Call(ctx, c.Client, follow.Change{AcceptNextKey: &fingerprint})
	}
	return api.OpChangeServer.Call(ctx, c.Client, api.ChangeServer{AcceptNextKey: &fingerprint}, name)
}
