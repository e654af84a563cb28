package stream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// A deleted domain counts from 1 when it is used again. So a GTID can occur twice in the stream,
// and the sets of the state do not show where a history ends. The GTID_LIST events do. Like MariaDB
// (gtid_find_binlog_file in sql/sql_repl.cc), kingbus begins in the newest file whose GTID_LIST the
// replica has. The files before that one then do not matter.

// MariaChoice chooses the file in which a replica of MariaDB begins, among consecutive files.
type MariaChoice struct {
	// Newest is the index of the newest file that may be chosen, or -1.
	Newest int
	have   gtid.Position
	// in has the newest file with each GTID of have. It is -1 for a GTID before all files.
	in map[gtid.GTID]int
}

// NewMariaChoice prepares the choice for a replica at a position. added has the transactions of
// each file, and before those before the first one.
func NewMariaChoice(have gtid.Position, before gtid.Set, added []gtid.Set) MariaChoice {
	c := MariaChoice{Newest: len(added) - 1, have: have, in: map[gtid.GTID]int{}}
	for _, g := range have.All() {
		next := len(added) - 1 // the file with the next transaction of the domain
		for i := next; i >= -1; i-- {
			set := before
			if i >= 0 {
				set = added[i]
			}
			last, used := set.Position().Last(domainOf(g))
			if used && last != g {
				next = i
			}
			if set.Contains(g) {
				c.in[g], c.Newest = i, min(c.Newest, next)
				break
			}
		}
	}
	return c
}

// Begins reports whether the replica can begin in file i, whose GTID_LIST is list. Try the files
// from Newest backwards. have is the replica's position without the domains that it has completely,
// and that were deleted before the file.
func (c MariaChoice) Begins(i int, list gtid.Set) (have gtid.Position, ok bool) {
	have = c.have.Clone()
	for g, in := range c.in {
		if _, listed := list.Position().Last(domainOf(g)); in < i && !listed {
			have.Remove(domainOf(g))
		}
	}
	left := have.Clone()
	return have, left.Pass(list)
}

// mariaFile is the file in which a replica begins.
type mariaFile struct {
	number uint32        // 0 if there is none
	list   gtid.Set      // its GTID_LIST
	skip   gtid.Position // the replica's GTIDs after its beginning
}

// chooseFile returns the newest file of history n whose GTID_LIST a replica has.
func (s *Stream) chooseFile(n int, have gtid.Position) (mariaFile, error) {
	s.mu.RLock()
	st, listed := s.state.part(n), s.state.listed
	if listed == 0 || len(st.files) == 0 || !st.has(max(listed, st.files[0].number)) {
		s.mu.RUnlock()
		return mariaFile{}, nil
	}
	first := max(listed, st.files[0].number)
	var added []gtid.Set
	for _, f := range st.files[first-st.files[0].number:] {
		added = append(added, f.added)
	}
	choice := NewMariaChoice(have, st.purged, added)
	// Files from before format 5 have negative indexes. Their GTIDs count as purged.
	oldest := -int(first - st.files[0].number)
	s.mu.RUnlock()
	for i := choice.Newest; i >= oldest; i-- {
		f := mariaFile{number: uint32(int(first) + i)}
		var listed, begins bool
		var err error
		if f.list, listed, err = s.gtidList(f.number); errors.Is(err, ErrPurgedAway) {
			break
		} else if err != nil {
			return mariaFile{}, err
		}
		if f.skip, begins = choice.Begins(i, f.list); !listed || !begins {
			continue
		}
		f.skip.Pass(f.list)
		if i < 0 { // the state does not know the transactions of this file
			return f, nil
		}
		if gap, err := s.gapAfter(f); gap || err != nil {
			return mariaFile{}, err
		}
		return f, nil
	}
	return mariaFile{}, nil
}

