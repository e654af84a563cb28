package binlog

import (
	"time"

	"kingbus/internal/mysql/gtid"
)

// ParsePreviousGTIDs parses a whole PREVIOUS_GTIDS or GTID_LIST event and returns the GTIDs of all files
// before this one. The body of PREVIOUS_GTIDS is a set in either binary encoding; for GTID_LIST see
// ParseGTIDList.
func ParsePreviousGTIDs(ev []byte, c Checksum) (gtid.Set, error) {
	h, body, err := event(ev, c, TypePreviousGTIDs, TypeMariaGTIDList)
	if err != nil {
		return gtid.Set{}, err
	}
	if h.Type == TypeMariaGTIDList {
		list, err := ParseGTIDList(ev, c)
		return gtid.FromBinlogState(list), err
	}
	return gtid.DecodeSet(body)
}

// AppendPreviousGTIDs appends the event. It sets the Type and Length of h itself. Servers set
// FlagIgnorable. tagged selects the encoding: once a server has seen a tagged GTID, it always uses
// the tagged one, even for an empty set.
func AppendPreviousGTIDs(dst []byte, h Header, set gtid.Set, tagged bool, c Checksum) []byte {
	at := len(dst)
	h.Type = TypePreviousGTIDs
	dst = begin(dst)
	if tagged {
		dst = set.AppendTagged(dst)
	} else {
		dst = set.AppendUntagged(dst)
	}
	return finish(dst, at, h, c)
}

// GTIDEvent opens a transaction. Fields that the server's version does not write are zero. Times
// are microseconds since 1970.
type GTIDEvent struct {
	GTID           gtid.GTID // zero: anonymous
	Flags          uint8     // bit 0: the transaction may contain statements, not only rows
	LastCommitted  int64     // with SequenceNumber, says which transactions may be applied in parallel; from 5.7 on
	SequenceNumber int64

	ImmediateCommitTime uint64 // on the server that wrote this binlog; from 8.0 on
	OriginalCommitTime  uint64 // on the server where the transaction was committed first; from 8.0 on
	TransactionLength   uint64 // length of all events of the transaction in bytes, including this event; from 8.0 on

	ImmediateServerVersion uint32 // 80046 means 8.0.46
	OriginalServerVersion  uint32
	CommitGroupTicket      uint64
}

// ParseGTID parses a whole GTID, ANONYMOUS_GTID or GTID_TAGGED event.
func ParseGTID(ev []byte, c Checksum) (GTIDEvent, error) {
	return parseGTID(ev, c, "")
}

// CommitTime returns when a transaction was committed, from its GTID event, or else from its first event. Before
// MySQL 8.0 and with MariaDB, that is when its last statement began.
func CommitTime(h Header, ev []byte, c Checksum) (time.Time, error) {
	var g GTIDEvent
	var err error
	if h.Type.IsGTID() {
		g, err = ParseGTID(ev, c)
	}
	if g.ImmediateCommitTime == 0 {
		return time.Unix(int64(h.Timestamp), 0), err
	}
	return time.UnixMicro(int64(g.ImmediateCommitTime)), err
}

// parseGTID is ParseGTID, except that it reuses the string tag if the event has the same tag. So a
// stream with few tags causes no allocations.
func parseGTID(ev []byte, c Checksum, tag string) (GTIDEvent, error) {
	h, body, err := event(ev, c, TypeGTID, TypeAnonymousGTID, TypeGTIDTagged)
	if err != nil {
		return GTIDEvent{}, err
	}
	var g GTIDEvent
	var ok bool
	if h.Type == TypeGTIDTagged {
		g, ok = parseTagged(body, tag)
	} else {
		g, ok = parseUntagged(body)
	}
	if !ok {
		return GTIDEvent{}, malformed(h.Type, "%x", body[:min(len(body), 200)])
	}
	if h.Type == TypeAnonymousGTID {
		g.GTID = gtid.GTID{}
	} else if !g.GTID.Valid() {
		return GTIDEvent{}, malformed(h.Type, "transaction number %d", g.GTID.GNO)
	}
	return g, nil
}

