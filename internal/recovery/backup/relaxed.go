package backup

import (
	"context"
	"errors"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/storage/stream"
)

// examineTime limits the wait until the archive has the leader's result for a restart with relaxed syncs. The account
// of a backup may not read the binlog.
const examineTime = time.Minute

// judgeRelaxed refuses a server that has crashed with relaxed syncs. If it stays unknown how a server has ended, it
// refuses a replica, and sets the doubt of the manifest for the source. d.started is 0 if it is unknown.
func (c *creation) judgeRelaxed(ctx context.Context, a *archived.Archive, d *donor, now stream.Status) error {
	x, err := c.copy.JudgeCrash(ctx, a, d.state, now)
	if x.Own && d.changed["sync_binlog"] == "0" {
		d.changed["sync_binlog"] = "1" // that is its configuration
	}
	switch {
	case err != nil:
		return err
	case x.Started == 0 || d.started == 0 || x.Started == d.started:
	case time.Since(d.seen) < min(c.Wait, examineTime):
		return archived.ErrUnexamined
	case strings.EqualFold(x.UUID, mysqlctl.UUIDOf(now.Source)):
		c.copy.Manifest.Doubt = archived.ErrUnexamined.Error()
	default:
		err := errors.New(archived.ErrUnexamined.Error() + ". Run `kingbus server list`, and try again. If that " +
			"list lacks the server, run `kingbus server add` first")
		return datacopy.Refuse(archived.ErrUnexamined.Error(), err)
	}
	return nil
}
