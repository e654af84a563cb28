package series

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
)

// A server does not stop at the end of a file. Until a dump is closed, it sends some MB that nobody reads, and
// a search goes through the files backwards. So a Series fetches small files in runs, with one dump for each run.
const (
	// firstRun and largestRun limit the bytes of a run. Runs grow, because a caller may need only the newest files.
	firstRun, largestRun = 4 << 20, 64 << 20
	runGrowth            = 4
	// smallFile is the size up to which a whole file costs little more than a dump for its head.
	smallFile = 8 << 20
)

// Continuer is what Origin.Open returns if it can go on with the next file.
type Continuer interface {
	// Continue moves from the end of a file to the first event of the next one, and reports whether it could.
	Continue(name string) bool
}

// fetchRun verifies file i with its neighbours, and fills the spool. It leaves out files above a size. The caller may
// not need the neighbours, so an error only ends the run. It recurs when verify reads that file alone.
func (s *Series) fetchRun(i int, largest uint64) {
	if s.cfg.Spool == nil {
		return
	}
	room := min(s.runSize, uint64(s.cfg.Spool.size/2))
	take := func(k int) bool {
		if k < 0 || k >= len(s.files)-1 { // the newest file may grow
			return false
		}
		f := s.files[k]
		if f.tried || f.size > largest || k != i && f.size > room {
			return false
		}
		room -= min(room, f.size)
		return true
	}
	if !take(i) {
		return
	}
	from, to := i, i+1
	for take(to) {
		to++
	}
	for take(from - 1) {
		from--
	}
	s.runSize = min(runGrowth*s.runSize, largestRun)
	s.readRun(s.files[from:to])
}

func (s *Series) readRun(run []*file) {
	run[0].tried = true
	in, err := s.open(run[0], binlog.MagicSize)
	if err != nil {
		return
	}
	defer func() { _ = in.Close() }() // it has only read
	dump, continues := in.ReadCloser.(Continuer)
	for k, f := range run {
		if k > 0 && (!continues || !dump.Continue(f.name)) || s.readGain(f, in) != nil {
			return
		}
	}
}

// markSize limits the bytes of a mark.
const markSize = 256

// mark is the beginning of the last event of a transaction or a file. It has a time, and usually a number that the
// server never repeats. So a binlog that was reset lacks it, even if its files have the same names and sizes again.
type mark struct {
	file *file
	pos  uint32
	data []byte
}

// errReset is the error for files that have changed.
var errReset = errors.New("the binlog was reset or replaced while this command ran, so its result may be wrong. " +
	"Run it again. For the earlier transactions, give a copy of the files with --binlog, or --archive")

// confirm checks that what the Origin has sent since the last call belongs to the same binlog as what it sent before.
func (s *Series) confirm() error {
	if !s.unconfirmed {
		return nil
	}
	if m := s.mark; m.file != nil {
		got := make([]byte, len(m.data))
		in, err := s.cfg.Origin.Open(s.ctx, m.file.name, m.pos)
		if err == nil {
			_, err = io.ReadFull(in, got)
			_ = in.Close() // it has only read
		}
		switch {
		case err != nil && s.isGone(m.file):
			return errRemoved(m.file)
		case err == nil && !bytes.Equal(got, m.data), errors.Is(err, io.EOF),
			wire.IsCode(err, wire.ErSourceFatalReadingBinlog): // no event begins there
			return errReset
		case err != nil:
			return &readError{m.file.name, err}
		}
	}
	s.mark, s.unconfirmed = s.last().mark, false
	s.mark.data = bytes.Clone(s.mark.data)
	return nil
}

// isGone reports whether the Origin no longer lists a file.
func (s *Series) isGone(f *file) bool {
	list, err := s.cfg.Origin.List(s.ctx)
	return err == nil && list.Index(f.name) < 0
}

func errRemoved(f *file) error {
	return fmt.Errorf("%s was purged while this command ran. Run it again for the remaining files, or give a copy of "+
		"the files with --binlog, or --archive", f.name)
}

// explain returns the reason why a file could not be read, if that is a purge or a reset. Otherwise, it returns err.
func (s *Series) explain(f *file, err error) error {
	var unread *readError
	switch {
	case s.ctx.Err() != nil:
	case errors.As(err, &unread) && s.isGone(f):
		return errRemoved(f)
	case errors.Is(s.confirm(), errReset):
		return errReset
	}
	return err
}
