package restorer

import (
	"context"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/storage/archive/backups"
)

// marked returns the listed backups with their doubts. If the cluster cannot store drifts yet, it lists all backups,
// because only an old one may have the failed test.
func (j *restoreJob) marked(ctx context.Context) ([]backups.Backup, error) {
	state, _ := j.from.State(ctx) // a lost state must not prevent a restore
	listed := j.listed
	if state.Format < formats.Drifts {
		all, err := j.from.Backups.List(ctx)
		if err != nil {
			return nil, err
		}
		listed = all.Backups
	}
	listed, _ = j.from.Mark(state, listed)
	return listed, nil
}

// withoutDiffering returns the earlier backups without those that are already known to differ from the newest one.
// A server whose difference was accepted continues its own backups.
func withoutDiffering(earlier []backups.Backup, newest backups.Backup, drifts backups.Drifts) []backups.Backup {
	d, drifted := lastDrift(drifts, newest)
	return slices.DeleteFunc(slices.Clone(earlier), func(b backups.Backup) bool {
		switch {
		case b.Foreign():
			return !newest.Foreign()
		case b.Lacks(newest):
			return true
		case drifted && d.End == backups.DriftAccepted:
			return !d.Doubts(b.Manifest) && b.Began.Before(d.Until)
		}
		return b.Drift != nil && !b.Drift.Doubts(newest.Manifest)
	})
}

// lastDrift returns the last drift of a backup's server that has begun before that backup.
func lastDrift(drifts backups.Drifts, b backups.Backup) (backups.Drift, bool) {
	for _, d := range slices.Backward(drifts) {
		if d.IsOf(b.Manifest) && !b.Began.Before(d.Since) {
			return d, true
		}
	}
	return backups.Drift{}, false
}

// judgingStart returns the start whose test shows whether the server of the newest backup still differs. It returns
// false if a test has already shown that it does not, or if an operator has accepted the difference.
func judgingStart(earlier []backups.Backup, newest backups.Backup, drifts backups.Drifts) (backups.Backup, bool) {
	d, drifted := lastDrift(drifts, newest)
	if !drifted || !d.Open() && d.End != backups.DriftRebuilt {
		return backups.Backup{}, false
	}
	for i, b := range slices.Backward(earlier) {
		switch {
		case d.Judges(b) && len(b.Missing) == 0 && !b.FoundCorrupt():
			return b, true
		case d.IsOf(b.Manifest) && !b.Doubted() && len(b.Tests) > 0:
			return b, false
		case i == len(earlier)-1 && b.Tried && len(b.Tests) == 0: // the long replay may have exceeded a time limit
			return b, false
		}
	}
	return backups.Backup{}, false
}
