package series

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
)

// bufferSize is the size of the largest chunk. It must exceed binlog.MaxWhole.
const bufferSize = 1 << 20

// file is what is known about one file.
type file struct {
	name string
	size uint64

	// addToHead sets these.
	hasHead     bool
	format      []byte // the first event
	header      binlog.Header
	description binlog.FormatDescription
	previous    gtid.Set // the transactions before the file

	// verify sets these.
	tried    bool   // no further run takes the file
	verified uint64 // the size at that time
	end      uint64 // the last boundary
	points   []point
	extents  []extent  // what was copied into the spool
	first    time.Time // of the first transaction
	newest   time.Time // the times in a binlog are not always in order
	openTime time.Time // of the transaction that has begun last
	needed   bool      // see Series.needs
	added    gtid.Set
	mark     mark // the last one
	closed   bool // the last event is ROTATE or STOP
	joined   bool // the next file continues this one
}

func (f *file) created() time.Time { return time.Unix(int64(f.header.Timestamp), 0) }

// ErrEncrypted is in the error for a file that its server has encrypted.
var ErrEncrypted = errors.New("is encrypted, and only its server has the key")

func errEncrypted(name string) error {
	return fmt.Errorf("%s %w: leave out --binlog, and read the binlog from that server with --server", name,
		ErrEncrypted)
}

// readHead reads the first events of file i, once.
func (s *Series) readHead(i int) error {
	f := s.files[i]
	if !f.hasHead {
		s.fetchRun(i, smallFile)
	}
	if f.hasHead {
		return nil
	}
	in, err := s.open(f, binlog.MagicSize)
	if err == nil {
		err = s.walk(f, in, binlog.MagicSize, io.Discard, f.addToHead)
		_ = in.Close() // it has only read
	}
	if err != nil {
		return s.explain(f, err)
	}
	return nil
}

// addToHead is the visitor for the first events.
func (f *file) addToHead(e binlog.Effect, event []byte, end uint64) (more bool, err error) {
	switch h := e.Header; {
	case end == binlog.MagicSize+uint64(h.Length):
		if f.description, err = binlog.ParseFormatDescription(event); err == nil {
			f.format, f.header = bytes.Clone(event), h
		}
		return true, err
	case h.Type == binlog.TypeMariaStartEncryption:
		return true, nil
	case h.Type == binlog.TypePreviousGTIDs || h.Type == binlog.TypeMariaGTIDList:
		f.previous, err = binlog.ParsePreviousGTIDs(event, f.description.Checksum)
	}
	f.hasHead = err == nil
	return false, err
}

// verify reads what file i has gained since the last call.
func (s *Series) verify(i int) error {
	f := s.files[i]
	s.fetchRun(i, math.MaxUint64)
	if f.format == nil || f.verified != f.size {
		in, err := s.open(f, f.resumeAt())
		if err == nil {
			err = s.readGain(f, in)
			_ = in.Close() // it has only read
		}
		if err != nil {
			return s.explain(f, err)
		}
	}
	if err := s.confirm(); err != nil || f.joined || f == s.last() {
		return err
	}
	if err := s.readHead(i + 1); err != nil {
		return err
	}
	return s.join(f, s.files[i+1])
}

// resumeAt returns the last known boundary from which a server can send.
func (f *file) resumeAt() uint32 {
	if f.end > math.MaxUint32 {
		return f.pointAt(f.end)
	}
	return max(uint32(f.end), binlog.MagicSize)
}

// readGain checks and records the events from resumeAt on, which in must have, and copies them into the spool.
func (s *Series) readGain(f *file, in io.Reader) error {
	if f.points == nil {
		f.points, f.end, f.tried = []point{{pos: binlog.MagicSize}}, binlog.MagicSize, true
	}
	from, copied := f.resumeAt(), io.Discard
	spool, kept := s.cfg.Spool, extent{from: uint64(from)}
	if spool != nil {
		copied, kept.offset = spool, spool.written
		defer func() {
			spool.flush()
			kept.to = f.end
			f.extents = append(f.extents, kept)
		}()
	}
	defer s.cfg.Progress(f.name, f.size, f.size)
	inHead := from == binlog.MagicSize || !f.hasHead
	err := s.walk(f, in, from, copied, func(e binlog.Effect, event []byte, end uint64) (_ bool, err error) {
		if inHead {
			if inHead, err = f.addToHead(e, event, end); err != nil {
				return false, err
			}
		}
		isPoint, err := f.add(e, event, end)
		if !isPoint {
			return true, err
		}
		s.cfg.Progress(f.name, end, f.size)
		if spool != nil && !s.needs(f) {
			spool.forget()
			kept = extent{from: end, offset: spool.written}
		}
		return true, nil
	})
	if err == nil {
		f.verified = f.size
	}
	return err
}

