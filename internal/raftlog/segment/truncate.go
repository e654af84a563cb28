package segment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/raftlog/vfs"
)

// truncate removes all entries after index, durably. FirstIndex-1 leaves the log empty. An index at
// or after the end does nothing. Readers positioned after index get ErrTruncated. The caller holds
// writeMu.
func (l *Log) truncate(index uint64) error {
	if index >= l.last {
		return nil
	}
	if first := l.FirstIndex(); index+1 < first {
		return fmt.Errorf("truncate log after entry %d: %w: it begins with entry %d", index, ErrRange, first)
	}
	end, term, err := l.endOf(index)
	if err != nil {
		return fmt.Errorf("truncate log after entry %d: %w", index, err)
	}
	removed, err := l.publishTruncation(index, end, term)
	if err != nil {
		return err
	}
	if len(removed) > 0 {
		if err := l.active.Close(); err != nil {
			return l.fail(err)
		}
		l.active = nil
		for _, s := range slices.Backward(removed) {
			if err := l.removeFile(s.name); err != nil {
				return l.fail(err)
			}
		}
		if l.active, err = l.fs.OpenWrite(l.tail.name); err != nil {
			return l.fail(err)
		}
	}
	if err := l.truncateFile(end); err != nil {
		return l.fail(err)
	}
	return nil
}

// publishTruncation ends the log after index for readers, before any bytes vanish. It returns the
// segments whose files have to be removed.
func (l *Log) publishTruncation(index uint64, end int64, term uint64) ([]*segment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.findLocked(index + 1)
	if i < 0 { // the entries were dropped in the meantime
		return nil, fmt.Errorf("truncate log after entry %d: %w", index, ErrDropped)
	}
	removed := slices.Clone(l.segs[i+1:])
	for _, s := range removed {
		s.truncatedAt = append(s.truncatedAt, 0)
		l.retire(s)
	}
	l.segs = l.segs[:i+1]
	s := l.segs[i]
	s.end, s.last, s.sealed = end, index, false
	s.truncatedAt = append(s.truncatedAt, end)
	l.tail, l.last, l.lastTerm = s, index, term
	l.truncations.Add(1)
	return removed, nil
}

// endOf returns the offset after the entry index, in the segment that would hold the next entry,
// and the term of the entry.
func (l *Log) endOf(index uint64) (end int64, term uint64, err error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return 0, 0, ErrClosed
	}
	i := l.findLocked(index + 1)
	if i < 0 {
		l.mu.Unlock()
		return 0, 0, ErrDropped
	}
	s := l.segs[i]
	l.mu.Unlock()
	if s.First == index+1 {
		return headerSize, s.PrevTerm, nil
	}
	r, err := l.NewReader(Location{Segment: s.First, Offset: headerSize})
	if err != nil {
		return 0, 0, err
	}
	defer r.Close()
	rec, _, err := r.skipTo(index)
	return r.off, rec.Term, err
}

// findLocked returns the position in segs of the segment that holds index, or would hold it if it
// were appended. It returns -1 if index is before the log. The caller holds mu.
func (l *Log) findLocked(index uint64) int {
	i, found := slices.BinarySearchFunc(l.segs, index, func(s *segment, index uint64) int {
		return cmp.Compare(s.First, index)
	})
	if found {
		return i
	}
	return i - 1
}

// DropBefore drops the segments that hold only entries before index. The active segment always
// stays. A Reader in a dropped segment reads it to its end, and then gets ErrDropped unless the
// next segment is still there. Removing large files takes time; appending continues meanwhile.
//
// After an error, the next call tries again to remove the remaining files. If the log is opened
// before that, their entries are back.
func (l *Log) DropBefore(index uint64) error {
	l.dropMu.Lock()
	defer l.dropMu.Unlock()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	for len(l.segs) > 1 && l.segs[0].last < index {
		s := l.segs[0]
		l.segs = slices.Delete(l.segs, 0, 1)
		l.retire(s)
		l.unremoved = append(l.unremoved, s.name)
	}
	l.mu.Unlock()
	for len(l.unremoved) > 0 { // oldest first, each synced, so that no crash leaves a gap
		if err := l.removeFile(l.unremoved[0]); err != nil {
			return fmt.Errorf("drop log segment: %w", err)
		}
		l.unremoved = l.unremoved[1:]
	}
	return nil
}

// ResetTo removes all entries and makes the log begin after the entry index of the given term,
// durably. It happens completely or not at all, also after a crash. Readers get ErrTruncated.
func (l *Log) ResetTo(index, term uint64) error {
	l.dropMu.Lock()
	defer l.dropMu.Unlock()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.poison != nil {
		return l.poison
	}
	if l.isClosed() {
		return ErrClosed
	}
	p := plan{Index: index, Term: term}
	if err := vfs.WriteFile(l.fs, l.path(resetName), encodePlan(p)); err != nil {
		names, lerr := l.fs.ReadDir(l.dir)
		if vfs.IsFull(err) && lerr == nil && !slices.Contains(names, resetName) {
			return fmt.Errorf("reset log: %w: %w", ErrNoSpace, err) // nothing has changed
		}
		return l.fail(fmt.Errorf("reset log: %w", err))
	}
	err := l.active.Close()
	l.active = nil
	l.mu.Lock()
	l.truncations.Add(1)
	l.resets++
	for _, s := range l.segs {
		l.retire(s)
	}
	l.mu.Unlock()
	l.unremoved, l.rest = nil, rest{} // execute removes all segments
	if err != nil {
		return l.fail(fmt.Errorf("reset log: %w", err))
	}
	s, f, err := l.execute(p)
	if err != nil {
		return l.fail(fmt.Errorf("reset log: %w", err))
	}
	l.active = f
	l.dirty, l.syncedTo, l.zeroedTo = false, headerSize, headerSize
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segs, l.tail = []*segment{s}, s
	l.last, l.lastTerm = index, term
	return nil
}

// execute resets the log as a durable plan says, and then removes the plan durably. It can start
// from any state in which a crash left an earlier execution.
func (l *Log) execute(p plan) (*segment, vfs.File, error) {
	names, err := l.fs.ReadDir(l.dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if _, ok := parseName(name); ok {
			if err := l.fs.Remove(l.path(name)); err != nil {
				return nil, nil, err
			}
		}
	}
	s, f, err := l.create(p.Index+1, p.Term, nil)
	if err != nil {
		return nil, nil, err
	}
	err = l.fs.Remove(l.path(resetName))
	if err == nil {
		err = l.fs.SyncDir(l.dir) // otherwise the next Open would reset the log again
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return s, f, nil
}

// plan is the file "reset", little-endian:
//
//	off size field
//	  0    8 magic "KINGBRST"
//	  8    8 index  of the entry after which the log begins
//	 16    8 term   of that entry
//	 24    4 crc32c over bytes [0,24)
type plan struct{ Index, Term uint64 }

const (
	planMagic = "KINGBRST"
	planSize  = 28
)

func encodePlan(p plan) []byte {
	b := make([]byte, planSize)
	copy(b, planMagic)
	le.PutUint64(b[8:], p.Index)
	le.PutUint64(b[16:], p.Term)
	le.PutUint32(b[24:], checksum(b[:24]))
	return b
}

func decodePlan(b []byte) (plan, error) {
	if len(b) != planSize || string(b[:8]) != planMagic || checksum(b[:24]) != le.Uint32(b[24:]) {
		return plan{}, errPlan
	}
	return plan{Index: le.Uint64(b[8:]), Term: le.Uint64(b[16:])}, nil
}

var errPlan = errors.New("the plan of a reset is corrupted")
