package backup

import (
	"context"
	"errors"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/storage/archive"
)

// Replication gives each scheduled event the same status, whether the source has enabled it or not. That holds for
// the copy of a replica, and for each event that a replay creates or alters. So a backup records what the cluster
// knows about the source, and a restore follows the statements from there.

// noteEvents records which events of the copy ran at the source, unless the copy shows that.
func (c *creation) noteEvents(ctx context.Context, conn mysqlctl.Conn) error {
	unknown, _, err := conn.DisabledEvents(ctx)
	if err != nil || len(unknown) == 0 {
		return err
	}
	settings, err := c.copy.Archive.Settings(ctx)
	if err == nil {
		c.details.Events, err = roster.Read(settings).Source.Events()
	}
	// Without them, a restore says that it does not know.
	if err != nil && !errors.Is(err, archive.ErrNoSettings) && !errors.Is(err, archive.ErrNoIdentity) {
		c.Warn("the backup does not record which scheduled events ran at the source: " + err.Error())
	}
	return nil
}