// parseUntagged reads the body of types 33 and 34:
//
//	off size field
//	  0    1 flags
//	  1   16 UUID
//	 17    8 transaction number
//	 25    1 2: logical clock follows     } from 5.7 on
//	 26    8 last committed               }
//	 34    8 sequence number              }
//	 42    7 immediate commit time, bit 55: the original one follows
//	       7 original commit time
//	  lenenc transaction length
//	       4 immediate server version, bit 31: the original one follows
//	       4 original server version
//	       8 commit group ticket, optional
//
// The fields from the commit time on exist from MySQL 8.0 on, some only in later versions of 8.0.
// More fields may follow in later versions. parseUntagged ignores them.
func parseUntagged(body []byte) (g GTIDEvent, ok bool) {
	const (
		logicalClock   = 2
		followTime     = 1 << 55
		followVersion  = 1 << 31
		unknownVersion = 999999 // UNDEFINED_SERVER_VERSION
	)
	r := Reader{Rest: body}
	g.Flags = uint8(r.Uint(1))
	copy(g.GTID.SID.UUID[:], r.Bytes(16))
	g.GTID.GNO = int64(r.Uint(8))
	if r.Bad {
		return GTIDEvent{}, false
	}
	if len(r.Rest) == 0 || r.Uint(1) != logicalClock {
		return g, true
	}
	g.LastCommitted = int64(r.Uint(8))
	g.SequenceNumber = int64(r.Uint(8))
	if len(r.Rest) == 0 {
		return g, !r.Bad
	}
	t := r.Uint(7)
	g.ImmediateCommitTime = t &^ followTime
	g.OriginalCommitTime = g.ImmediateCommitTime
	if t&followTime != 0 {
		g.OriginalCommitTime = r.Uint(7)
	}
	if len(r.Rest) > 0 {
		g.TransactionLength = r.Lenenc()
	}
	if len(r.Rest) > 0 {
		v := uint32(r.Uint(4))
		g.ImmediateServerVersion = v &^ followVersion
		g.OriginalServerVersion = g.ImmediateServerVersion
		if v&followVersion != 0 {
			g.OriginalServerVersion = uint32(r.Uint(4))
		}
		if g.OriginalServerVersion == unknownVersion {
			g.OriginalServerVersion = 0
		}
	}
	if len(r.Rest) >= 8 {
		g.CommitGroupTicket = r.Uint(8)
	}
	return g, !r.Bad
}

// Fields of a GTID_TAGGED event, in the order in which they come.
const (
	fieldFlags = iota
	fieldUUID
	fieldGNO
	fieldTag
	fieldLastCommitted
	fieldSequenceNumber
	fieldImmediateCommitTime
	fieldOriginalCommitTime
	fieldTransactionLength
	fieldImmediateServerVersion
	fieldOriginalServerVersion
	fieldCommitGroupTicket
)

// parseTagged parses the body of type 42, a message of MySQL's serialization library: the version
// (1), the size of the body, the last field that may not be ignored, and then pairs of field number
// and value. All of them are variable-length numbers. Fields are in ascending order and may be
// missing, so fields that are unknown here come last.
func parseTagged(body []byte, tag string) (g GTIDEvent, ok bool) {
	r := Reader{Rest: body}
	if version := r.varlen(); version != 1 {
		return GTIDEvent{}, false
	}
	if size := r.varlen(); r.Bad || size != uint64(len(body)) {
		return GTIDEvent{}, false
	}
	mustKnow := r.varlen()
	const must = 1<<fieldUUID | 1<<fieldGNO
	var seen uint16
	for len(r.Rest) > 0 {
		field := r.varlen()
		if r.Bad || field <= fieldCommitGroupTicket && seen>>field != 0 {
			return GTIDEvent{}, false // truncated, or out of order
		}
		switch field {
		case fieldFlags:
			g.Flags = uint8(r.varlen())
		case fieldUUID:
			for i := range g.GTID.SID.UUID {
				b := r.varlen()
				if b > 255 {
					return GTIDEvent{}, false
				}
				g.GTID.SID.UUID[i] = byte(b)
			}
		case fieldGNO:
			g.GTID.GNO = r.varlenSigned()
		case fieldTag:
			text := r.Bytes(r.varlen())
			if string(text) == tag {
				g.GTID.SID.Tag = tag
				break
			}
			if len(text) > gtid.MaxTag {
				return GTIDEvent{}, false
			}
			var err error
			if g.GTID.SID.Tag, err = gtid.ParseTag(string(text)); err != nil {
				return GTIDEvent{}, false
			}
		case fieldLastCommitted:
			g.LastCommitted = r.varlenSigned()
		case fieldSequenceNumber:
			g.SequenceNumber = r.varlenSigned()
		case fieldImmediateCommitTime:
			g.ImmediateCommitTime = r.varlen()
			g.OriginalCommitTime = g.ImmediateCommitTime
		case fieldOriginalCommitTime:
			g.OriginalCommitTime = r.varlen()
		case fieldTransactionLength:
			g.TransactionLength = r.varlen()
		case fieldImmediateServerVersion:
			g.ImmediateServerVersion = uint32(r.varlen())
			g.OriginalServerVersion = g.ImmediateServerVersion
		case fieldOriginalServerVersion:
			g.OriginalServerVersion = uint32(r.varlen())
		case fieldCommitGroupTicket:
			g.CommitGroupTicket = r.varlen()
		default:
			// This field comes from a later version. Its size is unknown, so nothing after it can
			// be read. That is acceptable only if the field may be ignored.
			return g, field > mustKnow && seen&must == must
		}
		seen |= 1 << field
	}
	return g, !r.Bad && seen&must == must
}
