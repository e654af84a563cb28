package archive

import (
	"errors"
	"maps"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/history"
)

// listing is what an archive has.
type listing struct {
	files      []File
	damaged    []Damage
	parts      []part
	generation int      // the newest one of the files
	sizes      *sizes   // of the objects in binlog/
	minimum    bool     // the archive has a minimum format
	unread     bool     // it may have older files
	copies     []string // the objects in histories/
}

// errStateLost replaces ErrNoState if other objects show that the archive had a state.
var errStateLost = errors.New("the objects in state/ are missing")

// compare adds what a listing lacks.
func (r *Audit) compare(l listing) error {
	known, err := r.State.Histories()
	if err != nil {
		return err
	}
	if n := len(l.files); n > 0 {
		r.End = binlog.Position{File: l.files[n-1].Name, Pos: l.files[n-1].Size}
	}
	if r.State.Copy != "" && !l.minimum {
		r.lack(LacksOther, "cluster", "the object in %s with the minimum format is missing", clusterFolder)
	}
	r.findCold(l)
	r.compareOldest(l)
	r.compareContents(l)
	r.compareEnds(l)
	r.compareHistories(l, known)
	if errors.Is(r.NoState, ErrNoState) && r.hadState(l) {
		r.NoState = errStateLost
	}
	if r.NoState != nil && !errors.Is(r.NoState, ErrNoState) {
		r.lack(LacksEnd, "state", "%v, so it is unknown where the archive should end", r.NoState)
	}
	if r.State.Format == 0 && r.State.Generation >= l.generation && len(l.files) > 0 && len(r.Lacks) == 0 &&
		later(r.State.File, r.End.File) {
		r.Doubt = "the cluster had begun " + r.State.File + ", but the archive ends at " + r.End.String() +
			". kingbus 0.4.0 has not recorded whether it archived more"
	}
	return nil
}

// hadState reports whether a release that stores a state has written binlog into the archive.
func (r *Audit) hadState(l listing) bool {
	return len(l.files) > 0 && (l.minimum || r.State.Generation > 0 || r.Owner.Format >= formats.Histories) ||
		slices.ContainsFunc(l.parts, func(p part) bool { return keysOf(p.object) != nil }) ||
		slices.ContainsFunc(l.files, func(f File) bool {
			return f.History > 0 || f.RecordsKeys() || !f.Unlogged.IsEmpty()
		})
}

// findCold sets Cold. The parts of a whole file do not count, because nothing reads them.
func (r *Audit) findCold(l listing) {
	r.Cold = l.sizes.cold
	for _, p := range l.parts {
		needs := func(f File) bool { return f.Open && slices.Contains(f.Parts(), p.object) }
		if p.cold && later(p.name, r.Cold) && slices.ContainsFunc(l.files, needs) {
			r.Cold = p.name
		}
	}
}

// compareOldest finds old files that are gone, although retention has not announced that.
func (r *Audit) compareOldest(l listing) {
	oldest := r.State.Oldest
	if oldest != "" && r.State.Generation >= l.generation && len(l.files) > 0 && later(l.files[0].Name, oldest) &&
		!l.isDamaged(oldest) && !l.unread {
		r.lack(LacksOther, oldest, "the files from %s on are missing, up to the one before %s", oldest, l.files[0].Name)
	}
}

// compareContents finds manifests without their contents.
func (r *Audit) compareContents(l listing) {
	for i := range l.files {
		f := &l.files[i]
		if _, listed := l.sizes.of(described{f.Name, f.Generation}.object()); f.Open || !listed {
			continue // this node may have stored it after the listing
		}
		if size, listed := l.sizes.of(f.Object); !listed {
			r.lack(LacksContents, f.Name, "the object %s is missing", f.Object)
		} else if size != f.StoredSize {
			r.lack(LacksContents, f.Name, "the object %s is corrupted: it has %d bytes instead of %d", f.Object, size,
				f.StoredSize)
		}
	}
}

// compareEnds finds files that are shorter than the state or one of their parts says. Only the newest
// generation counts, because it may have less than the one before it.
func (r *Audit) compareEnds(l listing) {
	promised, generation := map[string]uint64{}, max(l.generation, r.State.Generation)
	if r.State.Generation == generation {
		for _, end := range r.State.Ends {
			promised[end.File] = end.Pos
		}
	}
	for _, p := range l.parts {
		if p.generation >= generation {
			promised[p.name] = max(promised[p.name], p.span.To)
		}
	}
	has, lastWhole := map[string]uint64{}, ""
	for _, f := range slices.Backward(l.files) {
		if !f.Open {
			lastWhole = f.Name
			break
		}
		has[f.Name] = f.Size
	}
	for _, name := range slices.Sorted(maps.Keys(promised)) {
		if lastWhole != "" && !later(name, lastWhole) || has[name] >= promised[name] || l.isDamaged(name) {
			continue // an earlier file is whole, has expired, or is in a gap
		}
		kind := LacksEnd
		if later(r.End.File, name) {
			kind = LacksContents
		}
		r.lack(kind, name, "%s was archived up to position %d, but the object that continues at %d is missing",
			name, promised[name], has[name])
	}
}

// leap is the least difference between the numbers of two files that suggests a new history. A history
// that abandons transactions skips 100,000 numbers.
const leap = 100_000

// compareHistories finds the first history that the state does not know.
func (r *Audit) compareHistories(l listing, known history.List) {
	for i := 1; i < len(l.files); i++ {
		before, f := &l.files[i-1], &l.files[i]
		if r.State.File != "" && !later(f.Name, r.State.File) {
			continue
		}
		from, _ := numberOf(before.Name) // the names were checked
		to, _ := numberOf(f.Name)
		unknown := to-from >= leap && known.Of(before.Name) == known.Of(f.Name) && !r.isLate(l, f, known)
		if f.History > 0 {
			unknown = f.History > known.Current() && f.History != before.History
		}
		if unknown {
			r.lack(LacksHistory, before.Name, "a new history may begin after %s, and no object in state/ or "+
				"histories/ says which transactions it has abandoned", before.Name)
			return
		}
	}
}

// isLate reports whether a replaced cluster has stored a file during the recovery, in a history that is known. The
// new cluster removes the state that covered that file. But a history would have left its copy in histories/.
func (r *Audit) isLate(l listing, f *File, known history.List) bool {
	from, to := historyPrefix(f.Generation, known.Current()+1), historyPrefix(f.Generation+1, 0)
	return r.NoState == nil && l.minimum && f.Generation < r.State.Generation &&
		!slices.ContainsFunc(l.copies, func(name string) bool { return from <= name && name < to })
}

func (l listing) isDamaged(file string) bool {
	return slices.ContainsFunc(l.damaged, func(d Damage) bool { return d.Name == file })
}
