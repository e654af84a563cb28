package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Summary describes what the events of one run do. The node that receives events from the source
// parses them anyway. It stores the summary in the log, next to the events, so that no node has to
// parse them again to apply them.
//
// The summary is the end of an events entry of version 2, little-endian; v is an unsigned varint
// (docs/format/entry.md):
//
//	size field
//	   1 flags: 1 no transaction is open after the run, 2 the run has previous GTIDs, 4 it has a GTID_LIST
//	   1 checksum algorithm of the events: 0 none, 1 CRC32
//	   4 timestamp of the first event that begins in the run, 0 = none
//	   4 newest timestamp
//	   v transactions that end in the run
//	   v bytes of the run up to the end of the last of them
//	   v ranges of GTIDs, then each of them:
//	  16   UUID
//	   1   length of the tag, then the tag
//	   v   first number
//	   v   how many
//	     with flag 2: the previous GTIDs, as MySQL encodes a set
//	     with flag 4: the GTIDs of MariaDB's GTID_LIST in their order, as ranges
//	   4 length of the whole summary, with these 4 bytes
type Summary struct {
	// Boundary reports whether no transaction is open after the run.
	Boundary bool
	Checksum binlog.Checksum
	Times
	// Transactions is how many transactions end in the run. End is the size of the run up to the
	// end of the last one, in bytes.
	Transactions uint64
	End          uint64
	// GTIDs are those of the transactions, in order. Anonymous transactions have none. Those of MariaDB
	// are stored from format 5 on: see Link.Append.
	GTIDs []gtid.GTID
	// SourceEnd is where the run ends in the source's file. It is stored in the header of the
	// entry, not in the encoded summary. 0 means that the source has the same bytes, directly after
	// those of the last run.
	SourceEnd uint64
	// Previous is the union of the sets in PREVIOUS_GTIDS events of the run, or the binlog state in its
	// GTID_LIST event. Listed reports that there is a GTID_LIST.
	Previous gtid.Set
	Listed   bool
}

// Times are the timestamps of the first event and of the newest one.
type Times struct{ First, Last uint32 }

// Add adds the timestamp of the next event.
func (t *Times) Add(timestamp uint32) { t.Join(Times{timestamp, timestamp}) }

// Join adds the times of later events.
func (t *Times) Join(later Times) {
	if t.First == 0 {
		t.First = later.First
	}
	t.Last = max(t.Last, later.Last)
}

// Head adds the GTIDs before a file, from a whole PREVIOUS_GTIDS or GTID_LIST event.
func (s *Summary) Head(ev []byte, c binlog.Checksum) error {
	h, err := binlog.ParseHeader(ev)
	if err != nil {
		return err
	}
	set, err := binlog.ParsePreviousGTIDs(ev, c)
	if err != nil {
		return err
	}
	s.Previous.AddSet(set)
	s.Listed = h.Type == binlog.TypeMariaGTIDList
	return nil
}

// withoutMaria returns the summary as releases before format 5 wrote it.
func (s Summary) withoutMaria() Summary {
	if len(s.GTIDs) > 0 && isMaria(s.GTIDs[0]) { // then all are
		s.GTIDs = nil
	}
	if s.Listed {
		s.Previous, s.Listed = gtid.Set{}, false
	}
	return s
}

func isMaria(g gtid.GTID) bool {
	_, _, is := g.SID.Maria()
	return is
}

// Event adds the effect of a complete event. size is the size of the run's events, up to and
// including this one.
func (s *Summary) Event(e binlog.Effect, size int) {
	if !e.Ended {
		return
	}
	s.Transactions++
	s.End = uint64(size)
	if !e.GTID.IsZero() {
		s.GTIDs = append(s.GTIDs, e.GTID)
	}
}

func (s *Summary) equal(o *Summary) bool {
	return s.Boundary == o.Boundary && s.Checksum == o.Checksum && s.Times == o.Times &&
		s.Transactions == o.Transactions && s.End == o.End && slices.Equal(s.GTIDs, o.GTIDs) &&
		s.Previous.Equal(o.Previous) && s.Listed == o.Listed
}

// Reset empties the summary for the next run. It keeps the memory of GTIDs.
func (s *Summary) Reset() { *s = Summary{GTIDs: s.GTIDs[:0]} }

