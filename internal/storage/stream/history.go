package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

// The state's executed and purged sets describe the newest history, and seeks by GTID look only at
// its files. The files of earlier histories stay until retention removes them. Find and
// SeekPosition read them.
//
// The list of histories is a setting, so the archive has it. Only a link command changes it.

// ErrHistoryOutdated is returned by BeginHistory if the binlog has changed since the history was planned.
var ErrHistoryOutdated error = &meta.Refusal{
	Code: "history-outdated", Text: "the binlog has changed since kingbus compared it with the source",
}

// requestHistory asks the leader to propose a linkCommand with a history.
const requestHistory = "history"

// BeginHistory ends the present history at h.End, and continues with another source. It works on any
// node, and returns when this node has applied the change. It sets h.Began.
func (s *Stream) BeginHistory(ctx context.Context, src Source, h history.History) error {
	h.Began = s.clock().UTC().Truncate(time.Millisecond)
	err := s.cfg.Requests.Change(ctx, requestHistory, linkCommand{Source: src, History: &h}, &made{})
	if errors.Is(err, ErrHistoryOutdated) && s.CatchUp(ctx) == nil && s.Histories().Get(h.Number).ID() == h.ID() {
		return nil // the request was repeated, because its reply was lost
	}
	if err != nil {
		return fmt.Errorf("begin history %d: %w", h.Number, err)
	}
	return s.CatchUp(ctx)
}

// Histories returns the histories after the first one.
func (s *Stream) Histories() history.List {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.histories
}

// PurgedIn returns the transactions of history n that are before its stored files.
func (s *Stream) PurgedIn(n int) gtid.Set {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.part(n).purged.Clone()
}

// beginHistory applies the history of a link command. After an error, the state is unchanged.
func (s *state) beginHistory(index uint64, h history.History) error {
	if end, _ := s.coordinates(); end.File == "" || end != h.End || h.Number != s.histories.Current()+1 {
		return ErrHistoryOutdated
	}
	list := append(slices.Clip(s.histories), h)
	settings, err := s.settings.Apply(index, meta.Change{
		Revision: s.settings.Revision, Values: map[string]json.RawMessage{history.Key: meta.Encode(list)},
	})
	if err != nil {
		return err
	}
	if s.histories.Of(s.files[0].name) == s.histories.Current() {
		s.older = s.purged
	}
	s.settings, s.histories = settings, list
	s.executed, s.purged = h.Base.Clone(), h.Base.Clone()
	for _, g := range h.Missing.BinlogState() {
		s.noteUsed(g)
	}
	s.deleted = slices.DeleteFunc(slices.Clone(s.deleted), func(d DeletedDomain) bool {
		return !slices.ContainsFunc(d.Last.All(), h.Base.Contains)
	})
	return nil
}

// part is what the stream has of one history.
type part struct {
	files            []file
	purged, executed gtid.Set // before and after these files
	// last is the number of its last file, or 0 if the history has not ended.
	last uint32
}

// part returns history n. 0 stands for the newest one.
func (s *state) part(n int) part {
	if len(s.histories) == 0 {
		return part{files: s.files, purged: s.purged, executed: s.executed}
	}
	if n == 0 {
		n = s.histories.Current()
	}
	first := func(n int) int {
		return sort.Search(len(s.files), func(i int) bool { return s.histories.Of(s.files[i].name) >= n })
	}
	from, to := first(n), first(n+1)
	p := part{files: s.files[from:to], purged: s.purged, executed: s.histories.Executed(n, s.executed)}
	switch {
	case n == s.histories.Current():
		return p
	case to == 0:
		p.purged = p.executed
	case from == 0:
		p.purged = s.older
	default:
		p.purged = s.histories.Get(n).Base
	}
	if to > 0 {
		p.last = s.files[to-1].number
	}
	return p
}

// partOf returns the history of a stored file.
func (s *state) partOf(number uint32) part {
	if f := s.file(number); f != nil {
		return s.part(s.histories.Of(f.name))
	}
	return s.part(0)
}

// has reports whether a file belongs to the part.
func (p part) has(number uint32) bool {
	return len(p.files) > 0 && p.files[0].number <= number && number <= p.files[len(p.files)-1].number
}

// noFiles returns the error for a part without files.
func (s *state) noFiles(n int) error {
	if n == 0 || n == s.histories.Current() {
		return ErrNotYet
	}
	return fmt.Errorf("the nodes have no file of history %d: %w", n, ErrPurged)
}

// dropFirst counts the transactions of the oldest file as purged. next is the file after it, or nil.
func (s *state) dropFirst(f, next *file) {
	n := s.histories.Of(f.name)
	if n == s.histories.Current() {
		s.purged.AddSet(f.added)
		return
	}
	s.older = s.older.Clone()
	s.older.AddSet(f.added)
	if next != nil && s.histories.Of(next.name) != n {
		s.older = s.histories.Get(s.histories.Of(next.name)).Base
	}
}

// earlier returns the transactions of the newest history that are stored in files of earlier ones.
func (s *state) earlier() (set gtid.Set) {
	for _, f := range s.files[:len(s.files)-len(s.part(0).files)] {
		set.AddSet(s.histories.Kept(f.name, f.added))
	}
	return set
}

// ErrNoHistory is returned for a history that the cluster never had.
var ErrNoHistory = errors.New("no such history")

// HistoryNow returns what history.List.Admit needs of a status.
func (st Status) HistoryNow() history.Now {
	return history.Now{Executed: st.WithImported(), Source: st.Source.UUID, Followed: st.Followed}
}

// from returns the index from the beginning of a file on, as if nothing was before it. It has no
// points if that place is unknown.
func (x *index) from(file uint32) *index {
	rest := &index{load: x.load}
	i := x.blockBefore(file, binlog.MagicSize)
	for i >= 0 && x.blocks[i].count == 0 {
		i--
	}
	if i < 0 {
		return rest
	}
	points := x.pointsOf(x.blocks[i])
	n := slices.IndexFunc(points, func(p point) bool { return p.file == file && p.pos == binlog.MagicSize })
	if n < 0 {
		return rest
	}
	cut, first := &block{segment: x.blocks[i].segment, tail: x.blocks[i].tail}, points[n]
	first.delta = gtid.Set{}
	for _, p := range slices.Concat([]point{first}, points[n+1:]) {
		cut.add(p)
	}
	rest.blocks = slices.Concat([]*block{cut}, x.blocks[i+1:])
	return rest
}

// pointForLocked is index.seekGTID within a part, which has files. If the index has no such point,
// only the file of the result is set.
func (s *Stream) pointForLocked(in part, have gtid.Set) (point, bool) {
	x := &s.index
	if len(s.state.histories) > 0 {
		x = x.from(in.files[0].number)
	}
	p, ok := x.seekGTID(have)
	if in.has(p.file) {
		return p, ok
	}
	return point{file: min(max(p.file, in.files[0].number), in.files[len(in.files)-1].number)}, false
}
