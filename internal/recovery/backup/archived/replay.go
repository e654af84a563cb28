package archived

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/settings/account"
)

// Replay lets a server replicate up to a moment. After a crash, the server may only be closed.
func (a *Archive) Replay(
	ctx context.Context, s *scratch.Server, to restore.Goal, show scratch.Progress,
) (restore.Doubts, error) {
	doubts, err := a.feed(ctx, s, to, show)
	if errors.As(err, new(replayCrash)) && ctx.Err() == nil {
		err = a.explainCrash(ctx, s, to, err, show)
	}
	return doubts, err
}

func (a *Archive) feed(
	ctx context.Context, s *scratch.Server, to restore.Goal, show scratch.Progress,
) (doubts restore.Doubts, err error) {
	l, err := s.Listen()
	if err != nil {
		return nil, err
	}
	feed := a.binlog.Feed(l)
	report := func(done, all uint64) { show("replaying", "transactions", done, all) }
	begun := false
	with := func(ctx context.Context, a account.Account) (mysqlctl.Replication, error) {
		begun = true
		return feed.Replication(ctx, a)
	}
	err = s.On(ctx, func(c mysqlctl.Conn) (err error) {
		if doubts, err = to.Replay(ctx, c, with, report); err != nil || c.MariaDB() {
			return err
		}
		return saveGTIDs(ctx, c)
	})
	if begun && errors.Is(err, scratch.ErrEnded) {
		err = replayCrash{err}
	}
	return doubts, errors.Join(err, feed.Close())
}

// saveGTIDs stores the GTIDs of a MySQL without a binlog. Its applier sometimes keeps the GTID of a statement that
// changes nothing only in memory. A replica on these data would run that statement again.
func saveGTIDs(ctx context.Context, c mysqlctl.Conn) error {
	st, err := instance.Need(ctx, c, instance.Settings|instance.GTIDs)
	if err != nil || st.Variables["log_bin"] == "ON" {
		return err
	}
	return c.ExecAll(ctx, mysqlctl.SetGTIDs(st.Version, st.Executed)...)
}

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
	ctx context.Context, s *scratch.Server, to restore.Goal, crash error, show scratch.Progress,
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
