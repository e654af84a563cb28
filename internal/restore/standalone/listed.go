package standalone

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"kingbus/internal/archive"
)

// listed is an archive that was just listed. The catalogue gets that list first, without requests.
type listed struct {
	*archive.Archive
	owner archive.Owner
	used  atomic.Bool
}

// list reads the owner and the manifests of an archive at the same time.
func list(ctx context.Context, a *archive.Archive) (*listed, error) {
	l := &listed{Archive: a}
	var noOwner error
	var reading sync.WaitGroup
	reading.Go(func() { l.owner, noOwner = a.Owner(ctx) })
	err := a.RefreshIntact(ctx)
	reading.Wait()
	return l, cmp.Or(err, noOwner)
}

// Owner implements catalogue.Archive.
func (l *listed) Owner(context.Context) (archive.Owner, error) { return l.owner, nil }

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
