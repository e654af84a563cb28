package remote

import (
	"context"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/follow"
	"kingbus/internal/setup/install"
)

// Servers implements install.Cluster.
func (c Cluster) Servers(ctx context.Context) ([]fleet.Listed, error) {
	return api.OpListServers.Call(ctx, c.Client)
}

// CA implements install.Cluster.
func (c Cluster) CA(ctx context.Context) (install.ClusterCA, error) {
	return api.OpGetReplicaCA.Call(ctx, c.Client)
}

// PutCAFile implements install.Cluster.
func (c Cluster) PutCAFile(ctx context.Context, f roster.CAFile) error {
	return api.OpPutCAFile.Call(ctx, c.Client, f)
}

// Pins implements install.Cluster.
func (c Cluster) Pins(ctx context.Context) (install.Pins, error) {
	now, err := api.OpGetSource.Call(ctx, c.Client)
	return install.Pins{Keys: now.Keys, Authorities: now.Authorities}, err
}

// PutAuthority implements install.Cluster.
func (c Cluster) PutAuthority(ctx context.Context, a follow.Authority) error {
	return api.OpPutAuthority.Call(ctx, c.Client, a)
}

// AnnounceKey implements install.Cluster.
func (c Cluster) AnnounceKey(ctx context.Context, name, fingerprint string) error {
	if name == "" {
		return api.OpChangeSource.Call(ctx, c.Client, follow.Change{AcceptNextKey: &fingerprint})
	}
	return api.OpChangeServer.Call(ctx, c.Client, api.ChangeServer{AcceptNextKey: &fingerprint}, name)
}
