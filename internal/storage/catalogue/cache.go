package catalogue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"time"

	"kingbus/internal/base/ephemeral"
	"kingbus/internal/base/notify"
	"kingbus/internal/storage/archive"
)

const (
	// pieceSize is the size in bytes of the pieces of files in the cache: that of a frame of the archive. A
	// piece ends at the first frame after that size, so it may be up to twice as large.
	pieceSize = 16 << 20
	// ahead is how many pieces are fetched for a reader, with the one in which it is.
	ahead = 3
	// maxFetches limits how many files are read from the archive at the same time.
	maxFetches = 4
	// silence is how long the store may send nothing before the request is sent again.
	silence = 30 * time.Second
	// linger is how long pieces stay in memory after the last reader.
	linger = 10 * time.Second
	// A fetch that has failed is repeated after firstRetry, and then after twice the last delay.
	firstRetry, lastRetry = time.Second / 4, 30 * time.Second
)

// cache keeps pieces of archived files on disk, for all readers of a node. It fetches the piece in
// which a reader is, and the next few. While readers use only a part of the cache, the pieces that
// were not used for the longest time make room.
//
// Writing them takes more processor time than everything else. So what a single reader needs stays in
// memory, and goes when the reader has passed it.
//
// A reader that begins in the middle of a file may be a search. Each of its first pieces is fetched
// alone, and goes to the disk. A restore then finds the ends of its replay there, and reads no byte
// twice.
//
// Any other fetch reads from the archive as long as a reader wants the next piece. Most pieces begin at a
// frame, so that a later fetch can begin there. A few fetches may wait for slow readers.
type cache struct {
	piece uint64 // pieceSize, except in tests
	read  func(ctx context.Context, f archive.File, span archive.Span) (io.ReadCloser, uint64, error)
	dir   string
	limit func() uint64 // present limit in bytes
	log   *slog.Logger
	// patient is Config.Patient.
	patient bool
	encrypt bool // Config.Encrypt

	ctx     context.Context // ends when the cache closes
	stop    context.CancelFunc
	fetches sync.WaitGroup

	mu       sync.Mutex
	copies   map[string]*fileCopy // by the name of the object
	cursors  map[*cursor]struct{}
	stored   []*piece // those that are there, or have room
	size     uint64   // total size of those on disk
	held     uint64   // total size of those in memory
	spare    [][]byte // blocks of memory for the next pieces
	clock    uint64   // counts uses
	created  uint64   // numbers the files of the pieces
	fetching int
	paused   int // fetches that wait for a reader
	// starving reports that a reader waits because there are too many fetches.
	starving bool
	idle     *time.Timer      // frees the memory; nil before the first reader has ended
	moved    notify.Broadcast // a reader is in another piece or has ended, or a fetch has
}

// fileCopy is the copy of an archived file, of which only some pieces are there.
type fileCopy struct {
	file    archive.File
	pieces  []*piece
	changed notify.Broadcast // there is more of a piece, or a fetch has failed

	// Guarded by cache.mu.
	users int   // cursors
	err   error // why the last fetch failed
	delay time.Duration
	retry time.Time
	// format and previous are the first two events of the file: see cursor.head.
	format, previous []byte
}

type piece struct {
	from, to uint64 // positions in the binlog file
	frame    bool   // the archive can be read from here

	// Guarded by cache.mu. Only the fetch changes have while the piece is busy.
	have uint64 // end of the bytes that are there
	data space  // nil if there is no room for it yet
	busy bool   // a fetch writes it
	pins int    // how many goroutines read data
	used uint64 // clock at the last use
	of   *fileCopy
	i    int // index in of.pieces
	// sought means that it was fetched alone: see cursor.alone. Nothing after it is read ahead until
	// the reader leaves it, because a replay ends where its plan has searched.
	sought bool
	until  uint64 // where the request of its fetch ends
}

