package restorer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// outlives reports whether the archive no longer has the file in which the replay of a backup begins.
func (t *Tested) outlives(b backups.Backup) bool {
	return t.oldest != "" && (binlog.Position{File: t.oldest}).After(b.Position)
}

// nextAlone is next without the binlog.
func (j *restoreJob) nextAlone(ctx context.Context) (p Plan, err error) {
	for i, b := range slices.Backward(j.left) {
		j.left = j.left[:i]
		if err := j.usable(b); err != nil {
			j.pass(b.ID, err)
			continue
		}
		p.describe(b)
		p.History, p.End, p.Executed, p.WithoutBinlog = b.History, b.Position, b.GTIDs, true
		p.Warnings = append(p.Warnings, abandoned(ctx, j.from, b)...)
		err = j.judge(ctx, &p)
		return p, err
	}
	return p, noBackupError{passed: j.passed}
}

// abandoned warns if the cluster has given up transactions of a backup. A copy of the backup alone cannot show that.
func abandoned(ctx context.Context, a *archived.Archive, b backups.Backup) []string {
	state, _ := a.State(ctx)
	all, _ := state.Histories()
	if b.History >= all.Current() {
		return nil
	}
	held := history.Holds(b.GTIDs, all.AbandonedAfter(b.History))
	if held.IsEmpty() {
		return nil
	}
	return []string{"the backup has transactions that a later history has abandoned: " + history.Brief(held)}
}

// OrAlone adds the way without the binlog to an error with which the binlog could not be read.
func OrAlone(err error) error {
	var none noBackupError
	cause := err
	if errors.As(err, &none) {
		refused := func(err error) bool { return !errors.As(err, new(*restore.Refusal)) }
		cause = errors.Join(slices.DeleteFunc(slices.Clone(none.passed), refused)...)
	}
	if !isDamage(cause) && !errors.Is(cause, stream.ErrPurged) && !errors.Is(cause, stream.ErrPurgedAway) {
		return archived.Explain(err)
	}
	return fmt.Errorf("%w. `--backup ID --to backup` restores a backup as it is, without the binlog",
		archived.Explain(err))
}
