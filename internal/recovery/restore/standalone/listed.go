package standalone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive"
)

// listed is an archive that was just listed. The catalogue gets that list first, without requests.
type listed struct {
	*archive.Archive
	audit  archive.Audit
	ending restore.Ending
	used   atomic.Bool
}

// The identity of a cluster that the archive does not name. Only a restored server sees it.
const (
	substituteID   = 1<<31 - 19
	substituteUUID = "00000000-0000-0000-0000-000000000002"
)

// list reads what an archive has and lacks. end is Config.End.
func list(ctx context.Context, a *archive.Archive, end string) (*listed, error) {
	audit, err := a.Audit(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case errors.Is(audit.NoOwner, archive.ErrOwnerLost) && end != "":
		audit.Owner.ServerID, audit.Owner.ServerUUID = substituteID, substituteUUID
	case errors.Is(audit.NoOwner, archive.ErrOwnerLost):
		last := audit.End.File
		if l, lacks := audit.First(archive.LacksHistory); lacks {
			last = l.File
		}
		return nil, fmt.Errorf("%w. A restore with `--archive-end %s` restores what this copy has",
			audit.NoOwner, last)
	case audit.NoOwner != nil:
		return nil, audit.NoOwner
	}
	l := &listed{Archive: a, audit: audit}
	l.ending, err = ending(audit, end)
	l.ending.Complete, l.ending.Reaches = l.completeBy(audit.State), l.reaches
	l.ending.Final = audit.State.Final && l.hasEnds(audit.State) && slices.Contains(audit.State.Ends, audit.End)
	return l, err
}

// hasEnds reports whether the listed binlog has all that a state describes.
func (l *listed) hasEnds(s archive.State) bool {
	histories, err := s.Histories()
	return err == nil && len(s.Ends) > 0 && !s.Ends[len(s.Ends)-1].After(l.audit.End) &&
		s.Generation == l.audit.Owner.Generation && histories.Of(l.audit.End.File) == histories.Current()
}

// completeBy returns the time until which a state shows the listed binlog to be complete, or zero.
func (l *listed) completeBy(s archive.State) time.Time {
	if !l.hasEnds(s) {
		return time.Time{}
	}
	return s.Complete
}

// reaches implements restore.Ending.Reaches. A running leader confirms a recent time with its next state.
func (l *listed) reaches(ctx context.Context, t time.Time) error {
	known, now := l.ending.Complete, l.ending.Complete
	for began := time.Now(); t.After(known) && max(time.Since(now), time.Since(began)) < patience; {
		notify.Pause(ctx, time.Second)
		s, err := l.State(ctx)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
		if now = l.completeBy(s); now.After(known) {
			known = now
		}
	}
	if !t.After(known) {
		return nil
	}
	until := "its last transaction"
	if !known.IsZero() {
		until += ", and up to " + known.UTC().Format(time.RFC3339)
	}
	return &restore.Refusal{
		Err:  fmt.Errorf("the source may have committed more by this time: the archive is complete up to %s", until),
		Next: "if the cluster runs, try again. `--to latest` restores everything that the archive has",
	}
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

// ReadOlder implements catalogue.Window. The binlog still ends where it did.
func (l *listed) ReadOlder(ctx context.Context) error {
	_, err := l.AuditOlder(ctx)
	l.used.Store(false)
	return err
}

// sameEnd reports whether two listings lead to the same stream.
func (l *listed) sameEnd(other *listed) bool {
	a, b := l.audit, other.audit
	a.State.Complete = b.State.Complete
	return reflect.DeepEqual(a, b)
}

// openParts returns the parts of the files after the last whole one.
func (l *listed) openParts() (objects []string) {
	_, open := l.Split()
	for _, f := range open {
		objects = append(objects, f.Parts()...)
	}
	return objects
}
