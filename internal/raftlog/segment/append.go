package segment

import (
	"errors"
	"fmt"
	iofs "io/fs"

	"kingbus/internal/raftlog/vfs"
)

const (
	// copyPayload is the largest payload that is copied next to its header. Larger ones are written
	// from their own buffers.
	copyPayload = 4 << 10
	// maxScratch limits how much scratch memory is kept between calls.
	maxScratch = 1 << 20
	// Writing into space that is already allocated and zeroed spares fdatasync the filesystem's
	// journal. So a batch below smallBatch that reaches the end of such space also writes the next
	// zeroAhead bytes of zeros. Larger batches gain less than the zeros cost. The measurements are
	// in docs/format/segment.md.
	zeroAhead  = 256 << 10
	smallBatch = 64 << 10
)

// zeros is what is written ahead. It never changes.
var zeros [zeroAhead]byte

// Append writes entries at the end of the log and returns the location of each. They are durable
// after Sync.
//
// Indexes must be consecutive, and terms must not fall. If the first index is already in the log,
// Append first truncates the conflicting tail, durably. It does not keep the slices of the batch.
//
// If the disk is full, Append returns ErrNoSpace, and the caller may try again: nothing of the
// batch is in the log, but a conflicting tail is gone. Any other failed write or sync poisons the
// log: every later call that writes returns that first error. Then only closing the log and opening
// it again helps.
func (l *Log) Append(batch []Entry) ([]Location, error) {
	if len(batch) == 0 {
		return nil, nil
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.check(batch); err != nil {
		return nil, err
	}
	if _, err := l.dropRest(false); err != nil {
		return nil, err
	}
	before := batch[0].Index - 1
	if before < l.last {
		if err := l.truncate(before); err != nil {
			return nil, err
		}
	}
	if term := l.lastTerm; batch[0].Term < term {
		return nil, fmt.Errorf("append entry %d: %w: its term %d is lower than the term %d before it",
			batch[0].Index, ErrRange, batch[0].Term, term)
	}
	locs := make([]Location, 0, len(batch))
	for len(batch) > 0 {
		if l.tail.Key != l.opt.Keys.Current() {
			if err := l.changeKey(); err != nil {
				return nil, l.rollBack(before, err)
			}
		}
		n, size := l.fit(batch)
		if n == 0 {
			if err := l.seal(); err != nil {
				return nil, l.rollBack(before, err)
			}
			continue
		}
		var err error
		if locs, err = l.write(batch[:n], size, locs); err != nil {
			return nil, l.rollBack(before, err)
		}
		batch = batch[n:]
	}
	return locs, nil
}

// check returns an error if batch cannot be appended. The caller holds writeMu, so last is stable.
func (l *Log) check(batch []Entry) error {
	if l.poison != nil {
		return l.poison
	}
	if l.active == nil || l.isClosed() {
		return ErrClosed
	}
	first := batch[0].Index
	if first < l.FirstIndex() || first > l.last+1 {
		return fmt.Errorf("append entry %d: %w: the log has %d to %d", first, ErrRange, l.FirstIndex(), l.last)
	}
	for i := range batch {
		e := &batch[i]
		if e.Index != first+uint64(i) || i > 0 && e.Term < batch[i-1].Term {
			return fmt.Errorf("append entry %d, term %d: %w: it does not continue the batch", e.Index, e.Term, ErrRange)
		}
		if len(e.Data) > MaxData || len(e.Payload) > MaxPayload ||
			l.opt.Keys != nil && len(e.Payload)+len(e.Data)+encryptionOverhead > MaxPayload {
			return fmt.Errorf("append entry %d: %w: %d bytes of data and %d of payload are too long",
				e.Index, ErrRange, len(e.Data), len(e.Payload))
		}
	}
	return nil
}

func (l *Log) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func entrySize(e *Entry) int64 { return recordHeader + int64(len(e.Data)) + int64(len(e.Payload)) }

// fit returns how many entries of batch fit into the active segment, and their size on disk. An
// empty segment takes at least one entry.
func (l *Log) fit(batch []Entry) (n int, size int64) {
	s := l.tail
	for n < len(batch) {
		next := s.sizeOf(&batch[n])
		if s.end+size+next > l.opt.SegmentBytes && (s.end > headerSize || n > 0) {
			break
		}
		if s.aead != nil && n > 0 && size+next > maxEncrypted {
			break
		}
		size += next
		n++
	}
	return n, size
}

// write writes entries of size bytes to the end of the active segment in one call.
func (l *Log) write(batch []Entry, size int64, locs []Location) ([]Location, error) {
	s := l.tail
	off := s.end
	if s.aead != nil {
		var err error
		if batch, err = l.crypter.encryptAll(s.aead, batch, size); err != nil {
			return nil, err
		}
	}
	l.encode(s, batch, &locs)
	ahead := int64(0)
	if end := off + size; end > l.zeroedTo {
		if size < smallBatch {
			ahead = min(zeroAhead, max(0, l.opt.SegmentBytes-end))
		}
		l.zeroedTo = end + ahead
	}
	if ahead > 0 {
		l.bufs = append(l.bufs, zeros[:ahead])
	}
	l.dirty = true
	_, err := l.active.WritevAt(l.bufs, off)
	if ahead > 0 && vfs.IsFull(err) { // a batch that would end there may still fit
		if err := l.truncateFile(off); err != nil {
			return nil, l.fail(err)
		}
		l.dirty, l.zeroedTo = true, off+size
		_, err = l.active.WritevAt(l.bufs[:len(l.bufs)-1], off)
	}
	clear(l.bufs) // do not keep the caller's payloads
	if err != nil {
		return nil, fmt.Errorf("append entry %d: %w", batch[0].Index, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.end = off + size
	s.last = batch[len(batch)-1].Index
	l.last, l.lastTerm = s.last, batch[len(batch)-1].Term
	l.appended += uint64(len(batch))
	l.written += uint64(size)
	return locs, nil
}

// encode fills l.bufs with the records of batch, and appends their locations to locs. Headers, data
// and small payloads share l.scratch, which must therefore be large enough from the start.
func (l *Log) encode(s *segment, batch []Entry, locs *[]Location) {
	need := 0
	for i := range batch {
		need += recordHeader + len(batch[i].Data)
		if len(batch[i].Payload) <= copyPayload {
			need += len(batch[i].Payload)
		}
	}
	if cap(l.scratch) < need || cap(l.scratch) > maxScratch && need <= maxScratch {
		l.scratch = make([]byte, 0, max(need, 16<<10))
	}
	buf := l.scratch[:need]
	l.bufs = l.bufs[:0]
	off, from, to := s.end, 0, 0
	for i := range batch {
		e := &batch[i]
		r := record{
			payloadSum: payloadSum(e),
			payloadLen: uint32(len(e.Payload)),
			dataLen:    uint16(len(e.Data)),
			typ:        e.Type,
			index:      e.Index,
			term:       e.Term,
			synced:     uint64(l.syncedTo),
		}
		n := recordHeader + len(e.Data)
		r.put(buf[to:to+n], s.ID, off, e.Data)
		to += n
		if len(e.Payload) <= copyPayload {
			to += copy(buf[to:], e.Payload)
		} else {
			l.bufs = append(l.bufs, buf[from:to], e.Payload)
			from = to
		}
		*locs = append(*locs, Location{Segment: s.First, Offset: off})
		off += r.size()
	}
	if from < to {
		l.bufs = append(l.bufs, buf[from:to])
	}
}

func payloadSum(e *Entry) uint32 {
	if e.Summed {
		return e.Sum
	}
	return checksum(e.Payload)
}

// seal ends the active segment and begins the next. The old segment is durable before the new one
// appears. Removing the zeros after its last record need not be durable: the new segment says where
// the old one ends.
func (l *Log) seal() error {
	s := l.tail
	if l.dirty {
		if err := l.active.SyncData(); err != nil {
			return l.fail(fmt.Errorf("seal log segment: %w", err))
		}
		l.dirty, l.syncedTo = false, s.end
	}
	if l.zeroedTo > s.end {
		if err := l.active.Truncate(s.end); err != nil {
			return l.fail(fmt.Errorf("seal log segment: %w", err))
		}
		l.zeroedTo = s.end
	}
	next, f, err := l.create(l.last+1, l.lastTerm, s)
	if err != nil {
		if vfs.IsFull(err) { // remove the unfinished file, so that the next try can create it
			if rerr := l.removeFile(fileName(l.dir, l.last+1)); rerr != nil {
				return l.fail(rerr)
			}
		}
		return fmt.Errorf("begin log segment: %w", err)
	}
	old := l.active
	l.active = f
	l.syncedTo, l.zeroedTo = headerSize, headerSize
	l.mu.Lock()
	s.sealed = true
	l.segs = append(l.segs, next)
	l.tail = next
	l.mu.Unlock()
	return old.Close()
}

// removeFile removes a file durably. A missing file is no error.
func (l *Log) removeFile(name string) error {
	if err := l.fs.Remove(name); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// rollBack handles a failed Append. If the disk is full, it truncates the log after the entry last,
// where it ended before, so that the log can continue. It returns the error for the caller.
func (l *Log) rollBack(last uint64, err error) error {
	if l.poison != nil {
		return l.poison
	}
	if !vfs.IsFull(err) {
		return l.fail(err)
	}
	if l.last > last { // a part of the batch had already been written
		if terr := l.truncate(last); terr != nil {
			return l.fail(terr)
		}
	}
	if terr := l.truncateFile(l.tail.end); terr != nil {
		return l.fail(fmt.Errorf("truncate the log after the disk was full: %w", terr))
	}
	return fmt.Errorf("%w: %w", ErrNoSpace, err)
}

// truncateFile truncates the active file at end, durably.
func (l *Log) truncateFile(end int64) error {
	if err := l.active.Truncate(end); err != nil {
		return err
	}
	if err := l.active.Sync(); err != nil {
		return err
	}
	l.dirty, l.syncedTo, l.zeroedTo = false, end, end
	return nil
}

// fail poisons the log with err, unless it is poisoned already, and returns the error for all later
// calls. That error never matches ENOSPC, or the caller would wait for room on the disk.
func (l *Log) fail(err error) error {
	if l.poison == nil {
		if vfs.IsFull(err) {
			err = errors.New(err.Error())
		}
		l.poison = fmt.Errorf("%w: %w", ErrPoisoned, err)
	}
	return l.poison
}

// Sync makes all appended entries durable. A failed sync poisons the log, see Append.
func (l *Log) Sync() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.poison != nil {
		return l.poison
	}
	if l.isClosed() {
		return ErrClosed
	}
	if !l.dirty {
		return nil
	}
	if err := l.active.SyncData(); err != nil {
		return l.fail(fmt.Errorf("sync log: %w", err))
	}
	l.dirty, l.syncedTo = false, l.tail.end
	return nil
}
