package segment

import (
	"errors"
	"fmt"
	"io"

	"kingbus/internal/raftlog/vfs"
)

const (
	readBuffer = 256 << 10 // bytes per read, unless a record is larger
	keepBuffer = 4 << 20   // largest buffer that is kept when records are small again
	skipBuffer = 4 << 10   // bytes per read when large payloads are skipped
	bigRecord  = 16 << 10  // size from which a record counts as large
)

// Reader reads entries in order, across segments, while others are appended. Only one goroutine may
// use it at a time.
//
// A Reader keeps its segment open until it enters the next one or is closed, even if DropBefore has
// removed the file.
type Reader struct {
	l    *Log
	seg  *segment // acquired; nil after Close
	file vfs.File // of seg
	off  int64    // of the next record
	next uint64   // its index; 0 if unknown

	// State of the log at the last refresh, so that most calls need no lock.
	limit       int64  // end of seg
	truncations uint64 // value of Log.truncations
	seen        int    // length of seg.truncatedAt

	resets uint64 // value of Log.resets when this reader was created

	buf   []byte // bytes of the file from base on
	base  int64
	err   error // a final error: ErrTruncated, ErrDropped or ErrClosed
	large bool  // the last record was large

	prefetch prefetch
	crypter  crypter
}

// Record is an entry without its payload, as Skip returns it. The last three fields describe the
// stored bytes, which differ from those of the entry in an encrypted segment.
type Record struct {
	Index, Term uint64
	Type        uint8
	Data        []byte
	PayloadLen  int
	PayloadSum  uint32 // CRC32C
}

// NewReader returns a Reader that begins at loc. The location must come from Append, Seek, Next or
// Skip of this log, now or before a restart. It may be the end of the log. The caller must close
// the Reader.
func (l *Log) NewReader(loc Location) (*Reader, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	i := l.findLocked(loc.Segment)
	if i < 0 {
		return nil, ErrDropped
	}
	s := l.segs[i]
	if s.First != loc.Segment || loc.Offset < headerSize || loc.Offset > s.end {
		return nil, fmt.Errorf("read log at segment %d, offset %d: %w", loc.Segment, loc.Offset, ErrRange)
	}
	next := uint64(0)
	switch loc.Offset {
	case headerSize:
		next = s.First
	case s.end:
		next = s.last + 1
	}
	r := &Reader{l: l, resets: l.resets}
	if err := r.enter(s, loc.Offset, next); err != nil {
		return nil, fmt.Errorf("read log at segment %d, offset %d: %w", loc.Segment, loc.Offset, err)
	}
	return r, nil
}

// enter continues reading at off in the segment s, where the entry next is. After an error, the
// Reader is where it was. The caller holds l.mu.
func (r *Reader) enter(s *segment, off int64, next uint64) error {
	f, err := r.l.acquire(s)
	if err != nil {
		return err
	}
	if r.seg != nil {
		r.l.release(r.seg)
	}
	r.seg, r.file, r.off, r.next = s, f, off, next
	r.seen = len(s.truncatedAt)
	r.truncations = r.l.truncations.Load()
	r.limit = s.end
	r.discard()
	return nil
}

// Close releases the file. A second Close does nothing.
func (r *Reader) Close() {
	r.stopPrefetch()
	r.l.mu.Lock()
	defer r.l.mu.Unlock()
	if r.seg != nil {
		r.l.release(r.seg)
		r.seg, r.file, r.buf, r.err = nil, nil, nil, ErrClosed
	}
}

// Next returns the next entry and its location, after verifying all checksums. The slices of the
// entry are valid until the next call, or until Close.
//
// io.EOF means that nothing more has been written yet; call Next again later. If a checksum does
// not match, the error is a *CorruptError. Every later call reads the disk again, so it succeeds
// once Repair has rewritten the entry. Bytes that were read before the Repair may cause the error
// once more. ErrTruncated, ErrDropped and ErrClosed are final.
func (r *Reader) Next() (Entry, Location, error) {
	for {
		rec, err := r.header(readBuffer)
		var b []byte
		if err == nil {
			b, err = r.peek(int(rec.size()), readBuffer)
		}
		if err == nil && r.prefetch.file == nil && !rec.matches(b) {
			err = errPayloadSum
		}
		var e Entry
		if err == nil {
			e, err = r.crypter.entry(r.seg.aead, &rec, b) // nothing reads b again
		}
		if err != nil {
			if err = r.classify(err); err == nil {
				continue
			}
			return Entry{}, Location{}, err
		}
		return e, r.advance(&rec), nil
	}
}