const (
	flagBoundary = 1 << iota
	flagPrevious
	flagListed

	summaryFixed = 1 + 1 + 4 + 4
	summarySize  = 4 // the length field at the end
	// SummaryRoom is the size in bytes that the summary of a run rarely exceeds. If a run has that
	// much free capacity behind its events, Append does not copy it.
	SummaryRoom = 64
)

func (s *Summary) encode(b []byte) []byte {
	begin := len(b)
	var flags byte
	if s.Boundary {
		flags |= flagBoundary
	}
	if s.Listed {
		flags |= flagListed
	} else if !s.Previous.IsEmpty() {
		flags |= flagPrevious
	}
	b = append(b, flags, byte(s.Checksum))
	b = binary.LittleEndian.AppendUint32(b, s.First)
	b = binary.LittleEndian.AppendUint32(b, s.Last)
	b = binary.AppendUvarint(b, s.Transactions)
	b = binary.AppendUvarint(b, s.End)
	b = gtid.AppendRanges(b, s.GTIDs)
	if flags&flagPrevious != 0 {
		b = s.Previous.AppendBinary(b)
	}
	if s.Listed {
		b = gtid.AppendRanges(b, s.Previous.BinlogState())
	}
	return binary.LittleEndian.AppendUint32(b, uint32(len(b)-begin+summarySize))
}

var errSummary = errors.New("the summary of a run is malformed")

// cutSummary separates the events from the summary behind them.
func cutSummary(b []byte) (events, summary []byte, err error) {
	if len(b) < summaryFixed+summarySize {
		return nil, nil, fmt.Errorf("%w: %d bytes are too short", errSummary, len(b))
	}
	at := len(b) - summarySize
	n := binary.LittleEndian.Uint32(b[at:])
	if n < summaryFixed+summarySize || uint64(n) > uint64(len(b)) {
		return nil, nil, fmt.Errorf("%w: it has %d of %d bytes", errSummary, n, len(b))
	}
	return b[:len(b)-int(n)], b[len(b)-int(n) : at], nil
}

// decode decodes the summary of a run with that many bytes of events. It refuses values that no run
// can have.
func (s *Summary) decode(b []byte, events int) error {
	s.Reset()
	flags := b[0]
	s.Boundary, s.Checksum = flags&flagBoundary != 0, binlog.Checksum(b[1])
	s.First, s.Last = binary.LittleEndian.Uint32(b[2:]), binary.LittleEndian.Uint32(b[6:])
	rest := b[summaryFixed:]
	for _, number := range [...]*uint64{&s.Transactions, &s.End} {
		value, n := binary.Uvarint(rest)
		if n <= 0 {
			return fmt.Errorf("%w: it ends too early", errSummary)
		}
		*number, rest = value, rest[n:]
	}
	if s.End > uint64(events) || s.Transactions > uint64(events) || s.Transactions > 0 && !s.Boundary {
		return fmt.Errorf("%w: %d transactions end in %d of %d bytes, at a boundary: %v",
			errSummary, s.Transactions, s.End, events, s.Boundary)
	}
	var err error
	if s.GTIDs, rest, err = gtid.DecodeRanges(s.GTIDs, rest, s.Transactions); err != nil {
		return fmt.Errorf("%w: %w", errSummary, err)
	}
	if flags&flagPrevious != 0 {
		if s.Previous, err = gtid.DecodeSet(rest); err != nil {
			return fmt.Errorf("%w: previous GTIDs: %w", errSummary, err)
		}
		rest = nil
	}
	if s.Listed = flags&flagListed != 0; s.Listed {
		var list []gtid.GTID
		if list, rest, err = gtid.DecodeRanges(nil, rest, uint64(len(rest))); err != nil {
			return fmt.Errorf("%w: GTID_LIST: %w", errSummary, err)
		}
		if slices.ContainsFunc(list, func(g gtid.GTID) bool { return !isMaria(g) }) {
			return fmt.Errorf("%w: GTID_LIST has GTIDs of MySQL", errSummary)
		}
		s.Previous = gtid.FromBinlogState(list)
	}
	if len(rest) > 0 || flags&^(flagBoundary|flagPrevious|flagListed) != 0 {
		return fmt.Errorf("%w: %d bytes after it, flags %#x", errSummary, len(rest), flags)
	}
	return nil
}