// gapAfter reports whether a later GTID_LIST has transactions that the stream never had.
func (s *Stream) gapAfter(f mariaFile) (bool, error) {
	s.mu.RLock()
	in := s.state.partOf(f.number)
	missing, newest := in.purged.Subtract(f.list), cmp.Or(in.last, s.state.begun)
	missing = missing.Subtract(s.addedLocked(f.number, newest+1))
	if file := s.state.file(f.number); file != nil { // the list lacks the deleted domains of the Base
		missing = missing.Subtract(s.state.histories.Get(s.state.histories.Of(file.name)).Base)
	}
	s.mu.RUnlock()
	for n := newest; n > f.number && !missing.IsEmpty(); n-- {
		if list, listed, err := s.gtidList(n); listed || err != nil {
			return !list.Intersect(missing).IsEmpty(), err
		}
	}
	return false, nil
}

// addedLocked returns the transactions in the files with numbers from first to before end. Each
// GTID stands for all lower numbers, as in a binlog state.
func (s *Stream) addedLocked(first, end uint32) gtid.Set {
	var set gtid.Set
	for _, f := range s.state.files {
		if first <= f.number && f.number < end {
			set.AddSet(gtid.FromBinlogState(f.added.BinlogState()))
		}
	}
	return set
}

// MariaFile has the GTIDs of a file of MariaDB.
type MariaFile struct {
	Name        string
	List, Added gtid.Set // its GTID_LIST, and its transactions
}

// MariaFiles returns the files of all histories that have a GTID_LIST, oldest first. It reads the
// beginning of each file.
func (s *Stream) MariaFiles() (files []MariaFile, err error) {
	s.mu.RLock()
	stored := slices.Clone(s.state.files)
	for i := range stored {
		stored[i].added = stored[i].added.Clone()
	}
	s.mu.RUnlock()
	for _, f := range stored {
		list, listed, err := s.gtidList(f.number)
		if err != nil && !errors.Is(err, ErrPurgedAway) {
			return nil, err
		}
		if listed {
			files = append(files, MariaFile{f.name, list, f.added})
		}
	}
	return files, nil
}

// repeats returns the number of the newest file with a transaction of MariaDB, if its GTID also
// occurs before that file. Otherwise it returns 0.
func (p part) repeats(g gtid.GTID) (number uint32) {
	seen := p.purged.Contains(g)
	for _, f := range p.files {
		if f.added.Contains(g) {
			if seen {
				number = f.number
			}
			seen = true
		}
	}
	return number
}

// gtidList reads the GTID_LIST of a file. listed is false if the file has none, or none yet.
func (s *Stream) gtidList(file uint32) (list gtid.Set, listed bool, err error) {
	r, err := s.openFile(file, binlog.MagicSize)
	if err != nil {
		return list, false, err
	}
	defer func() { _ = r.Close() }() // always nil
	var tracker binlog.Tracker
	var data []byte // begins with an event
	for {
		c, err := r.Next()
		if errors.Is(err, ErrEnd) || err == nil && r.file != file {
			return list, false, nil
		}
		if err != nil {
			return list, false, err
		}
		for data = slices.Concat(data, c.Data); len(data) > 0; {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				return list, false, fmt.Errorf("the beginning of %s: %w", c.File, err)
			}
			if h.Type != binlog.TypeFormatDescription && h.Type != binlog.TypeMariaStartEncryption &&
				h.Type != binlog.TypeMariaGTIDList {
				return list, false, nil
			}
			if int(h.Length) > len(data) {
				break
			}
			if h.Type == binlog.TypeMariaGTIDList {
				sum, _ := tracker.Checksum()
				list, err = binlog.ParsePreviousGTIDs(data[:h.Length], sum)
				return list, err == nil, err
			}
			if _, err := tracker.Next(data[:h.Length]); err != nil {
				return list, false, fmt.Errorf("the beginning of %s: %w", c.File, err)
			}
			data = data[h.Length:]
		}
	}
}