// Skip is like Next, but does not read or verify the payload. Data is valid as long as an entry is.
func (r *Reader) Skip() (Record, Location, error) {
	for {
		want := readBuffer
		if r.large {
			want = skipBuffer
		}
		rec, err := r.header(want)
		if err == nil && rec.size() > r.limit-r.off {
			err = errShort
		}
		if err != nil {
			if err = r.classify(err); err == nil {
				continue
			}
			return Record{}, Location{}, err
		}
		data := r.buf[r.off-r.base+recordHeader:][:rec.dataLen:rec.dataLen]
		loc := r.advance(&rec)
		return Record{
			Index: rec.index, Term: rec.term, Type: rec.typ, Data: data,
			PayloadLen: int(rec.payloadLen), PayloadSum: rec.payloadSum,
		}, loc, nil
	}
}

func (r *Reader) advance(rec *record) Location {
	loc := Location{Segment: r.seg.First, Offset: r.off}
	r.large = rec.size() >= bigRecord
	r.off += rec.size()
	r.next = rec.index + 1
	return loc
}

// header decodes the record at r.off. Its header and data are in the buffer then.
func (r *Reader) header(want int) (record, error) {
	if r.err != nil {
		return record{}, r.err
	}
	if r.off >= r.limit || r.truncations != r.l.truncations.Load() {
		if err := r.refresh(); err != nil {
			r.stopPrefetch() // the caller may wait long before it reads again
			return record{}, err
		}
	}
	r.takePrefetched()
	b, err := r.peek(recordHeader, want)
	if err != nil {
		return record{}, err
	}
	if n := recordHeader + int(le.Uint16(b[12:])); n > len(b) {
		if b, err = r.peek(n, want); err != nil {
			return record{}, err
		}
	}
	rec, err := decodeRecord(b, r.seg.ID, r.off)
	if err == nil && (rec.index < r.seg.First || r.next != 0 && rec.index != r.next) {
		err = fmt.Errorf("%w: %d", errOrder, rec.index)
	}
	return rec, err
}

// refresh looks at what has changed in the log, and enters the next segment at the end of a sealed
// one. It returns io.EOF if there is nothing to read.
func (r *Reader) refresh() error {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	if r.resets != l.resets {
		r.err = ErrTruncated
		return r.err
	}
	for {
		s := r.seg
		r.truncations = l.truncations.Load()
		for ; r.seen < len(s.truncatedAt); r.seen++ {
			r.discard()
			if s.truncatedAt[r.seen] < r.off {
				r.err = ErrTruncated
				return r.err
			}
		}
		r.limit = s.end
		if r.off < r.limit {
			return nil
		}
		if !s.sealed {
			return io.EOF
		}
		i := l.findLocked(s.last + 1)
		if i < 0 || l.segs[i].First != s.last+1 {
			r.err = ErrDropped
			return r.err
		}
		if err := r.enter(l.segs[i], headerSize, s.last+1); err != nil {
			return err
		}
	}
}

// peek returns n bytes at r.off. If they are not in the buffer, it reads about want bytes at once.
func (r *Reader) peek(n, want int) ([]byte, error) {
	if int64(n) > r.limit-r.off {
		return nil, errShort
	}
	if at := r.off - r.base; at >= 0 && at+int64(n) <= int64(len(r.buf)) {
		return r.buf[at : at+int64(n)], nil
	}
	return r.fill(n, want)
}

// fill reads the file until the buffer holds n bytes at r.off, and returns them.
func (r *Reader) fill(n, want int) ([]byte, error) {
	rest := r.buf[:0]
	if at := r.off - r.base; at >= 0 && at < int64(len(r.buf)) {
		rest = r.buf[at:]
	}
	size := skipBuffer
	for int64(size) < min(readBuffer, r.limit-r.off) {
		size *= 2
	}
	if size < n { // a multiple of readBuffer, with room for the next header
		size = (n + skipBuffer + readBuffer - 1) / readBuffer * readBuffer
	}
	b := r.buf[:0]
	if cap(b) < size || cap(b) > keepBuffer && size < cap(b)/4 {
		b = make([]byte, 0, size)
	}
	have := copy(b[:cap(b)], rest)
	end := max(n, min(cap(b), max(want, have)))
	if want >= readBuffer {
		end = cap(b)
		if n >= readBuffer/2 { // reading a part of the next large record would only mean moving it later
			end = min(end, n+skipBuffer)
		}
	}
	end = int(min(int64(end), r.limit-r.off))
	r.beginRead()
	r.prefetch.alone += int64(end - have)
	m, err := (&blocks{f: r.file}).ReadAt(b[have:end], r.off+int64(have))
	b = b[:have+m]
	r.buf, r.base = b, r.off
	if len(b) < n {
		if err == nil || errors.Is(err, io.EOF) {
			err = errShort
		}
		return nil, err
	}
	return b[:n], nil
}

