package segment

import (
	"bytes"
	"errors"
	"fmt"
)

// Repair rewrites a damaged record in its place. at is the location in the Reader's *CorruptError,
// and e is the entry of that index from another node. If the record is sound and already holds e,
// Repair does nothing. Readers continue, also one that is stuck at the record. Calls that write
// wait.
//
// Repair never overwrites a sound record. Before it writes, it proves one of the following, or
// returns an error that wraps ErrRange:
//
//   - The record's header is sound. Then the header says what the whole record held, including the
//     checksum of the payload. e must match, and only the payload is written.
//   - The record's header is damaged. Then all headers from the start of the segment up to this one
//     must be sound, and lead to this place and to e.Index. Otherwise, the error also wraps a
//     *CorruptError with the first damaged header. The record must end where the next
//     sound header begins, which holds the next index, or where the segment ends if e is its last
//     entry. The term of e must lie between those of its neighbours. If the previous call has proved
//     and written the header before this one, the headers up to it are not read again.
//   - Several headers in a row are damaged. Then they must be repaired front to back. The bytes to
//     be written hold no sound header, and leave room for the other damaged records before the next
//     sound header or the end of the segment.
//
// Two things are not proved. If the header is damaged, the caller must know that e is the entry
// that was there. If several are damaged, the length of e is only checked by the last of them,
// which must fit exactly. If that one is refused, a wrong entry was given earlier. It now counts as
// sound and stays, so only truncating the log before it, or a reset, helps.
//
// The header also said how far the file had been synced when the record was written. The new header
// claims the least; "Torn or damaged" in the package comment says what that means for Open.
//
// If the disk cannot read a block of the record, Repair first writes zeros over the whole block,
// because the disk replaces a bad sector only then. The other records in the block cannot be read
// either, and stay damaged. If the segment is active, Repair first begins the next one. After a
// crash, the end of an active segment could look like a torn write.
//
// After a crash the record is damaged or sound, nothing else has changed, and to Open the record is
// what it was before. If the disk does not store the record, the error wraps ErrRefused. If the disk
// claims to have stored it but returns something else, the error is a *CorruptError, too. The caller
// may try again. But a failed write or sync of the active segment poisons the log, see Append.
func (l *Log) Repair(at Location, e Entry) (err error) {
	l.dropMu.Lock() // the file must not be removed meanwhile
	defer l.dropMu.Unlock()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.poison != nil {
		return l.poison
	}
	if l.isClosed() {
		return ErrClosed
	}
	p, err := l.newRepair(at, &e)
	if err != nil {
		return err
	}
	file, err := l.fs.OpenWrite(p.seg.name)
	if err != nil {
		return fmt.Errorf("repair entry %d: %w", e.Index, err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	// Read from the disk: the cache may be what is damaged.
	if err := file.DropCache(); err != nil {
		return fmt.Errorf("repair entry %d: %w", e.Index, err)
	}
	p.w, p.start = newWindow(file, p.seg.end), l.provenBefore(p)
	from, err := p.firstToWrite()
	if err != nil || from == p.end {
		return err
	}
	if len(p.w.f.bad) > 0 && p.seg == l.tail {
		l.zeroedTo = p.seg.end // keep the zeros after it: truncating the file could have to read the block
		if err := l.seal(); err != nil {
			return fmt.Errorf("repair entry %d: %w", e.Index, err)
		}
	}
	if err := p.write(from); err != nil {
		err = fmt.Errorf("repair entry %d: %w: %w", e.Index, ErrRefused, err)
		if p.seg == l.tail {
			return l.fail(err)
		}
		return err // all other bytes of the segment were synced long ago
	}
	if err := p.verify(); err != nil {
		return err
	}
	if from == p.off {
		l.proven = proven{p.seg, l.truncations.Load(), p.end, e.Index + 1, e.Term}
	}
	l.opt.Logger.Warn("repaired a corrupted entry of the log", "file", p.seg.name, "offset", p.off, "index", e.Index)
	return nil
}

// repair is the repair of one record.
type repair struct {
	e        *Entry
	sum      uint32 // of the payload
	off, end int64  // of the record in the file

	seg      *segment // its end, last and header do not change while writeMu is held
	lastTerm uint64   // of the segment's last entry
	w        *window  // reads the segment
	start    proven   // where proveBounds begins
}

// proven is a place in a segment to which sound headers have led from the start of the segment.
type proven struct {
	seg         *segment
	truncations uint64 // value of Log.truncations
	off         int64
	next, term  uint64 // the index of the entry at off, and the term of the one before it
}

// provenBefore returns where the proof for a record with a damaged header begins. That is the record
// itself if the previous repair has ended there. Otherwise a range of damaged entries would read the
// segment once for each entry. The caller holds writeMu.
func (l *Log) provenBefore(p *repair) proven {
	if last := l.proven; last.seg == p.seg && last.off == p.off && last.truncations == l.truncations.Load() {
		return last
	}
	return proven{off: headerSize, next: p.seg.First, term: p.seg.PrevTerm}
}

// newRepair finds the segment, and checks everything that can be checked without reading. The
// caller holds dropMu and writeMu.
func (l *Log) newRepair(at Location, e *Entry) (*repair, error) {
	sum := checksum(e.Payload) // before taking mu, because it takes time
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.findLocked(at.Segment)
	if i < 0 {
		return nil, fmt.Errorf("repair entry %d: %w", e.Index, ErrDropped)
	}
	s := l.segs[i]
	p := &repair{e: e, sum: sum, off: at.Offset, end: at.Offset + s.sizeOf(e), seg: s, lastTerm: l.lastTerm}
	if i+1 < len(l.segs) {
		p.lastTerm = l.segs[i+1].PrevTerm
	}
	switch {
	case s.First != at.Segment:
		return nil, p.refuse("no segment begins with entry %d", at.Segment)
	case e.Index < s.First || e.Index > s.last:
		return nil, p.refuse("segment %d has the entries %d to %d", s.First, s.First, s.last)
	case at.Offset < headerSize || at.Offset >= s.end:
		return nil, p.refuse("there are no records at this offset")
	case len(e.Data) > MaxData || len(e.Payload) > MaxPayload:
		return nil, p.refuse("%d bytes of data and %d of payload are too long", len(e.Data), len(e.Payload))
	case e.Summed && e.Sum != p.sum:
		return nil, p.refuse("the payload does not match its checksum")
	}
	return p, nil
}

func (p *repair) refuse(why string, args ...any) error {
	return fmt.Errorf("repair entry %d at segment %d, offset %d: %w: %s",
		p.e.Index, p.seg.First, p.off, ErrRange, fmt.Sprintf(why, args...))
}

// head encodes the record without its payload.
func (p *repair) head(synced uint64) []byte {
	r := record{
		payloadSum: p.sum,
		payloadLen: uint32(len(p.e.Payload)),
		dataLen:    uint16(len(p.e.Data)),
		typ:        p.e.Type,
		index:      p.e.Index,
		term:       p.e.Term,
		synced:     synced,
	}
	b := make([]byte, recordHeader+len(p.e.Data))
	r.put(b, p.seg.ID, p.off, p.e.Data)
	return b
}

// firstToWrite returns the offset from which on the record must be written: its start, the start of
// its payload, or its end if it is sound.
func (p *repair) firstToWrite() (from int64, err error) {
	w := p.w
	r, err := w.header(&p.seg.Header, p.off)
	if errors.Is(err, errFlags) {
		return 0, p.refuse("%v", err) // the record may be sound for a newer kingbus
	}
	if isBad(err) || err == nil && p.forged(&r) {
		p.encrypt(nil)
		return p.off, p.proveBounds()
	}
	if err != nil {
		return 0, fmt.Errorf("repair entry %d: %w", p.e.Index, err)
	}
	b, err := w.at(p.off, recordHeader+int(r.dataLen))
	if err != nil {
		return 0, fmt.Errorf("repair entry %d: %w", p.e.Index, err)
	}
	p.encrypt(b[recordHeader:])
	if !bytes.Equal(b, p.head(r.synced)) {
		return 0, p.refuse("entry %d of term %d is in this place, which is another one", r.index, r.term)
	}
	payload := p.off + int64(len(b))
	sum, err := w.sum(payload, int64(r.payloadLen))
	if err != nil && !errors.Is(err, errUnreadable) {
		return 0, fmt.Errorf("repair entry %d: %w", p.e.Index, err)
	}
	if err == nil && sum == p.sum {
		return p.end, nil
	}
	return payload, nil
}

// proveBounds proves that a record whose header is damaged begins and ends where e would.
func (p *repair) proveBounds() error {
	s, e, w := p.seg, p.e, p.w
	off, next, term := p.start.off, p.start.next, p.start.term
	for off < p.off {
		r, err := w.header(&s.Header, off)
		if err == nil && r.index != next {
			err = errOrder
		}
		if isBad(err) {
			at := Location{Segment: s.First, Offset: off}
			first := &CorruptError{File: s.name, Offset: off, At: at, Index: next, Err: err}
			return fmt.Errorf("%w: %w", p.refuse("an entry before it is corrupted too and "+
				"must be repaired first"), first)
		}
		if err != nil {
			return fmt.Errorf("repair entry %d: %w", e.Index, err)
		}
		off, next, term = off+r.size(), next+1, r.term
	}
	if off != p.off || next != e.Index {
		return p.refuse("entry %d begins at offset %d", next, off)
	}
	r, found, ok, err := w.search(&s.Header, p.off+1, e.Index, errFlags)
	if err != nil {
		return fmt.Errorf("repair entry %d: %w", e.Index, err)
	}
	if !ok {
		r, found = record{index: s.last + 1, term: p.lastTerm}, s.end
	}
	if r.index <= e.Index || r.index > s.last+1 {
		return p.refuse("entry %d is at offset %d", r.index, found)
	}
	switch more := int64(r.index - e.Index - 1); {
	case more == 0 && p.end != found:
		return p.refuse("it would end at offset %d, but the corrupted record ended at %d", p.end, found)
	case p.end > found-more*recordHeader:
		return p.refuse("it would end at offset %d, which leaves no room for %d more corrupted "+
			"entries before offset %d",
			p.end, more, found)
	case e.Term < term || e.Term > r.term || e.Index == s.last && e.Term != p.lastTerm:
		return p.refuse("its term is %d, but those of its neighbours are %d and %d", e.Term, term, r.term)
	}
	return nil
}

// write writes the record from the offset that firstToWrite returned, durably.
func (p *repair) write(from int64) error {
	bufs := [][]byte{p.e.Payload}
	if from == p.off {
		bufs = [][]byte{p.head(headerSize), p.e.Payload}
	}
	if err := p.w.f.overwrite(from, p.end); err != nil {
		return err
	}
	if _, err := p.w.f.f.WritevAt(bufs, from); err != nil {
		return err
	}
	return p.w.f.f.SyncData()
}

// verify reads the record back from the disk.
func (p *repair) verify() error {
	f := p.w.f.f
	err := f.DropCache()
	if err == nil {
		_, err = newWindow(f, p.seg.end).record(&p.seg.Header, p.off, p.e.Index, p.e.Term)
	}
	if isBad(err) {
		at := Location{Segment: p.seg.First, Offset: p.off}
		err = fmt.Errorf("read back what was just written: %w: %w", ErrRefused, err)
		err = &CorruptError{File: p.seg.name, Offset: p.off, At: at, Index: p.e.Index, Err: err}
	}
	if err != nil {
		return fmt.Errorf("repair entry %d: %w", p.e.Index, err)
	}
	return nil
}
