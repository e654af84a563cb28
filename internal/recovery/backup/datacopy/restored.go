package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
)

// CloneDir is in a clone while a restore in place changes it. The name lacks scratch.DirPrefix, so that no sweep
// removes it. While it exists, each other restore refuses the clone.
const CloneDir = "kingbus-clone"

// restoredFile has the GTIDs with which a restore has left a server. The result has no binlog that would show them.
const restoredFile = "kingbus-restored.txt"

// NoteRestored writes restoredFile.
func NoteRestored(ctx context.Context, conn mysqlctl.Conn, dir string, o scratch.Owner) error {
	st, err := instance.Need(ctx, conn, instance.GTIDs)
	if err != nil {
		return err
	}
	if err := scratch.RemoveFiles(dir, restoredFile); err != nil {
		return err
	}
	set := st.Executed
	if conn.MariaDB() {
		set = PositionSet(gtid.Progress{Applied: st.Applied})
	}
	return o.WriteFile(filepath.Join(dir, restoredFile), set.Line()+"\n")
}

// RestoredGTIDs returns the set in restoredFile. It is empty without that file, and for a MariaDB that has since
// got a channel, because its binlog need not show what it has replicated.
func RestoredGTIDs(dir string) (set gtid.Set, _ error) {
	if channels, err := scratch.MatchingFiles(dir, "master*.info"); err != nil || len(channels) > 0 {
		return set, err
	}
	text, err := textfile.Read(filepath.Join(dir, restoredFile), textfile.MaxSize)
	if err == nil {
		set, err = gtid.ParseAnySet(strings.TrimSpace(text))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return set, fmt.Errorf("read %s in %s: %w. Make a new clone of the snapshot", restoredFile, dir, err)
	}
	return set, nil
}