// classify converts the error of reading a record into the error for the caller. It returns nil if
// the log was truncated in the meantime, so that the caller must try again.
func (r *Reader) classify(err error) error {
	if r.err != nil || errors.Is(err, io.EOF) || errors.Is(err, ErrClosed) {
		return err
	}
	if r.truncations != r.l.truncations.Load() {
		return nil
	}
	r.discard() // the next try reads the disk, where the record may be repaired
	if isBad(err) {
		at := Location{Segment: r.seg.First, Offset: r.off}
		if r.next == 0 {
			var lost error
			if r.next, lost = r.l.indexAt(at); lost != nil {
				return lost
			}
		}
		return &CorruptError{File: r.seg.name, Offset: r.off, At: at, Index: r.next, Err: err}
	}
	return fmt.Errorf("read log %s at offset %d: %w", r.seg.name, r.off, err)
}

// indexAt returns the index of the entry at loc, which may be damaged, or 0 if no record begins
// there. It reads the record headers from the beginning of the segment. If one of them is damaged,
// the error reports that one, because it must be repaired first.
func (l *Log) indexAt(loc Location) (uint64, error) {
	r, err := l.NewReader(Location{Segment: loc.Segment, Offset: headerSize})
	if err != nil {
		return 0, err
	}
	defer r.Close()
	for r.seg.First == loc.Segment && r.off < loc.Offset {
		if _, _, err := r.Skip(); err != nil {
			return 0, err
		}
	}
	if r.seg.First != loc.Segment || r.off != loc.Offset {
		return 0, nil
	}
	return r.next, nil
}

// Seek returns the location of the entry index. LastIndex+1 gives the end of the log, where the
// next entry will be. Seek reads up to all record headers of one segment, so callers that need it
// often should remember Locations. Only damage of the entry itself is an error.
func (l *Log) Seek(index uint64) (Location, error) {
	for {
		loc, err := l.seek(index)
		if !errors.Is(err, ErrTruncated) {
			return loc, err
		}
	}
}

func (l *Log) seek(index uint64) (Location, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return Location{}, ErrClosed
	}
	if index > l.last+1 {
		defer l.mu.Unlock()
		return Location{}, fmt.Errorf("seek entry %d: %w: the log ends with %d", index, ErrRange, l.last)
	}
	i := l.findLocked(index)
	if i < 0 {
		l.mu.Unlock()
		return Location{}, ErrDropped
	}
	s := l.segs[i]
	loc := Location{Segment: s.First, Offset: headerSize}
	if index == s.last+1 {
		loc.Offset = s.end
	}
	l.mu.Unlock()
	if index == s.First || loc.Offset != headerSize {
		return loc, nil
	}
	r, err := l.NewReader(loc)
	if err != nil {
		return Location{}, err
	}
	defer r.Close()
	_, loc, err = r.skipTo(index)
	if errors.Is(err, io.EOF) { // truncated meanwhile
		err = fmt.Errorf("seek entry %d: %w", index, ErrRange)
	}
	return loc, err
}

// skipTo skips entries up to index, and returns that one. Damaged records before it do not matter:
// perhaps no other node has their entries any more. If the entry itself is damaged, the error
// reports the first damage, because that must be repaired first. r begins at the start of a
// segment.
func (r *Reader) skipTo(index uint64) (Record, Location, error) {
	var first *CorruptError
	for {
		rec, loc, err := r.Skip()
		if corrupt := (*CorruptError)(nil); errors.As(err, &corrupt) {
			if first == nil {
				first = corrupt
			}
			if r.passDamage(index) {
				continue
			}
			err = first
		}
		if err != nil || rec.Index == index {
			return rec, loc, err
		}
	}
}

// passDamage moves from a damaged record to the next sound header. It reports whether there is one
// up to the entry index.
func (r *Reader) passDamage(index uint64) bool {
	w := newWindow(r.file, r.limit)
	rec, off, ok, err := w.search(&r.seg.Header, r.off+1, r.next+1, nil)
	if err != nil || !ok || rec.index > index {
		return false
	}
	r.off, r.next = off, rec.index
	return true
}

// Term returns the term of the entry index, which may also be FirstIndex-1 (see Prev). Its errors
// and its cost are those of Seek.
func (l *Log) Term(index uint64) (uint64, error) {
	for {
		term, err := l.term(index)
		if !errors.Is(err, ErrTruncated) {
			return term, err
		}
	}
}

func (l *Log) term(index uint64) (uint64, error) {
	l.mu.Lock()
	last, lastTerm, closed := l.last, l.lastTerm, l.closed
	l.mu.Unlock()
	switch {
	case closed:
		return 0, ErrClosed
	case index == last:
		return lastTerm, nil
	case index < last:
		_, term, err := l.endOf(index)
		if !errors.Is(err, io.EOF) {
			return term, err
		} // truncated meanwhile
	}
	return 0, fmt.Errorf("term of entry %d: %w: the log ends before it", index, ErrRange)
}
