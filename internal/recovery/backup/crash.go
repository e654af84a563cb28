package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
)

// replayCrash is the error of a server that has ended after it began to replicate.
type replayCrash struct{ error }

func (c replayCrash) Unwrap() error { return c.error }

// crashSearch limits the repetition of the last transactions before a crash.
const crashSearch = 5 * time.Minute

// explainCrash adds the transaction and the way on to the error of a replay that has ended its server.
//
// Such a server applies in parallel, and forgets its last commits. So it repeats them in order, and writes each one.
// After a second crash, the first transaction that it lacks is the cause. Its data are of no use after a crash,
// because tables without transactions may have got changes twice.
func (a *Archive) explainCrash(
	ctx context.Context, s *scratch.Server, to restore.Goal, crash error, show Progress,
) error {
	show("the scratch server has crashed; looking for the transaction", "", 0, 0)
	restart := func() (next gtid.GTID, err error) {
		err = s.Restart(ctx, "--innodb-flush-log-at-trx-commit=2", "--loose-replica-parallel-workers=1")
		if err == nil {
			err = s.On(ctx, func(c mysqlctl.Conn) (err error) {
				next, err = to.Next(ctx, c)
				return err
			})
		}
		return next, err
	}
	next, err := restart()
	if err != nil {
		return &restore.Refusal{Err: crash, Next: "a restart of the scratch server has not shown the transaction. " +
			"Run the command again. If the crash recurs, use another backup with --backup, or an earlier moment"}
	}
	limited, cancel := context.WithTimeout(ctx, crashSearch)
	defer cancel()
	_, again := a.feed(limited, s, to, func(string, string, uint64, uint64) {})
	what := "The scratch server has crashed in %s or soon after it. The cause may be a lack of memory, so run the " +
		"command again"
	if errors.As(again, new(replayCrash)) {
		if exact, err := restart(); err == nil {
			next, what = exact, "The scratch server crashes each time that it applies %s"
		}
	}
	return &restore.Refusal{Err: fmt.Errorf("%w\n"+what, crash, next), Next: fmt.Sprintf("a backup from after that "+
		"transaction avoids it. Otherwise, get past it in two steps: run `kingbus restore into DIR --before-gtid %s`, "+
		"start a server on DIR, and run `kingbus restore replay HOST --user USER --backup-gtids server --to MOMENT`. "+
		"If that server crashes too, see docs/restore.md#crashes", next)}
}