func newCache(dir string, log *slog.Logger) (*cache, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, fmt.Errorf("empty the cache of the archive: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the cache of the archive: %w", err)
	}
	c := &cache{dir: dir, log: log, copies: map[string]*fileCopy{}, cursors: map[*cursor]struct{}{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c, nil
}

func (c *cache) close() error {
	c.mu.Lock()
	c.stop()
	if c.idle != nil {
		c.idle.Stop()
	}
	c.mu.Unlock()
	c.fetches.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.stored {
		_ = p.data.Close() // the folder is removed
	}
	c.stored = nil
	return os.RemoveAll(c.dir)
}

// cut divides a file into pieces. They begin at frames, except inside a frame that is larger than a
// piece.
func cut(of *fileCopy, size uint64) (all []*piece) {
	end := func(pos uint64) {
		if len(all) > 0 {
			all[len(all)-1].to = pos
		}
	}
	begin := func(pos uint64, frame bool) {
		end(pos)
		all = append(all, &piece{from: pos, have: pos, frame: frame, of: of, i: len(all)})
	}
	begin(0, true)
	last := uint64(0) // the frame before the next one
	next := func(pos uint64, frame bool) {
		began := all[len(all)-1].from
		if pos-began >= 2*size && last > began {
			begin(last, true)
			began = last
		}
		for ; pos-began >= 2*size; began += size {
			begin(began+size, false)
		}
		if frame && pos-began >= size {
			begin(pos, true)
		}
		last = pos
	}
	for _, f := range of.file.Frames {
		next(f.Pos, true)
	}
	next(of.file.Size, false)
	end(of.file.Size)
	return all
}

// at returns the index of the piece that has a position.
func (f *fileCopy) at(pos uint64) int {
	return sort.Search(len(f.pieces), func(i int) bool { return f.pieces[i].to > pos })
}

func (c *cache) copyOf(f archive.File) *fileCopy {
	of := c.copies[f.Object]
	if of == nil {
		of = &fileCopy{file: f}
		of.pieces = cut(of, c.piece)
		c.copies[f.Object] = of
	}
	of.users++
	return of
}

// forget removes a copy that nobody uses and that has no piece.
func (c *cache) forget(f *fileCopy) {
	if f.users == 0 && !slices.ContainsFunc(f.pieces, func(p *piece) bool { return p.data != nil || p.busy }) {
		delete(c.copies, f.file.Object)
	}
}

// schedule starts fetches for the pieces that are missing: first those for which readers wait. The
// caller holds the lock.
func (c *cache) schedule() {
	c.starving = false
	if c.ctx.Err() != nil {
		return
	}
	readers := make([]*cursor, 0, len(c.cursors))
	for u := range c.cursors {
		readers = append(readers, u)
	}
	slices.SortFunc(readers, func(a, b *cursor) int { return int(a.since) - int(b.since) })
	now := time.Now()
	for after := range ahead {
		for _, u := range readers {
			p := u.piece(after)
			if p == nil || p.have == p.to || p.busy || p.coming() || now.Before(p.of.retry) {
				continue
			}
			if c.fetching == maxFetches {
				c.starving = after == 0
				return
			}
			c.start(p, after, u.alone && u.seeks)
		}
	}
}

// start starts a fetch at a piece, if there is room for it. after is that of begin.
func (c *cache) start(p *piece, after int, sought bool) {
	if !c.begin(p, after, sought) {
		return
	}
	// The request ends before the next piece that is there. A store sends megabytes that nobody has
	// read yet, and they would be lost.
	p.until = p.to
	for _, next := range p.of.pieces[p.i+1:] {
		if next.frame && (sought || next.data != nil) {
			break
		}
		p.until = next.to
	}
	c.fetching++
	c.fetches.Go(func() { c.fetch(p) })
}

// prefetch fetches the piece at a position for a reader that will soon begin there. It leaves room
// for the fetches of readers that wait.
func (c *cache) prefetch(f archive.File, pos uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	of := c.copyOf(f)
	of.users--
	defer c.forget(of)
	if pos >= f.Size || c.ctx.Err() != nil || c.fetching >= maxFetches-1 || of.err != nil {
		return
	}
	if p := of.pieces[of.at(pos)]; p.data == nil && !p.busy && !p.coming() {
		c.start(p, ahead-1, true)
	}
}

// coming reports whether a fetch will soon come to the piece.
func (p *piece) coming() bool {
	for i := p.i - 1; i >= 0 && p.i-i <= ahead; i-- {
		switch q := p.of.pieces[i]; {
		case q.busy:
			return q.until > p.from
		case q.have == q.to:
			return false
		}
	}
	return false
}

// distance returns how many pieces are between the piece and the nearest reader before it. It
// returns ahead if no reader needs the piece.
func (c *cache) distance(p *piece) int {
	for after := range ahead {
		for u := range c.cursors {
			if u.piece(after) == p {
				return after
			}
		}
	}
	return ahead
}

// begin prepares a piece for its fetch. It returns false if there is no room. after is the distance
// to a reader that needs it.
func (c *cache) begin(p *piece, after int, sought bool) bool {
	if p.data != nil {
		p.busy = true
		return true
	}
	size, alone := p.to-p.from, len(c.cursors) == 1
	if sought && size <= c.limit() {
		alone = alone && !c.roomOnDisk(size, after)
	}
	switch {
	case alone && c.roomInMemory(size, after):
		p.data = c.newMemory(size)
		c.held += size
	case alone && after > 0: // the reader must go on first
		return false
	default:
		if !c.roomOnDisk(size, after) {
			if len(c.stored) == 0 {
				c.failed(p.of, errors.New("the disk of this node is too full for it"))
			}
			return false
		}
		c.created++
		name := filepath.Join(c.dir, fmt.Sprintf("%s.%d", p.of.file.Name, c.created))
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			c.failed(p.of, fmt.Errorf("write the cache of the archive: %w", err))
			return false
		}
		p.data = f
		if c.encrypt {
			p.data = ephemeral.Encrypt(f)
		}
		c.size += size
	}
	c.clock++
	p.busy, p.used, p.sought = true, c.clock, sought
	c.stored = append(c.stored, p)
	return true
}

