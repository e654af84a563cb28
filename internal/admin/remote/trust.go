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
		if err != nil || now.Servers != nil || now.Keys == nil {
			return now.Servers, err
		}
		managed, err := c.Managed(ctx) // a node before 0.10.0 has only the keys, so the advice needs the names
		for address, keys := range now.Keys {
			s := archive.Server{Address: address, Key: keys.Key, NextKey: keys.Next}
			for _, m := range managed {
				if m.Address() == address {
					s.Name = m.Name
				}
			}
			now.Servers = append(now.Servers, s)
		}
		return now.Servers, err
	})
}
