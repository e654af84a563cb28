package standalone

import (
	"cmp"
	"context"
	"sync/atomic"

	"kingbus/internal/archive"
	"kingbus/internal/restore"
)

// listed is an archive that was just listed. The catalogue gets that list first, without requests.
type listed struct {
	*archive.Archive
	audit  archive.Audit
	ending restore.Ending
	used   atomic.Bool
}

// list reads what an archive has and lacks. end is Config.End.
func list(ctx context.Context, a *archive.Archive, end string) (*listed, error) {
	audit, err := a.Audit(ctx)
	if err = cmp.Or(err, audit.NoOwner); err != nil {
		return nil, err
	}
	l := &listed{Archive: a, audit: audit}
	l.ending, err = ending(audit, end)
	return l, err
}

// Owner implements catalogue.Archive.
func (l *listed) Owner(context.Context) (archive.Owner, error) { return l.audit.Owner, nil }

// Refresh implements catalogue.Archive.
func (l *listed) Refresh(ctx context.Context) error {
	if !l.used.Swap(true) && len(l.Damaged()) == 0 {
		return nil
	}
	return l.Archive.Refresh(ctx)
}

// openParts returns the parts of the files after the last whole one.
func (l *listed) openParts() (objects []string) {
	_, open := l.Split()
	for _, f := range open {
		objects = append(objects, f.Parts()...)
	}
	return objects
}
