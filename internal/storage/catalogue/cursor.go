package catalogue

import (
	"errors"
	"fmt"
	"time"

	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

// cursor is the place of a reader in an archived file.
type cursor struct {
	cache *cache
	file  *fileCopy
	after *fileCopy // the next file, if it comes from the archive, too

	// Guarded by cache.mu.
	i      int
	since  uint64 // clock when the reader began to wait; 0 = it does not
	alone  bool   // nothing is read ahead, because the reader may need only one or two pieces
	last   int    // the last piece in which it is alone; -1 while it looks for its place
	middle bool   // the reader begins in the middle of this file, as searches do
	seeks  bool   // it may be a search: see follow
}

// open returns a cursor in a file. after is the next file to read ahead; it may be nil.
func (c *cache) open(f archive.File, after *archive.File, middle bool) *cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := &cursor{cache: c, file: c.copyOf(f), middle: middle, seeks: middle, alone: true, i: -1, last: -1}
	if after != nil {
		u.after = c.copyOf(*after)
	}
	c.cursors[u] = struct{}{}
	return u
}

// close ends the cursor. It is idempotent.
func (u *cursor) close() {
	c := u.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, open := c.cursors[u]; !open {
		return
	}
	delete(c.cursors, u)
	for _, f := range []*fileCopy{u.file, u.after} {
		if f != nil {
			f.users--
			c.forget(f)
		}
	}
	c.rest()
	c.moved.Notify()
	c.schedule()
}

// begin says that the reader has found its place. The next pieces are fetched as soon as it leaves
// the first one, or the first two in the middle of a file. A search seldom does.
func (u *cursor) begin(pos uint64) {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	u.last = u.file.at(pos)
	if u.middle {
		u.last++
	}
}

// search says that the reader is a search, even if it begins with the file.
func (u *cursor) search() {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	u.middle, u.seeks = true, true
}

// head returns what another reader has passed to keepHead, or nil.
func (u *cursor) head() (format, previous []byte) {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	return u.file.format, u.file.previous
}

// keepHead keeps the first two events of the file, as long as the cache has a piece of it.
func (u *cursor) keepHead(format, previous []byte) {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	u.file.format, u.file.previous = format, previous
}

// readAhead fetches the next pieces from now on.
func (u *cursor) readAhead() {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	u.alone = false
	u.cache.schedule()
}

// follow takes over from the cursor in the previous file. The first piece is fetched alone if the
// reader may still be a search.
func (u *cursor) follow(previous *cursor) {
	u.cache.mu.Lock()
	defer u.cache.mu.Unlock()
	u.seeks = previous.middle && previous.alone
	u.alone, u.last = u.seeks, 0
	u.cache.schedule()
}

// piece returns the piece that the reader needs after some others, or nil.
func (u *cursor) piece(after int) *piece {
	if u.i < 0 || after > 0 && u.alone {
		return nil
	}
	for before := range after {
		if p := u.numbered(u.i + before); p == nil || p.sought {
			return nil
		}
	}
	return u.numbered(u.i + after)
}

// numbered returns a piece of the file, or nil. The numbers continue in the next file.
func (u *cursor) numbered(i int) *piece {
	switch {
	case i < len(u.file.pieces):
		return u.file.pieces[i]
	case u.after != nil && i-len(u.file.pieces) < len(u.after.pieces):
		return u.after.pieces[i-len(u.file.pieces)]
	}
	return nil
}

// read reads from a position of the file as much as is there, up to the length of b. If there is
// nothing, the error is *Pending. It makes pos the place of the reader.
func (u *cursor) read(b []byte, pos uint64) (n int, err error) {
	c, f := u.cache, u.file
	for n < len(b) && pos < f.file.Size {
		c.mu.Lock()
		i := f.at(pos)
		if n == 0 && u.i != i {
			u.i, u.alone = i, u.alone && (u.last < 0 || i <= u.last)
			c.moved.Notify()
			c.schedule()
		}
		p := f.pieces[i]
		c.clock++
		p.used = c.clock
		if pos >= p.have {
			defer c.mu.Unlock()
			if n > 0 {
				return n, nil
			}
			return 0, u.await()
		}
		u.since = 0
		p.pins++
		part := b[n:min(uint64(len(b)), uint64(n)+p.have-pos)]
		c.mu.Unlock()
		_, err := p.data.ReadAt(part, int64(pos-p.from))
		c.mu.Lock()
		p.pins--
		c.mu.Unlock()
		if err != nil {
			return n, fmt.Errorf("read the cache of the archive: %w", err)
		}
		n += len(part)
		pos += uint64(len(part))
	}
	return n, nil
}

// await returns the error for a reader that needs more. The caller holds the lock.
func (u *cursor) await() error {
	c, f := u.cache, u.file
	if c.ctx.Err() != nil {
		return stream.ErrClosed
	}
	if errors.Is(f.err, store.ErrNotFound) && time.Now().Before(f.retry) {
		return fmt.Errorf("%w: %w", stream.ErrPurgedAway, f.err)
	}
	if u.since == 0 {
		u.since = c.clock
	}
	p := &Pending{Ready: f.changed.Wait(), Err: f.err, far: Progress{f.file.Name, f.pieces[u.i].have, f.file.Size}}
	p.Patient = c.patient && f.err == nil
	c.schedule()
	return p
}
