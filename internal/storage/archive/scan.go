package archive

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive/tablelist"
)

// frameSize is how many bytes of a binlog file a frame has at least, except for the last one. To read
// from the middle costs up to that many bytes more than needed.
const frameSize = 16 << 20

// maxPrevious limits the PREVIOUS_GTIDS or GTID_LIST event, which is read as a whole.
const maxPrevious = 64 << 20

// newScanner returns a scanner for a whole binlog file. The scanner passes the bytes on to out, and
// calls frame before the first byte of each frame.
func newScanner(body io.Reader, out io.Writer, frame func(pos uint64) error) *scanner {
	return &scanner{in: bufio.NewReaderSize(body, 2*binlog.MaxWhole), out: out, frame: frame}
}

// scan reads the file, and describes what is in its events.
func (s *scanner) scan() (File, error) {
	err := s.file()
	if err == io.EOF { //nolint:errorlint // a wrapped EOF is that of a connection
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return File{}, fmt.Errorf("at position %d: %w", s.Size, err)
	}
	s.endFrame()
	return s.File, nil
}

type scanner struct {
	File
	in      *bufio.Reader
	out     io.Writer
	frame   func(pos uint64) error
	began   uint64   // the frame
	stamp   uint32   // the last timestamp
	closed  bool     // the last event is one with which a server ends a file
	before  gtid.Set // Previous, unpacked
	tracker binlog.Tracker
	hash    binlog.Hash

	index     Index      // of the frames that have ended
	current   FrameIndex // the times of the present frame
	committed time.Time  // of the open transaction
	lists     tablelist.Builder
}

func (s *scanner) file() error {
	magic, err := s.in.Peek(binlog.MagicSize)
	if err != nil && err != io.EOF {
		return err
	}
	if string(magic) != binlog.Magic {
		return fmt.Errorf("%w: a binlog file begins with other bytes", binlog.ErrMalformed)
	}
	if err := s.frame(0); err != nil {
		return err
	}
	if err := s.pass(binlog.MagicSize, false); err != nil {
		return err
	}
	for {
		if err := s.buffered(); err != nil {
			return err
		}
		head, err := s.in.Peek(binlog.HeaderSize)
		if err == io.EOF && len(head) == 0 {
			break
		}
		if err != nil {
			return err
		}
		if err := s.event(head); err != nil {
			return err
		}
	}
	if s.tracker.InTransaction() {
		return fmt.Errorf("%w: the file ends inside a transaction", binlog.ErrMalformed)
	}
	return nil
}

// event passes the next event on, which may have any size.
func (s *scanner) event(head []byte) error {
	h := new(binlog.Header)
	if err := h.Parse(head); err != nil {
		return err
	}
	if s.frameIsFull() {
		s.began = s.Size
		s.endFrame()
		if err := s.frame(s.Size); err != nil {
			return err
		}
	}
	head, err := s.in.Peek(int(min(h.Length, binlog.MaxWhole)))
	if err != nil {
		return err
	}
	c, err := s.note(h, head)
	if err != nil {
		return err
	}
	if isPrevious(h) {
		return s.previous(h, c)
	}
	return s.pass(uint64(h.Length), c == binlog.ChecksumCRC32)
}

// buffered passes the whole events in the buffer on, with one write. Most events are small, so this
// is much cheaper than a call of event for each. It stops before an event that needs such a call.
func (s *scanner) buffered() error {
	b, _ := s.in.Peek(s.in.Buffered()) // never fails
	n := 0
	for len(b)-n >= binlog.HeaderSize && !s.frameIsFull() {
		h := new(binlog.Header)
		if err := h.Parse(b[n:]); err != nil {
			return err
		}
		if uint64(h.Length) > uint64(len(b)-n) || isPrevious(h) {
			break
		}
		event := b[n : n+int(h.Length)]
		c, err := s.note(h, event)
		if err != nil {
			return err
		}
		if c == binlog.ChecksumCRC32 && !binlog.VerifyChecksum(event) {
			return errChecksum
		}
		n += len(event)
		s.Size += uint64(len(event))
	}
	if _, err := s.out.Write(b[:n]); err != nil {
		return err
	}
	_, err := s.in.Discard(n)
	return err
}

// frameIsFull reports whether the next event begins a new frame.
func (s *scanner) frameIsFull() bool {
	return s.Size-s.began >= frameSize && !s.tracker.InTransaction()
}

