package segment

import "kingbus/internal/raftlog/vfs"

// AllowPrefetch sets whether the Reader may begin to read ahead past the page cache. That suits many
// bytes that are rarely read twice: filling the cache costs more than sending them does. It does not
// end a prefetch that has begun.
//
// The Reader still uses the cache if that has the bytes. It also does so while other Readers read,
// because each of them would otherwise read the disk.
func (r *Reader) AllowPrefetch(allowed bool) { r.prefetch.allowed = allowed }

// prefetchAfter is how many bytes a Reader must have read alone before it prefetches.
const prefetchAfter = 4 << 20

// prefetch is the state of a Reader for reading ahead.
type prefetch struct {
	allowed bool
	alone   int64 // bytes read since another Reader has read, or since prefetching has failed

	// While file is not nil, the Reader's buffer belongs to it, and has only whole, verified records.
	file vfs.Uncached
	next int64 // offset of the next records; 0 if they may be outdated
	// records is unbuffered. So when the Reader receives a view, it has finished with the one before.
	records chan []byte
	stop    chan struct{}
}

// beginRead is called before the Reader gets bytes from the disk. It notes whether another one has read.
func (r *Reader) beginRead() {
	if r.l.lastReader.Swap(r) != r {
		r.prefetch.alone = 0
	}
}

// takePrefetched puts the record at r.off into the buffer, or else ends the prefetch. The Reader then
// reads the file itself, so errors are always those of the file.
func (r *Reader) takePrefetched() {
	p := &r.prefetch
	due := func() bool { return p.allowed && p.alone >= prefetchAfter }
	if p.file == nil && !due() || p.file != nil && r.off < r.base+int64(len(r.buf)) {
		return
	}
	r.beginRead()
	if p.alone == 0 || p.next != r.off {
		r.stopPrefetch()
	}
	if p.file != nil || due() && r.startPrefetch() {
		if b, ok := <-p.records; ok {
			r.buf, r.base, p.next = b, r.off, r.off+int64(len(b))
			return
		}
		r.stopPrefetch()
	}
	p.alone = 0
}

// startPrefetch begins to read the rest of the segment ahead. It reports whether it has begun.
func (r *Reader) startPrefetch() bool {
	bypasser, can := r.file.(vfs.Bypasser)
	if !can {
		return false
	}
	r.l.mu.Lock()
	sealed := r.seg.sealed // a direct read of the active segment would lock out appends
	r.l.mu.Unlock()
	if !sealed || !r.l.prefetching.CompareAndSwap(false, true) {
		return false
	}
	p := &r.prefetch
	// The middle stands for the rest, because the kernel may have read its beginning ahead.
	if p.file = bypasser.Bypass((r.off + r.limit) / 2); p.file == nil {
		r.l.prefetching.Store(false)
		return false
	}
	p.records, p.stop = make(chan []byte), make(chan struct{})
	go p.run(r.seg.ID, r.off, r.limit)
	return true
}

// run sends the records between two offsets of a segment. It ends at the first one that it cannot read
// or verify.
func (p *prefetch) run(id uint64, off, end int64) {
	defer close(p.records)
	for want := int64(vfs.MaxView); off < end; {
		b, err := p.file.View(off, int(min(want, end-off)))
		if err != nil {
			return
		}
		n, next := wholeRecords(b, id, off)
		if n == 0 {
			return
		}
		select {
		case p.records <- b[:n:n]:
		case <-p.stop:
			return
		}
		off, want = off+n, vfs.MaxView
		if next >= readBuffer { // a part of the record after it would have to be read again
			want = min(want, next+skipBuffer)
		}
	}
}

// wholeRecords returns the length of the verified records at the beginning of b, and the size of the
// next record if its header is there. b begins at off.
func wholeRecords(b []byte, id uint64, off int64) (n, next int64) {
	for {
		rec, err := decodeRecord(b[n:], id, off+n)
		if err != nil {
			return n, 0
		}
		if rec.size() > int64(len(b))-n || !rec.matches(b[n:n+rec.size()]) {
			return n, rec.size()
		}
		n += rec.size()
	}
}

// stopPrefetch may wait for the disk, so the caller must not hold l.mu.
func (r *Reader) stopPrefetch() {
	p := &r.prefetch
	if p.file == nil {
		return
	}
	close(p.stop)
	for range p.records {
		continue
	}
	p.file.Close()
	p.file, r.buf = nil, nil
	r.l.prefetching.Store(false)
}

// discard forgets all bytes that were read ahead, so that the next record comes from the disk.
func (r *Reader) discard() { r.buf, r.base, r.prefetch.next = r.buf[:0], r.off, 0 }
