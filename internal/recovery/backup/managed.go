package backup

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

// Managed returns the managed servers, if the archive has the settings of the cluster.
func (a *Archive) Managed(ctx context.Context) ([]mysqlctl.Server, error) {
	settings, err := a.settings(ctx)
	if err != nil {
		return nil, err
	}
	return roster.Read(settings).Servers()
}
