package fleet

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
)

// RemoveEmergencyMarks removes the mark of an emergency from the servers that it can reach. The caller must look for
// marks that stay.
func (f *Fleet) RemoveEmergencyMarks(ctx context.Context, servers []mysqlctl.Server) {
	for _, s := range servers {
		_ = f.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
			if err := f.Stream.CatchUp(ctx); err != nil { // the next emergency may have begun
				return err
			}
			return c.SetEmergencyMark(ctx, false)
		})
	}
}
