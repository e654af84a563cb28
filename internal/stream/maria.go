package stream

import (
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// MariaStart describes where a reader for a replica of MariaDB begins.
type MariaStart struct {
	// Before is the binlog state at that place: all transactions before it, purged ones included.
	Before gtid.Set
	// Skip has the GTIDs of the replica's position that come after the place. Ask Skip.Skip which of the
	// following transactions the replica has already.
	Skip gtid.Position
}

// SeekMaria returns a reader for a replica that has everything up to a position (gtid_slave_pos). The
// reader begins at a boundary, before the first transaction that the replica lacks. A domain that is not in
// the position begins at its first transaction. A GTID that the stream does not have counts as one that is
// still to come. Errors: *PurgedError, ErrPurgedAway, ErrNoMariaGTIDs, or ErrNotYet if there is no file yet.
func (s *Stream) SeekMaria(have gtid.Position) (*Reader, MariaStart, error) {
	s.mu.Lock()
	if end, at, is := s.atEndLocked(have); is {
		s.mu.Unlock()
		r, err := s.SeekPosition(end.File, end.Pos)
		return r, at, err
	}
	r, at, oldest, err := s.seekMariaLocked(have)
	s.mu.Unlock()
	if err == nil && r == nil {
		r, err = s.openFile(oldest, binlog.MagicSize)
	}
	return r, at, err
}

// seekMariaLocked is SeekMaria without what needs the disk. r is nil if the reader has to begin at the
// oldest file, because the index of a segment is lost.
func (s *Stream) seekMariaLocked(have gtid.Position) (r *Reader, at MariaStart, oldest uint32, err error) {
	if oldest, at, err = s.passRemovedLocked(have); err != nil {
		return nil, at, oldest, err
	}
	left := at.Skip.Clone()
	if p, ok := s.index.seekMaria(&left, oldest); ok {
		if ended, known := s.index.endedIn(p); known {
			at = MariaStart{Before: s.executedBeforeLocked(p.file), Skip: left}
			at.Before.AddSet(ended)
			r, err = s.newReader(p)
			return r, at, oldest, err
		}
	}
	at.Before = s.executedBeforeLocked(oldest)
	return nil, at, oldest, nil
}

// atEndLocked reports whether a replica has the last transaction of each domain. It returns the end of the
// stream. So it does not matter for such a replica whether something was purged, or whether a sequence has
// gone back.
func (s *Stream) atEndLocked(have gtid.Position) (end binlog.Position, at MariaStart, is bool) {
	if s.state.listed == 0 {
		return end, at, false
	}
	at.Skip = have.Clone()
	for _, g := range s.state.executed.Position().All() {
		domain, _, _ := g.SID.Maria()
		if last, _ := have.Last(domain); last != g {
			return end, at, false
		}
		at.Skip.Remove(domain)
	}
	at.Before = s.state.executed.Clone()
	end, _ = s.state.coordinates()
	return end, at, true
}

// passRemovedLocked checks that a replica has everything that was removed. It returns the number of the
// oldest file with known GTIDs that this node still has, and which GTIDs come after its beginning. See hasRestLocked.
func (s *Stream) passRemovedLocked(have gtid.Position) (oldest uint32, at MariaStart, err error) {
	st := s.state
	switch {
	case len(st.files) == 0:
		return 0, at, ErrNotYet
	case st.listed == 0:
		return 0, at, errNoMariaGTIDsYet
	}
	if at.Skip = have.Clone(); !at.Skip.Pass(st.purged) {
		if st.files[0].number < st.listed {
			return 0, at, errBeforeMariaGTIDs
		}
		var has gtid.Set
		for _, g := range have.All() {
			has.Add(g)
		}
		return 0, at, &PurgedError{Missing: st.purged.Subtract(has)}
	}
	first := s.node.FirstIndex()
	for i := range st.files {
		f := &st.files[i]
		if f.number < st.listed { // its transactions count as purged
			continue
		}
		if f.first >= first || i == len(st.files)-1 {
			return f.number, at, nil
		}
		if !at.Skip.Pass(f.added) {
			break
		}
	}
	return 0, at, ErrPurgedAway
}

// unlisted reports whether a file has GTIDs of MariaDB that the state does not know.
func (s *Stream) unlisted(file uint32) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return binlog.IsMariaDB(s.state.source.Version) && (s.state.listed == 0 || file < s.state.listed)
}
