package backups

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// Listing is what an archive has in backups/.
type Listing struct {
	// Backups are in the order of their positions in the binlog, oldest first.
	Backups []Backup
	// Damaged are the backups whose manifests are corrupt.
	Damaged []Damage
	// Unfinished are those without a manifest.
	Unfinished []Unfinished
	// Failures are the records of failed backups, oldest first.
	Failures []Failure

	// due is when Update lists everything again.
	due time.Time
}

// Backup is a backup with a manifest.
type Backup struct {
	Manifest
	// Missing names its objects that the store lacks, or has with another size.
	Missing []string
	// Cold means that one of its objects is in a cold storage class.
	Cold bool
	// Tests are those that have compared with this backup, oldest first. A corrupt result counts as a
	// failed test, and Corrupt has its error.
	Tests   []Result
	Corrupt []error
	// Tried means that a test has begun, with or without a result.
	Tried bool
	// InUse is the time of its last hold, or of the end of a pin, by the clock of the store.
	InUse  time.Time
	Pinned bool
	// Drift is nil unless Binlog.Mark has found one that doubts this backup.
	Drift *Drift
	// Wrong has the doubts that Binlog.Mark has found in the table of reasons.
	Wrong []distrust.CopyDoubt
	// hasTable means that this table had records, so the archive has not lost it.
	hasTable bool
}

func (b Backup) intact() bool { return len(b.Missing) == 0 }

// FoundCorrupt reports whether its last test has failed at a corrupt or missing object.
func (b Backup) FoundCorrupt() bool { return len(b.Tests) > 0 && b.Tests[len(b.Tests)-1].Corrupt }

// Damage is a backup whose manifest is corrupt.
type Damage struct {
	ID     string
	Err    error // names the object
	Tests  []Result
	Pinned bool
}

// Unfinished is a backup that is being made, or what an interrupted upload or removal has left.
type Unfinished struct {
	ID     string
	Stored uint64
	// Written is the time of its newest object, by the clock of the store.
	Written time.Time
	// Pinned means that it had a manifest. Cancelled means that it has ended before its upload.
	Pinned, Cancelled bool
}

// Len returns the number of backups of all kinds.
func (l Listing) Len() int {
	return len(l.Backups) + len(l.Damaged) + len(l.Unfinished) + len(l.Failures)
}

// Find returns the backup with an id.
func (l Listing) Find(id string) (Backup, bool) {
	i := slices.IndexFunc(l.Backups, func(b Backup) bool { return b.ID == id })
	if i < 0 {
		return Backup{}, false
	}
	return l.Backups[i], true
}

// List returns the backups. It needs no key, and reads only the objects that are new to this Store.
func (s *Store) List(ctx context.Context) (Listing, error) { return s.listSettled(ctx, "") }

// ListSince is List for the backups whose uploads have begun since a time.
func (s *Store) ListSince(ctx context.Context, t time.Time) (Listing, error) {
	return s.listSettled(ctx, folder+t.UTC().Format(idTime))
}

func (s *Store) listSettled(ctx context.Context, after string) (Listing, error) {
	l, err := s.list(ctx, after)
	if slices.ContainsFunc(l.Backups, func(b Backup) bool { return len(b.Missing) > 0 }) {
		return s.list(ctx, after) // the listing may have overlapped with the end of an upload, or with a removal
	}
	return l, err
}

// list returns the backups according to the objects after a name.
func (s *Store) list(ctx context.Context, after string) (l Listing, err error) {
	all, err := s.directories(ctx, folder, after)
	if err != nil {
		return Listing{}, s.unlisted(ctx, err)
	}
	s.mu.Lock()
	r := reading{s.archive, s.decoded, map[listed]any{}}
	s.mu.Unlock()
	l.Failures = r.failures(ctx, all[failedDir])
	delete(all, failedDir)
	if after == "" {
		s.found.Store(len(all) > 0)
		l.due = nextListing(all)
	} else {
		maps.Copy(r.now, r.before)
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		switch b, err := r.backup(ctx, id, all[id]); {
		case err == nil:
			l.Backups = append(l.Backups, b)
		case IsDamaged(err):
			l.Damaged = append(l.Damaged, Damage{id, err, b.Tests, b.Pinned})
		case errors.Is(err, store.ErrNotFound):
			l.Unfinished = append(l.Unfinished, all[id].unfinished(id))
		default:
			return Listing{}, err
		}
	}
	slices.SortStableFunc(l.Backups, byPosition)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.decoded = r.now
	return l, nil
}

func byPosition(a, b Backup) int {
	return cmp.Or(a.Position.Compare(b.Position), a.Began.Compare(b.Began))
}

// unlisted returns nil instead of the error of a listing if no backup was ever stored. The permissions of such a
// cluster need not include backups/.
func (s *Store) unlisted(ctx context.Context, failed error) error {
	if had, err := s.archive.HadBackups(ctx); had || err != nil || s.found.Load() {
		return failed
	}
	return nil
}

// directory has the objects of a backup, by their names within it.
type directory map[string]store.Object

