package fleet

import (
	"context"
	"slices"

	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/mysqlctl"
)

// Local returns the managed servers that have an address of this machine.
func (f *Fleet) Local(ctx context.Context) []mysqlctl.Server {
	return slices.DeleteFunc(f.Now().Managed(), func(s mysqlctl.Server) bool { return !lookup.IsOwn(ctx, s.Host) })
}
