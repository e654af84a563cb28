package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// examineTime limits the wait until the archive has the leader's result for a restart with relaxed syncs. The account
// of a backup may not read the binlog.
const examineTime = time.Minute

// errUnexamined makes Await wait for that result.
var errUnexamined = errors.New("it has restarted with relaxed syncs, and the archive does not show yet whether it " +
	"was stopped normally")

// judgeRelaxed refuses a server that has crashed with relaxed syncs. If it stays unknown how a server has ended, it
// refuses a replica, and sets the doubt of the manifest for the source. d.started is 0 if it is unknown.
func (c *creation) judgeRelaxed(ctx context.Context, a *Archive, d *donor, now stream.Status) error {
	state, err := a.state(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	x := roster.Read(meta.Settings{Values: state.Settings}).Relaxed(d.state.UUID)
	if x.Own && d.changed["sync_binlog"] == "0" {
		d.changed["sync_binlog"] = "1" // that is its configuration
	}
	source := strings.EqualFold(x.UUID, mysqlctl.UUIDOf(now.Source))
	crashed := health.Distrust{Relaxed: x.Crash}.Gate(health.BlocksBackup, "NAME", d.state.MariaDB())
	if len(crashed) > 0 && source {
		crashed[0].Next += ". Before that, make a sound server the source"
	}
	switch {
	case len(crashed) > 0 && c.snapshot: // the record has no time, and the snapshot may be older
		c.manifest.Doubt = cmp.Or(c.manifest.Doubt, "it has crashed with relaxed syncs, perhaps before the snapshot")
	case len(crashed) > 0:
		return fmt.Errorf("%w. Meanwhile, copy another server", crashed.Refusal())
	case x.Started == 0 || d.started == 0 || x.Started == d.started:
	case time.Since(d.seen) < min(c.Wait, examineTime):
		return errUnexamined
	case source:
		c.manifest.Doubt = errUnexamined.Error()
	default:
		err := errors.New(errUnexamined.Error() + ". Run `kingbus server list`, and try again. If that list lacks " +
			"the server, run `kingbus server add` first")
		return refusal{errUnexamined.Error(), err}
	}
	return nil
}
