package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/storage/archive/store"
)

// minimumBase plus a data format is the number of the object in cluster/ that demands this format.
// Releases up to 0.4.0 take the object for the newest owner, and stop at its unknown version.
const minimumBase = 2_000_000_000

// ErrTooNew is returned for an archive that this release would misread.
var ErrTooNew = errors.New("upgrade kingbus")

// Require makes releases that lack a data format refuse the archive. Call it only if all nodes of the
// cluster support that format. It is idempotent.
func (a *Archive) Require(ctx context.Context, format uint16) error {
	return a.putMark(ctx, minimumObject(format), format)
}

// RaiseMinimum is Require for the leader that writes as w. It sends no request if the last look at cluster/ has shown
// that minimum or a higher one, so a lost mark is stored again after the next audit.
func (a *Archive) RaiseMinimum(ctx context.Context, w Writer, format uint16) error {
	if a.minimum.Load() >= int64(format) {
		return nil
	}
	if err := a.fence(ctx, w.Generation); err != nil { // a replaced cluster must not lock out its successor
		return err
	}
	if err := a.Require(ctx, format); err != nil {
		return err
	}
	a.minimum.Store(int64(format))
	return nil
}

// MarkBackups requires the format of backups, and records outside of backups/ that the archive has some.
func (a *Archive) MarkBackups(ctx context.Context) error {
	if err := a.Require(ctx, formats.Backups); err != nil {
		return err
	}
	return a.putMark(ctx, backupsMark(), formats.Backups)
}

// HadBackups reports whether MarkBackups was ever called.
func (a *Archive) HadBackups(ctx context.Context) (bool, error) {
	for o, err := range a.Store.List(ctx, clusterFolder, "") {
		if err != nil || o.Name == backupsMark() {
			return err == nil, err
		}
	}
	return false, nil
}

func backupsMark() string { return ownerObject(minimumBase) }

func (a *Archive) putMark(ctx context.Context, object string, format uint16) error {
	err := a.putObject(ctx, object, strings.NewReader(fmt.Sprintf("{\"version\": %d}\n", format)))
	if err != nil && !errors.Is(err, store.ErrExists) {
		return fmt.Errorf("raise the minimum format of the archive: %w", err)
	}
	return nil
}

func minimumObject(format uint16) string { return ownerObject(minimumBase + int(format)) }
