package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

const (
	resetMaster   = "RESET MASTER"
	erBinlogInUse = 4243 // ER_BINLOG_IN_USE of MariaDB
)

// execReset is ExecAll for statements that may include resetMaster. MariaDB 12.3 refuses that while a dump thread
// exists, so execReset ends these threads first. A thread takes a moment to end, and its client may connect again.
// So the statements before resetMaster must be repeatable.
func (c Conn) execReset(ctx context.Context, statements []string) error {
	if !c.MariaDB() || !slices.Contains(statements, resetMaster) {
		return c.ExecAll(ctx, statements...)
	}
	const attempts, every = 30, 100 * time.Millisecond
	gone := map[string]bool{}
	for attempt := 1; ; attempt++ {
		if err := c.disconnectFrom(ctx, instance.Processes(c)+" WHERE command = 'Binlog Dump'", gone); err != nil {
			return err
		}
		err := c.ExecAll(ctx, statements...)
		if !wire.IsCode(err, erBinlogInUse) {
			return err
		}
		if attempt == attempts || !notify.Pause(ctx, every) {
			return fmt.Errorf("%w. Stop the replicas and CDC clients that connect to this server", err)
		}
	}
}