// evict removes the piece of a kind that is needed last. It must be needed later than a piece at the given
// distance. evict returns false if there is none.
func (c *cache) evict(after int, kind func(*piece) bool) bool {
	found, far := -1, after
	for i, p := range c.stored {
		if p.busy || p.pins > 0 || !kind(p) {
			continue
		}
		if d := c.distance(p); d > far || d == far && found >= 0 && p.used < c.stored[found].used {
			found, far = i, d
		}
	}
	if found < 0 {
		return false
	}
	c.remove(found)
	return true
}

// remove removes the data of a piece.
func (c *cache) remove(i int) {
	p := c.stored[i]
	c.stored = slices.Delete(c.stored, i, i+1)
	switch data := p.data.(type) {
	case *memory:
		c.held -= p.to - p.from
		c.spare = append(c.spare, data.blocks...)
	case ephemeral.File:
		c.size -= p.to - p.from
		if err := errors.Join(data.Close(), os.Remove(data.Name())); err != nil {
			c.log.Warn("cannot remove a file from the cache of the archive", "error", err)
		}
	}
	p.data, p.have, p.sought = nil, p.from, false
	c.forget(p.of)
}

// rest frees the memory some time after the last reader. The caller holds the lock.
func (c *cache) rest() {
	switch {
	case len(c.cursors) > 0 || c.ctx.Err() != nil:
	case c.idle == nil:
		c.idle = time.AfterFunc(linger, c.freeMemory)
	default:
		c.idle.Reset(linger)
	}
}

func (c *cache) freeMemory() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.cursors) > 0 {
		return
	}
	for c.evict(0, inMemory) {
	}
	c.spare = nil
}

