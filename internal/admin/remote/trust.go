package remote

import (
	"context"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/trust"
	"kingbus/internal/storage/archive"
)

// Guard returns a Guard that refuses the servers which the nodes refuse.
func (c Cluster) Guard(ctx context.Context) (*trust.Guard, error) {
	return trust.NewGuard(ctx, func(ctx context.Context) ([]archive.Server, error) {
		now, err := api.OpGetSource.Call(ctx, c.Client)
		return now.Servers, err
	})
}
