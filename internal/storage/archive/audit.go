package archive

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"sync"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive/store"
)

// LackKind says what follows from a Lack.
type LackKind int

// The kinds of lacks.
const (
	// LacksOther does not affect a replay of the files that are there.
	LacksOther LackKind = iota
	// LacksContents means that a replay cannot pass the file.
	LacksContents
	// LacksEnd means that the archive had more than Audit.End, or that this is unknown.
	LacksEnd
	// LacksHistory means that a history may begin after the file, and nothing says what it has abandoned.
	LacksHistory
)

// Lack is something that an archive promises, and does not have.
type Lack struct {
	Kind LackKind
	// File is a binlog file, or else a directory of the archive.
	File string
	Text string
}

// Audit is the result of comparing the listing of an archive with what its objects promise. A
// missing file between two others is not among the Lacks: it is a gap in Files.
type Audit struct {
	// Owner and NoOwner are the results of Archive.Owner.
	Owner   Owner
	NoOwner error
	// State is the newest one. If NoState says why that cannot be had, State is its last copy in
	// histories/, or zero.
	State   State
	NoState error
	// End is the end of the last file.
	End   binlog.Position
	Lacks []Lack
	// Doubt says why an archive that does not record its end may have had more. It is usually "".
	Doubt string
	// Cold is the newest file with an object in a cold storage class, or "". It is no Lack, because an operator can
	// make the object readable again.
	Cold string
}

// First returns the first Lack of a kind.
func (r Audit) First(kind LackKind) (Lack, bool) {
	i := slices.IndexFunc(r.Lacks, func(l Lack) bool { return l.Kind == kind })
	if i < 0 {
		return Lack{}, false
	}
	return r.Lacks[i], true
}

// LacksContentsOf reports whether the contents of a file are missing.
func (r Audit) LacksContentsOf(file string) bool {
	return slices.ContainsFunc(r.Lacks, func(l Lack) bool { return l.Kind == LacksContents && l.File == file })
}

func (r *Audit) lack(kind LackKind, file, format string, args ...any) {
	r.Lacks = append(r.Lacks, Lack{kind, file, fmt.Sprintf(format, args...)})
}

// audits limits how often Audit lists the archive.
const audits = 5

// Audit lists the whole archive, as RefreshIntact does, and finds what it lacks. It reads no contents.
//
// A listing is no snapshot, and the leader replaces and removes objects meanwhile. So Audit lists
// again until nothing lacks, or until the same objects lack twice in a row.
func (a *Archive) Audit(ctx context.Context) (Audit, error) {
	var before []Lack
	for try := 1; ; try++ {
		r, err := a.auditOnce(ctx, try > 1)
		if err == nil && a.window.misleads(r) {
			a.window.floor.Store(0)
			r, err = a.auditOnce(ctx, try > 1)
		}
		if err != nil {
			return Audit{}, err
		}
		if len(r.Lacks) == 0 || slices.Equal(r.Lacks, before) || try == audits {
			a.audited.Store(&r)
			return r, nil
		}
		before = r.Lacks
	}
}

// Audited returns the result of the last Audit, or zero. Do not change it.
func (a *Archive) Audited() Audit {
	if r := a.audited.Load(); r != nil {
		return *r
	}
	return Audit{}
}

// auditOnce lists the archive once. With ordered, it reads the state first, so that the state promises no
// upload from after the listing. That takes longer.
func (a *Archive) auditOnce(ctx context.Context, ordered bool) (r Audit, err error) {
	var reading sync.WaitGroup
	reading.Go(func() { r.Owner, r.NoOwner = a.Owner(ctx) })
	reading.Go(func() { r.State, r.NoState = a.State(ctx) })
	if ordered {
		reading.Wait()
	}
	seen := &sizes{seed: maphash.MakeSeed(), byHash: map[uint64]int64{}}
	err = a.refresh(ctx, true, seen)
	reading.Wait()
	if err != nil {
		return r, err
	}
	if errors.Is(r.NoOwner, ErrTooNew) {
		return r, r.NoOwner
	}
	if r.NoState != nil && !errors.Is(r.NoState, ErrNoState) && !isDamaged(r.NoState) {
		return r, r.NoState
	}
	copies, err := a.auditHistories(ctx, &r)
	if err != nil {
		return r, err
	}
	a.mu.Lock()
	l := listing{
		a.current(), a.damaged, slices.Clone(a.parts), a.generation, seen, a.minimum.Load() > 0, a.Unread(), copies,
	}
	a.mu.Unlock()
	return r, r.compare(l)
}

// auditHistories checks the copy of the state in histories/. That copy replaces a state that is
// missing, or that was copied before the newest history began. It returns the names of all copies.
func (a *Archive) auditHistories(ctx context.Context, r *Audit) ([]string, error) {
	kept := r.State.Copy
	if r.NoState == nil && kept == "" && a.minimum.Load() == 0 {
		return nil, nil
	}
	names, err := a.states(ctx, historiesFolder, math.MaxInt)
	if err != nil {
		return nil, err
	}
	known, err := r.State.Histories()
	if err != nil {
		return nil, err
	}
	next := historyPrefix(r.State.Generation, known.Current()+1)
	replaces := len(names) > 0 && names[len(names)-1] >= next
	if replaces {
		kept = names[len(names)-1]
	}
	if kept == "" {
		return names, nil
	}
	var copied State
	switch err := a.readJSON(ctx, kept, maxDescription, &copied); {
	case errors.Is(err, store.ErrNotFound):
		r.lack(LacksOther, "histories", "the object %s is missing", kept)
	case isDamaged(err):
		r.lack(LacksOther, "histories", "%v", err)
	case err != nil:
		return nil, err
	case replaces:
		r.State, r.State.Oldest = copied, "" // retention has gone on since
	}
	return names, nil
}

// sizes has the size of each object in a listing. Hashes stand for the names, which would need much memory.
type sizes struct {
	seed   maphash.Seed
	byHash map[uint64]int64
	cold   string // the newest file with a cold object
}

// add does nothing if s is nil.
func (s *sizes) add(o store.Object) {
	if s == nil {
		return
	}
	s.byHash[maphash.String(s.seed, o.Name)] = o.Size
	if o.Cold && later(FileOf(o.Name), s.cold) {
		s.cold = FileOf(o.Name)
	}
}

func (s *sizes) of(object string) (size int64, listed bool) {
	size, listed = s.byHash[maphash.String(s.seed, object)]
	return size, listed
}
