package disaster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
)

// ErrNoFiles is returned for an archive into which the leader has stored no transaction yet.
var ErrNoFiles = errors.New("the archive has no binlog files")

// LoadTail creates a stream in Dir for a reader that has no node. A catalogue of that stream and of
// the archive has the whole binlog. LoadTail changes nothing in the archive.
//
// The stream gets as little as possible: the files that are not whole yet, or else the last file. It
// gets no accounts. audit is the last one of the archive.
func (r *Recovery) LoadTail(ctx context.Context, audit archive.Audit) error {
	found, err := r.lookAtFiles(ctx, audit)
	if err != nil {
		return err
	}
	first := len(found.Files) - 1
	for first > 0 && found.Files[first-1].Open {
		first--
	}
	found.Files = found.Files[first:]
	for i := range found.Files {
		if f := &found.Files[i]; f.Open && f.Source.UUID == "" {
			f.Source.UUID = r.uuidOf(f.Source)
		}
	}
	if _, err := r.fill(ctx, r.Dir, found); err != nil {
		return fmt.Errorf("copy the end of the binlog to %s: %w", r.Dir, err)
	}
	return nil
}

// uuidOf returns a server_uuid for the source of an open file that has none. A stream serves
// MySQL's GTIDs only if its source has one. It is that of an earlier file, or else a substitute.
func (r *Recovery) uuidOf(src archive.Source) string {
	if binlog.IsMariaDB(src.Version) {
		return ""
	}
	for _, f := range slices.Backward(r.Archive.Files()) {
		if f.Source.ServerID == src.ServerID && f.Source.UUID != "" {
			return f.Source.UUID
		}
	}
	return unknownUUID
}

const unknownUUID = "00000000-0000-0000-0000-000000000001"
