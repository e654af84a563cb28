package datacopy

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/scan"
)

// MariaDB keeps accounts, routines and events in Aria tables. It logs such a statement before Aria has committed it,
// and its recovery does not reconcile the two. No file shows whether Aria has the change, so only the times can tell
// that the statement had ended long before the snapshot.

// ariaDelay is the time within which a MariaDB is taken to commit a statement that it has logged.
const ariaDelay = 2 * time.Second

// changesAria reports whether a statement of a MariaDB without an XID may change its system tables. The type is
// empty for FLUSH, ANALYZE and the like.
func changesAria(s *scan.Statement) bool {
	e := s.Effect()
	return e.Object == scan.OtherObject || e.Kind == scan.Other && s.Type() != ""
}

// ariaDoubt returns a doubt if the snapshot of a MariaDB may be from the middle of such a statement, or else "". file
// is its last binlog file.
func ariaDoubt(ctx context.Context, dir, file string, show scratch.Progress) (string, error) {
	if idle, err := writtenAfter(dir, file); err != nil || idle {
		return "", err
	}
	log, err := OpenLogs(ctx, dir, []string{file}, show)
	if err != nil {
		return "", err
	}
	var statement, last scan.Transaction
	err = eachLogged(ctx, log, func(t loggedTransaction) {
		last = t.Transaction
		if t.aria && !t.twoPhase {
			statement = t.Transaction
		}
	})
	if err != nil || statement.GTID.IsZero() || last.Time.Sub(statement.Time) >= ariaDelay {
		return "", err
	}
	return fmt.Sprintf("the snapshot was taken during or just after %s, which changes an account or a stored program. "+
		"MariaDB logs such a statement before it stores it. Check its result, or use another snapshot",
		statement.GTID), nil
}

// writtenAfter reports whether a server has written any file of a directory more than ariaDelay after a certain one.
func writtenAfter(dir, name string) (bool, error) {
	first, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		return false, err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.ModTime().Sub(first.ModTime()) > ariaDelay {
			return true, nil
		}
	}
	return false, err
}