// directories lists the objects with a prefix after a name, by backup. It ignores directories with foreign names.
func (s *Store) directories(ctx context.Context, prefix, after string) (map[string]directory, error) {
	all := map[string]directory{}
	for o, err := range s.archive.Store.List(ctx, prefix, after) {
		if err != nil {
			return nil, fmt.Errorf("list the backups: %w", &archive.StoreError{Err: err})
		}
		id, name, inside := strings.Cut(strings.TrimPrefix(o.Name, folder), "/")
		if !inside || !validID.MatchString(id) && id != failedDir {
			continue
		}
		if all[id] == nil {
			all[id] = directory{}
		}
		all[id][name] = o
	}
	return all, nil
}

func (d directory) missing(m Manifest) (names []string) {
	for _, o := range m.objects() {
		if d[o.Name].Size != o.Size {
			names = append(names, objectName(m.ID, o.Name))
		}
	}
	return names
}

func (d directory) unfinished(id string) Unfinished {
	u := Unfinished{ID: id, Pinned: len(d.pins()) > 0}
	_, u.Cancelled = d[cancelName]
	for _, o := range d {
		u.Stored += uint64(o.Size)
		if o.Written.After(u.Written) {
			u.Written = o.Written
		}
	}
	return u
}

// listed identifies the contents of an object.
type listed struct {
	name          string
	size, written int64
}

// reading reads the JSON objects of one listing.
type reading struct {
	archive     *archive.Archive
	before, now map[listed]any
}

// backup reads the manifest and the results in a directory. It returns the results even if the
// manifest is corrupt.
func (r reading) backup(ctx context.Context, id string, d directory) (b Backup, err error) {
	o, finished := d[manifestName]
	if !finished {
		return b, store.ErrNotFound
	}
	b.Pinned = len(d.pins()) > 0
	for _, name := range slices.Sorted(maps.Keys(d)) {
		o := d[name]
		if (strings.HasPrefix(name, holdPrefix) || strings.HasPrefix(name, unpinPrefix)) && o.Written.After(b.InUse) {
			b.InUse = o.Written
		}
		b.Tried = b.Tried || strings.HasPrefix(name, triedPrefix)
		if !strings.HasPrefix(name, resultPrefix) {
			continue
		}
		switch result, err := decode[Result](ctx, r, id, o, maxResult); {
		case err == nil:
			b.Tests = append(b.Tests, result)
		case IsDamaged(err):
			at := o.Written.UTC()
			b.Tests = append(b.Tests, Result{Backup: id, Began: at, Ended: at, Failure: "its result is corrupt"})
			b.Corrupt = append(b.Corrupt, err)
		case !errors.Is(err, store.ErrNotFound):
			return b, err
		}
	}
	slices.SortStableFunc(b.Tests, func(a, b Result) int { return a.Ended.Compare(b.Ended) })
	if b.Manifest, err = decode[Manifest](ctx, r, id, o, maxManifest); err != nil {
		return b, err
	}
	b.Missing = d.missing(b.Manifest)
	b.Cold = slices.ContainsFunc(b.objects(), func(o Object) bool { return d[o.Name].Cold })
	return b, nil
}

// decode returns a checked object, from the last listing if it has not changed.
func decode[T interface{ check(id string) error }](
	ctx context.Context, r reading, id string, o store.Object, limit int,
) (T, error) {
	key := listed{o.Name, o.Size, o.Written.UnixNano()}
	v, known := r.before[key].(T)
	if !known {
		if err := r.archive.ReadSealed(ctx, o.Name, limit, &v); err != nil {
			return v, err
		}
		if err := v.check(id); err != nil {
			return v, damaged(o.Name, err)
		}
	}
	r.now[key] = v
	return v, nil
}

// ErrPinned is returned by Remove for a backup that was pinned after the last listing.
var ErrPinned = errors.New("the backup is pinned")

// Remove removes a backup, or what is left of it. Only the leader calls it, and Upload.Discard.
func (s *Store) Remove(ctx context.Context, id string) error {
	name := objectName(id, manifestName)
	manifest, err := s.rawManifest(ctx, name)
	if err != nil {
		return err
	}
	if err := s.archive.Store.Delete(ctx, name); err != nil {
		return err
	}
	d, err := s.directory(ctx, id)
	if err == nil && len(d.pins()) > 0 {
		err = ErrPinned
	}
	if err != nil && manifest != nil { // without the listing, it may be pinned too
		if failed := s.archive.PutObject(ctx, name, bytes.NewReader(manifest)); failed != nil {
			return fmt.Errorf("store %s again, because the backup may be pinned: %w", name, failed)
		}
	}
	if err != nil {
		return err
	}
	// In this order, a pin goes before the object that has ended it.
	for _, name := range slices.Sorted(maps.Keys(d)) {
		if err := s.archive.Store.Delete(ctx, d[name].Name); err != nil {
			return err
		}
	}
	return nil
}

// rawManifest returns the bytes of a manifest, or nil if there is none.
func (s *Store) rawManifest(ctx context.Context, name string) ([]byte, error) {
	body, err := s.archive.GetObject(ctx, name)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }() // only read
	return io.ReadAll(io.LimitReader(body, maxManifest+1))
}
