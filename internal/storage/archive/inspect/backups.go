package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health/distrust"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// Unusable returns backups.Binlog.Unusable. locked is the newest file without a key, or "".
func Unusable(gaps []Gap, locked string, lacks []archive.Lack) string {
	for _, l := range lacks {
		if l.Kind == archive.LacksContents && number(l.File) > number(locked) {
			locked = l.File
		}
	}
	if n := len(gaps); n > 0 && number(gaps[n-1].After) > number(locked) {
		return gaps[n-1].After
	}
	return locked
}

// ErrUncertain means that the backups were judged without the newest state, as in a copy of a live archive.
var ErrUncertain = errors.New("the ranges and the retention may be wrong")

// Backups judges the backups of an archive as the leader does, but without a node. It returns its results
// also with ErrUncertain.
func Backups(ctx context.Context, a *archive.Archive, now time.Time) (v backups.Inventory, p backups.Plan, err error) {
	l, err := backups.New(a).List(ctx)
	if err != nil || l.Len() == 0 {
		return v, p, err
	}
	audit, err := a.Audit(ctx)
	// A limit in bytes counts from the size of all files.
	for err == nil && a.Unread() && (audit.State.Retention.Bytes > 0 || !beginsBefore(a.Files(), l.Backups)) {
		audit, err = a.AuditOlder(ctx)
	}
	state := audit.State
	if err != nil {
		return v, p, fmt.Errorf("compare the backups with the binlog: %w", err)
	}
	in := backups.Binlog{
		Imports: stream.ParseImports(state.Settings[stream.ImportsKey]), Imported: state.Imported,
		Keys: a.IdentityIDs(), Version: state.Source.Version,
		Needs:  backups.ParseNeeds(state.Settings[formats.NeedsKey]),
		Stops:  backups.ParseStops(state.Settings[formats.StopsKey]),
		Drifts: backups.ParseDrifts(state.Settings[formats.DriftsKey]), Source: state.Source,
		Wrong: distrust.Read(state.Settings),
	}
	if in.Histories, err = state.Histories(); err != nil {
		return v, p, err
	}
	files, locked := a.Files(), ""
	for i := range files {
		if len(in.Keys) > 0 && files[i].Needs(in.Keys) != nil {
			locked = files[i].Name
		}
	}
	in.Head, in.Open = a.Split()
	in.Unusable, in.Cold = Unusable(Gaps(files, nil), locked, audit.Lacks), audit.Cold
	v = l.Judge(in)
	v.Overdue = state.BackupOverdue
	if audit.NoState != nil {
		err = fmt.Errorf("%w: %w. `kingbus archive verify --archive URL` shows what the archive lacks", ErrUncertain,
			audit.NoState)
	}
	return v, v.Plan(backups.Policy{Retention: state.Retention, Now: now, StoreNow: now}, in.Head), err
}

// beginsBefore reports whether the first file is older than all backups.
func beginsBefore(files []archive.File, all []backups.Backup) bool {
	return len(files) > 0 && !slices.ContainsFunc(all, func(b backups.Backup) bool {
		return number(files[0].Name) >= number(b.Position.File) || files[0].Created.After(b.Committed)
	})
}

// countBackups adds the backups to a listing.
func (l *Listing) countBackups(ctx context.Context, a *archive.Archive) error {
	all, err := backups.New(a).List(ctx)
	l.Backups = len(all.Backups) + len(all.Damaged)
	for _, b := range all.Backups {
		l.BackupBytes += b.Stored()
	}
	return err
}

// checkBackups checks the manifests and the results of the backups, and that their objects exist. With
// read, it also reads them back. It returns an error if all is intact, but a key is missing.
func (v *Verified) checkBackups(ctx context.Context, a *archive.Archive, read bool, report backups.Progress) error {
	s := backups.New(a)
	l, err := s.List(ctx)
	v.note("backups", err)
	for _, d := range l.Damaged {
		v.note("backup "+d.ID, d.Err)
	}
	var locked error
	for _, b := range l.Backups {
		err := s.CanRead(b.Manifest)
		switch {
		case len(b.Missing) > 0:
			err = fmt.Errorf("%s is missing or has a wrong size", b.Missing[0])
		case err != nil:
			locked, err = err, nil
		case read:
			if err = s.Verify(ctx, b.Manifest, report); err == nil {
				v.BackupsRead++
			} else if removed(ctx, s, b.ID) {
				continue
			}
		}
		v.Backups++
		v.note("backup "+b.ID, err)
		v.note("backup "+b.ID, errors.Join(b.Corrupt...))
	}
	if len(v.Damaged)+len(v.Missing) > 0 {
		return nil
	}
	return locked
}

// removed reports whether the archive's retention has removed a backup meanwhile.
func removed(ctx context.Context, s *backups.Store, id string) bool {
	l, err := s.List(ctx)
	_, found := l.Find(id)
	return err == nil && !found
}
