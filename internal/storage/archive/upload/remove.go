package upload

import (
	"context"
	"errors"
	"time"
)

// cleanEvery is how often the leader removes what interrupted uploads have left.
const cleanEvery = 24 * time.Hour

// remove removes the backups and the files that have expired, oldest first.
func (t *term) remove(ctx context.Context) (failed error) {
	if !t.listed.Load() {
		return nil
	}
	if err := t.Archive.Partial(); err != nil {
		return err
	}
	if time.Since(t.cleaned) >= cleanEvery {
		if failed = t.Archive.Clean(ctx); failed == nil {
			t.cleaned = time.Now()
		}
	}
	retention := t.retention()
	expired, err := t.removeBackups(ctx, retention)
	if err != nil {
		return errors.Join(failed, err)
	}
	planned := t.backupList.Load()
	defer t.announceRemoval(ctx, expired)()
	for _, f := range expired {
		// The operator may have undone a mistake, or begun a backup.
		if t.retention() != retention || t.backupList.Load().Len() != planned.Len() {
			break
		}
		if err := t.Archive.Remove(ctx, f); err != nil {
			return errors.Join(failed, err)
		}
		t.Log.Info("removed a binlog file from the archive", "file", f.Name, "ended", f.Ended)
	}
	return failed
}
