package restore

import (
	"context"
	"fmt"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// A server skips a transaction because kingbus adds its GTID to gtid_purged before the replay. So
// the server cannot send that transaction to a replica, not even as an empty one. The account of
// the replay leaves these GTIDs out of account.Replay.Executed.

// checkSkip refuses a replay that would not leave out exactly the transactions of Options.Skip.
func (r *Restorer) checkSkip(ctx context.Context, st looked, to stream.Place) error {
	skip := st.how.Skip
	if st.maria && !skip.IsEmpty() {
		return refuse("restore with --before-gtid, set gtid_slave_pos on the server to that GTID, and restore the "+
			"rest with --backup-gtids "+AsServer, "--skip-gtid needs MySQL's GTIDs")
	}
	if outside := skip.Subtract(to.Executed); !outside.IsEmpty() {
		return refuse("check the GTID, or choose a later moment",
			"--skip-gtid names transactions that are not before this moment: %s", brief(outside))
	}
	var skipped gtid.Set // by the unfinished replay
	if st.replaying() && !st.maria {
		end := to
		if st.replay.End != to.Position {
			var err error
			if end, err = r.Binlog.Find(ctx, stream.Target{Position: st.replay.End}); err != nil {
				return err
			}
		}
		skipped = end.Executed.Subtract(st.replay.Executed).Intersect(st.Executed)
	}
	if forgotten := skipped.Subtract(skip); !forgotten.IsEmpty() {
		return refuse("name them in --skip-gtid again, or restore the backup again",
			"the unfinished restore has skipped %s", brief(forgotten))
	}
	if applied := skip.Intersect(st.Executed).Subtract(skipped); !applied.IsEmpty() {
		return refuse("restore a backup from before these transactions. If an earlier restore has skipped them, "+
			"leave them out of --skip-gtid", "it is too late to skip %s: the server has these GTIDs", brief(applied))
	}
	return nil
}

// skipWarnings says what follows from skipped transactions.
func skipWarnings(skip gtid.Set) []string {
	if skip.IsEmpty() {
		return nil
	}
	return []string{fmt.Sprintf("without %s, the server's data differ from those of the source and of all replicas, "+
		"although its GTIDs are the same. Never let it follow kingbus. Copy rows from it, or make it the source with "+
		"`kingbus source new-history --reused %s`. Each replica then needs a new copy", brief(skip), skip.Line())}
}