func isPrevious(h *binlog.Header) bool {
	return h.Type == binlog.TypePreviousGTIDs || h.Type == binlog.TypeMariaGTIDList
}

// note adds an event to the description, and returns which checksum the event has. head is the
// event, or at least binlog.MaxWhole bytes of it.
func (s *scanner) note(h *binlog.Header, head []byte) (binlog.Checksum, error) {
	effect, err := s.tracker.Next(head)
	if err != nil {
		return 0, err
	}
	s.Added.AddAfter(effect.GTID, s.before)
	s.closed = h.Type == binlog.TypeRotate || h.Type == binlog.TypeStop
	s.time(h)
	c, _ := s.tracker.Checksum()
	if err := s.transaction(&effect, head, c); err != nil {
		return 0, err
	}
	s.lists.Add(h, head, c)
	if h.Type == binlog.TypeFormatDescription {
		f, err := binlog.ParseFormatDescription(head)
		if err != nil {
			return 0, err
		}
		s.Source.Version, s.Source.ServerID = f.Server(), h.ServerID
		if s.Size == binlog.MagicSize {
			s.current.Format = bytes.Clone(head)
		}
		if f.HasChecksum {
			c = binlog.ChecksumCRC32 // whatever the other events have
		}
	}
	return c, nil
}

// transaction adds the time of an event's transaction to the present frame.
func (s *scanner) transaction(e *binlog.Effect, head []byte, c binlog.Checksum) error {
	if e.Began || e.Header.Type.IsGTID() {
		var err error
		if s.committed, err = binlog.CommitTime(e.Header, head, c); err != nil {
			return err
		}
	}
	if e.Ended {
		s.current.Last = s.committed.UTC()
		if s.current.First.IsZero() {
			s.current.First = s.current.Last
		}
	}
	return nil
}

// endFrame adds the present frame to the index.
func (s *scanner) endFrame() {
	s.current.Added, s.current.List = s.Added.Clone(), s.lists.End()
	s.index, s.current = append(s.index, s.current), FrameIndex{}
}

func (s *scanner) time(h *binlog.Header) {
	if h.Timestamp == 0 || h.Timestamp == s.stamp {
		return
	}
	s.stamp = h.Timestamp
	at := time.Unix(int64(h.Timestamp), 0).UTC()
	if s.Created.IsZero() {
		s.Created = at
	}
	if at.After(s.Written) {
		s.Written = at
	}
}

// previous handles a PREVIOUS_GTIDS or GTID_LIST event, which must be parsed as a whole.
func (s *scanner) previous(h *binlog.Header, c binlog.Checksum) error {
	if h.Length > maxPrevious {
		return fmt.Errorf("%w: %s of %d bytes", binlog.ErrMalformed, h.Type, h.Length)
	}
	ev, err := io.ReadAll(io.LimitReader(s.in, int64(h.Length)))
	if err != nil {
		return err
	}
	set, err := binlog.ParsePreviousGTIDs(ev, c)
	if err != nil {
		return err
	}
	if c == binlog.ChecksumCRC32 && !binlog.VerifyChecksum(ev) {
		return errChecksum
	}
	s.Previous, s.before = Pack(set), set
	s.Size += uint64(len(ev))
	_, err = s.out.Write(ev)
	return err
}

var errChecksum = fmt.Errorf("%w: an event has a wrong checksum", binlog.ErrMalformed)

// pass passes n bytes on. If they are an event with a checksum, it verifies that.
func (s *scanner) pass(n uint64, checksum bool) error {
	if checksum {
		s.hash.Reset(uint32(n))
	}
	for n > 0 {
		if s.in.Buffered() == 0 {
			if _, err := s.in.Peek(1); err != nil {
				return err
			}
		}
		b, err := s.in.Peek(int(min(n, uint64(s.in.Buffered()))))
		if err != nil {
			return err
		}
		if checksum {
			_, _ = s.hash.Write(b) // never fails
		}
		if _, err := s.out.Write(b); err != nil {
			return err
		}
		if _, err := s.in.Discard(len(b)); err != nil {
			return err
		}
		n -= uint64(len(b))
		s.Size += uint64(len(b))
	}
	if checksum && !s.hash.Valid() {
		return errChecksum
	}
	return nil
}