// failed records why a file cannot be fetched now, and tries again later.
func (c *cache) failed(f *fileCopy, err error) {
	f.err = err
	f.delay = min(max(2*f.delay, firstRetry), lastRetry)
	f.retry = time.Now().Add(f.delay)
	time.AfterFunc(f.delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.schedule()
	})
	f.changed.Notify()
}

// fetch fetches pieces, beginning with p, as long as readers need them.
func (c *cache) fetch(p *piece) {
	err := c.fill(&p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fetching--
	switch {
	case err == nil:
		p.of.err, p.of.delay = nil, 0
	case c.ctx.Err() != nil:
		p.busy = false
		p.of.changed.Notify()
	default:
		p.busy = false
		c.log.Warn("cannot read from the archive; trying again", "file", p.of.file.Name, "error", err)
		c.failed(p.of, err)
	}
	c.forget(p.of)
	c.rest()
	c.moved.Notify() // the last piece can make room now
	c.schedule()
}

// fill reads the file of the piece at *next from there on. *next is the piece that it has reached.
func (c *cache) fill(next **piece) error {
	p := *next
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	watch := time.AfterFunc(silence, func() {
		if !c.patient {
			cancel(fmt.Errorf("the store has sent nothing for %s", silence))
		}
	})
	defer watch.Stop()
	explain := func(err error) error {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%s ends too early in the archive: %w", p.of.file.Name, io.ErrUnexpectedEOF)
		}
		return err
	}
	r, from, err := c.read(ctx, p.of.file, archive.Span{From: p.have, To: p.until})
	if err != nil {
		return explain(err)
	}
	defer func() { _ = r.Close() }() // nothing was written
	b := make([]byte, 256<<10)
	for at := from; ; {
		until := p.to
		if at < p.have {
			until = p.have // these bytes are there already, or nobody needs them
		}
		into := b
		if m, is := p.data.(*memory); is && at >= p.have {
			into = m.at(at - p.from)
		}
		n, err := r.Read(into[:min(uint64(len(into)), until-at)])
		watch.Reset(silence)
		if at >= p.have && n > 0 {
			if f, is := p.data.(ephemeral.File); is {
				if _, err := f.WriteAt(b[:n], int64(at-p.from)); err != nil {
					return fmt.Errorf("write the cache of the archive: %w", err)
				}
			}
			c.mu.Lock()
			p.have += uint64(n)
			c.mu.Unlock()
			p.of.changed.Notify()
		}
		if at += uint64(n); at == p.to {
			watch.Stop()
			if p = c.proceed(p); p == nil {
				return nil
			}
			*next = p
			watch.Reset(silence)
			continue
		}
		if err != nil {
			return explain(err)
		}
	}
}

// proceed ends the fetch of a piece. It returns the next one if the fetch continues there, or nil.
func (c *cache) proceed(done *piece) *piece {
	c.mu.Lock()
	defer c.mu.Unlock()
	done.busy = false
	if done.to == done.until {
		return nil
	}
	p := done.of.pieces[done.i+1]
	for c.ctx.Err() == nil && !p.busy && p.have == p.from && (!c.starving || !p.frame) {
		p.until = done.until
		if after := c.distance(p); after < ahead && c.begin(p, after, false) {
			return p
		}
		if p.frame && c.paused >= maxFetches/2 || c.paused == maxFetches || !c.followed(p) {
			break
		}
		// To continue inside a frame later, a fetch would have to read the whole frame again. At a
		// frame, it would lose the megabytes that the store has sent already.
		moved := c.moved.Wait()
		p.busy = true
		c.fetching--
		c.paused++
		c.schedule()
		c.mu.Unlock()
		select {
		case <-moved:
		case <-c.ctx.Done():
		}
		c.mu.Lock()
		c.fetching++
		c.paused--
		p.busy = false
	}
	return nil
}

// followed reports whether a reader is before the piece in its file.
func (c *cache) followed(p *piece) bool {
	for u := range c.cursors {
		if u.file == p.of && u.i >= 0 && u.i < p.i {
			return true
		}
	}
	return false
}
