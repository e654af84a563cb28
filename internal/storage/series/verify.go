package series

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

const (
	// bufferSize is the size of the largest chunk. It must exceed binlog.MaxWhole.
	bufferSize = 1 << 20
	// pointDistance is the least distance between two points, in bytes.
	pointDistance = 256 << 10
)

// file is what is known about one file.
type file struct {
	name string
	size uint64

	// readHead sets these.
	format      []byte // the first event
	header      binlog.Header
	description binlog.FormatDescription
	previous    gtid.Set // the transactions before the file

	// verify sets these.
	verified uint64   // the size at that time
	end      uint64   // the last boundary
	points   []uint32 // boundaries at which reading can begin
	added    gtid.Set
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

// readHead reads the first events of a file, once.
func (s *Series) readHead(f *file) error {
	if f.format != nil {
		return nil
	}
	err := s.walk(f, binlog.MagicSize, func(e binlog.Effect, event []byte, _ uint64) (more bool, err error) {
		switch h := e.Header; {
		case f.format == nil:
			if f.description, err = binlog.ParseFormatDescription(event); err == nil {
				f.format, f.header = bytes.Clone(event), h
			}
			return true, err
		case h.Type == binlog.TypeMariaStartEncryption:
			return true, nil
		case h.Type == binlog.TypePreviousGTIDs || h.Type == binlog.TypeMariaGTIDList:
			f.previous, err = binlog.ParsePreviousGTIDs(event, f.description.Checksum)
		}
		return false, err
	})
	if err == nil && f.format == nil {
		err = fmt.Errorf("%s is cut off inside its first event: copy it again, or leave it out", f.name)
	}
	return err
}

// verify reads what file i has gained since the last call.
func (s *Series) verify(i int) error {
	f := s.files[i]
	if err := s.readHead(f); err != nil {
		return err
	}
	if f.points == nil {
		f.points = []uint32{binlog.MagicSize}
	}
	if f.verified != f.size {
		err := s.walk(f, f.points[len(f.points)-1], func(e binlog.Effect, _ []byte, end uint64) (bool, error) {
			if f.add(e, end) {
				s.cfg.Progress(f.name, end, f.size)
			}
			return true, nil
		})
		s.cfg.Progress(f.name, f.size, f.size)
		if err != nil {
			return err
		}
		f.verified = f.size
	}
	if f.joined || f == s.last() {
		return nil
	}
	return s.join(f, s.files[i+1])
}

// add records an event, and reports whether a new point follows it. A server cannot send from beyond 4 GiB.
func (f *file) add(e binlog.Effect, end uint64) bool {
	if !e.Boundary {
		return false
	}
	if e.Ended && !e.GTID.IsZero() {
		f.added.Add(e.GTID)
	}
	f.end, f.closed = end, e.Header.Type == binlog.TypeRotate || e.Header.Type == binlog.TypeStop
	if end < uint64(f.points[len(f.points)-1])+pointDistance || end > math.MaxUint32 {
		return false
	}
	f.points = append(f.points, uint32(end))
	return true
}

// join checks that nothing is missing between two files. Only a crash ends a file without ROTATE or STOP, and
// the next file then says that the server has started.
func (s *Series) join(f, next *file) error {
	if err := s.readHead(next); err != nil {
		return err
	}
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

// walk checks the events of a file from a boundary on. It ends silently before an incomplete event.
func (s *Series) walk(f *file, from uint32, visit visitor) error {
	in, err := s.open(f, from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // it has only read
	w := walker{in: bufio.NewReaderSize(io.LimitReader(in, int64(f.size)-int64(from)), bufferSize), pos: uint64(from)}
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
	case err == nil || errors.Is(err, io.EOF):
		return nil
	case errors.As(err, &unread) && errors.Is(unread.err, binlog.ErrTruncated) && f != s.last():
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
		_, _ = w.hash.Write(event)      // it never fails
		_, _ = w.in.Discard(len(event)) // these bytes are in the buffer
	} else {
		event = nil
		if _, err := io.CopyN(&w.hash, w.in, int64(h.Length)); err != nil {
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