// needs reports whether the caller may read the part of a file that is verified so far.
func (s *Series) needs(f *file) bool {
	f.needed = f.needed || len(s.cfg.First) == 0 || slices.ContainsFunc(s.cfg.First, func(t stream.Target) bool {
		switch {
		case !t.Time.IsZero():
			since, _ := s.Timestamp(t.Time)
			return !f.newest.Before(since)
		case !t.GTID.IsZero():
			return f.previous.Contains(t.GTID) || f.added.Contains(t.GTID)
		}
		return binlog.Position{File: f.name, Pos: f.end}.After(t.Position)
	})
	return f.needed
}

// join checks that nothing is missing between two files. Only a crash ends a file without ROTATE or STOP, and
// the next file then says that the server has started.
func (s *Series) join(f, next *file) error {
	switch started := next.description.Created != 0; {
	case !f.closed && !started:
		return fmt.Errorf("%s is cut off after position %d: copy it again, or give only the files from %s on",
			f.name, f.end, next.name)
	case !f.closed:
		s.cfg.Warn(fmt.Sprintf("%s ends at position %d without a closing event: the server crashed there, "+
			"or the file is cut off", f.name, f.end))
	case f.header.ServerID != next.header.ServerID:
		s.cfg.Warn(fmt.Sprintf("%s is from server_id %d, but %s is from server_id %d: check that they belong "+
			"to one series", f.name, f.header.ServerID, next.name, next.header.ServerID))
	}
	f.joined = true
	return nil
}

// visitor gets the effect of an event and the position after it. event is nil if it exceeds bufferSize.
type visitor func(e binlog.Effect, event []byte, end uint64) (more bool, err error)

// walk checks the events of a file from a boundary on, and writes each to copied. It ends silently
// before an incomplete event.
func (s *Series) walk(f *file, in io.Reader, from uint32, copied io.Writer, visit visitor) (err error) {
	rest := io.LimitReader(in, int64(f.size)-int64(from))
	w := walker{in: bufio.NewReaderSize(rest, bufferSize), pos: uint64(from), copied: copied}
	if from > binlog.MagicSize {
		_, err = w.tracker.Next(f.format)
	}
	for more := true; more && err == nil; {
		var e binlog.Effect
		var event []byte
		if e, event, err = w.next(); err != nil {
			break
		}
		// A server marks this event as ignorable when it sends the file decrypted.
		if e.Header.Type == binlog.TypeMariaStartEncryption && e.Header.Flags&binlog.FlagIgnorable == 0 {
			return errEncrypted(f.name)
		}
		more, err = visit(e, event, w.pos)
	}
	var unread *readError
	switch {
	case errors.Is(err, io.EOF) && f.format == nil:
		return fmt.Errorf("%s is cut off inside its first event: copy it again, or leave it out", f.name)
	case err == nil || errors.Is(err, io.EOF):
		return nil
	case errors.As(err, &unread) && errors.Is(unread.err, binlog.ErrTruncated) && f != s.last() && f.format != nil:
		return nil // MariaDB keeps half an event after a crash. join judges the end of the file
	case unread != nil:
		return err
	}
	return fmt.Errorf("%s is corrupted at position %d: %w. Use another copy of it, or the binlog of a replica",
		f.name, w.pos, err)
}

// walker reads and checks events.
type walker struct {
	in      *bufio.Reader
	copied  io.Writer // it never fails
	pos     uint64
	tracker binlog.Tracker
	hash    binlog.Hash
}

func (w *walker) next() (e binlog.Effect, event []byte, err error) {
	if event, err = w.in.Peek(binlog.HeaderSize); err != nil {
		return e, nil, err
	}
	h, err := binlog.ParseHeader(event)
	if err != nil {
		return e, nil, err
	}
	end := w.pos + uint64(h.Length)
	if h.LogPos != 0 && h.LogPos != uint32(end) { // MariaDB writes 0 inside transactions
		return e, nil, fmt.Errorf("the event ends at %d, but its header says %d", end, h.LogPos)
	}
	if event, err = w.in.Peek(int(min(h.Length, bufferSize))); err != nil {
		return e, nil, err
	}
	if e, err = w.tracker.Next(event); err != nil {
		return e, nil, err
	}
	w.hash.Reset(h.Length)
	if len(event) == int(h.Length) {
		_, _ = w.hash.Write(event) // it never fails
		_, _ = w.copied.Write(event)
		_, _ = w.in.Discard(len(event)) // these bytes are in the buffer
	} else {
		event = nil
		if _, err := io.CopyN(io.MultiWriter(&w.hash, w.copied), w.in, int64(h.Length)); err != nil {
			return e, nil, err
		}
	}
	// The server changes a flag of the format description without its checksum.
	sum, _ := w.tracker.Checksum()
	if sum == binlog.ChecksumCRC32 && h.Type != binlog.TypeFormatDescription && !w.hash.Valid() {
		return e, nil, errors.New("the checksum of the event is wrong")
	}
	w.pos = end
	return e, event, nil
}
