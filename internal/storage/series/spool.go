package series

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"kingbus/internal/base/ephemeral"
	"kingbus/internal/raftlog/vfs"
)

const (
	// maxSpool holds four files of the size at which servers rotate by default.
	maxSpool = 4 << 30
	minSpool = 16 << 20
	// spoolShare is the inverse of the most that a spool takes of the free space. A server may use the same disk.
	spoolShare = 4
)

// errOverwritten means that a Spool no longer has some bytes.
var errOverwritten = errors.New("the temporary copy no longer has this part")

// Spool keeps the bytes that a Series has verified last, so that its readers need not fetch them again. Its file is
// encrypted and has no name, so it disappears with the process. When it is full, new bytes replace the oldest.
type Spool struct {
	file    ephemeral.File // its offsets never repeat, so no part of the key stream is used twice
	out     *bufio.Writer
	size    int64
	written int64
	failed  bool // a write has failed, so the spool has nothing
}

// NewSpool creates a spool in a directory. The reserve does not count as free space.
func NewSpool(dir string, reserve uint64) (*Spool, error) {
	space, err := (vfs.OS{}).Space(dir)
	if err != nil {
		return nil, err
	}
	size := spoolSize(space.Free, reserve)
	if size < minSpool {
		return nil, fmt.Errorf("%s has too little free space for a copy of the binlog", dir)
	}
	return newSpool(dir, size)
}

func spoolSize(free, reserve uint64) int64 {
	return int64(min((free-min(free, reserve))/spoolShare, maxSpool))
}

func newSpool(dir string, size int64) (*Spool, error) {
	f, err := os.CreateTemp(dir, ".binlog-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	s := &Spool{size: size}
	s.file = ephemeral.Encrypt(ring{f, s.size})
	s.out = bufio.NewWriterSize(io.NewOffsetWriter(s.file, 0), 2*pointDistance)
	return s, nil
}

// Close frees the space on the disk.
func (s *Spool) Close() error { return s.file.Close() }

// Write never fails, because the Origin still has the bytes. flush notices an error.
func (s *Spool) Write(p []byte) (int, error) {
	_, _ = s.out.Write(p)
	s.written += int64(len(p))
	return len(p), nil
}

// forget takes back the bytes that have not reached the file yet. That saves the work for most unneeded ones.
func (s *Spool) forget() {
	if _, err := s.out.Write(nil); err == nil { // Reset would hide the error from flush
		s.written -= int64(s.out.Buffered())
		s.out.Reset(io.NewOffsetWriter(s.file, s.written))
	}
}

// flush makes the written bytes readable. After an error, it frees the space, because the disk may be full.
func (s *Spool) flush() {
	if !s.failed && s.out.Flush() != nil {
		s.failed = true
		_ = s.Close() // its content is not needed any more
	}
}

// has reports whether the bytes from an offset on can be read.
func (s *Spool) has(off int64) bool { return !s.failed && off >= s.written-s.size }

// ReadAt implements io.ReaderAt. Errors: errOverwritten.
func (s *Spool) ReadAt(p []byte, off int64) (int, error) {
	if !s.has(off) {
		return 0, errOverwritten
	}
	return s.file.ReadAt(p, off)
}

// ring is a file whose offsets wrap around.
type ring struct {
	*os.File
	size int64
}

func (r ring) ReadAt(p []byte, off int64) (int, error)  { return r.each(r.File.ReadAt, p, off) }
func (r ring) WriteAt(p []byte, off int64) (int, error) { return r.each(r.File.WriteAt, p, off) }

func (r ring) each(do func([]byte, int64) (int, error), p []byte, off int64) (done int, err error) {
	for done < len(p) && err == nil {
		at := (off + int64(done)) % r.size
		var n int
		n, err = do(p[done:min(int64(len(p)), int64(done)+r.size-at)], at)
		done += n
	}
	return done, err
}

// extent is a part of a binlog file between two boundaries, and its offset in the spool.
type extent struct {
	from, to uint64
	offset   int64
}

// spooled returns the bytes of a file from a position up to the boundary end. If the spool lacks that position, it
// returns nil, and the boundary up to which the Origin must be read.
func (s *Series) spooled(f *file, pos uint64) (_ io.Reader, end uint64) {
	for _, e := range f.extents {
		switch at := e.offset + int64(pos-e.from); {
		case pos < e.from:
			return nil, e.from
		case pos < e.to && s.cfg.Spool.has(at):
			return io.NewSectionReader(s.cfg.Spool, at, int64(e.to-pos)), e.to
		}
	}
	return nil, f.end
}
