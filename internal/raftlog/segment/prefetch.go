package segment

import (
	"io"

	"kingbus/internal/raftlog/vfs"
)

// AllowPrefetch sets whether the Reader may begin to read ahead past the page cache. That suits many
// bytes that are rarely read twice: filling the cache costs more than sending them does. A prefetch
// that has begun continues to the end of its segment.
//
// The Reader still uses the cache if that has the bytes. It also does so while other Readers read,
// because each of them would otherwise read the disk.
func (r *Reader) AllowPrefetch(allowed bool) { r.prefetch.allowed = allowed }

// prefetchAfter is how many bytes a Reader must have read alone before it prefetches.
const prefetchAfter = 4 << 20

// prefetch is the state of a Reader for reading ahead.
type prefetch struct {
	allowed bool
	bytes   io.ReadCloser // of the segment from next on; nil if the Reader does not prefetch
	next    int64         // 0 if those bytes may be outdated
	end     int64
	alone   int64 // bytes read since another Reader has read, or since prefetching was refused
}

// readFile reads the segment like ReadAt. If prefetching fails, it reads the same bytes from the
// file, so errors are always those of the file.
func (r *Reader) readFile(b []byte, off int64) (int, error) {
	p := &r.prefetch
	if r.l.lastReader.Swap(r) != r {
		p.alone = 0
	}
	if p.alone == 0 || p.next != off {
		r.stopPrefetch()
	}
	if p.allowed && p.bytes == nil && p.alone >= prefetchAfter && !r.startPrefetch(off) {
		p.alone = 0
	}
	if p.bytes != nil {
		_, err := io.ReadFull(p.bytes, b)
		p.next += int64(len(b))
		if err != nil || p.next == p.end {
			r.stopPrefetch()
		}
		if err == nil {
			return len(b), nil
		}
		p.alone = 0
	}
	p.alone += int64(len(b))
	return (&blocks{f: r.file}).ReadAt(b, off)
}

// startPrefetch begins to read the rest of the segment ahead. It reports whether it has begun.
func (r *Reader) startPrefetch(off int64) bool {
	file, can := r.file.(vfs.Prefetcher)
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
	p.bytes, p.next, p.end = file.Prefetch(off, r.limit), off, r.limit
	r.l.prefetching.Store(p.bytes != nil)
	return p.bytes != nil
}

// stopPrefetch may wait for the disk, so the caller must not hold l.mu.
func (r *Reader) stopPrefetch() {
	if p := &r.prefetch; p.bytes != nil {
		_ = p.bytes.Close() // only read
		p.bytes = nil
		r.l.prefetching.Store(false)
	}
}

// discard forgets all bytes that were read ahead, so that the next record comes from the disk.
func (r *Reader) discard() { r.buf, r.base, r.prefetch.next = r.buf[:0], r.off, 0 }
