package binlog

import (
	"encoding/binary"
	"fmt"
	"math"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
)

// This file handles what only MariaDB writes. The formats are described in MariaDB's
// sql/log_event.h, and in its knowledge base under "Replication Protocol". All its transactions
// begin with MariaDB's own GTID event, which also stands for BEGIN.

// IsMariaDB is version.IsMariaDB.
func IsMariaDB(text string) bool { return version.IsMariaDB(text) }

// MariaGTIDEvent opens a transaction in MariaDB's binlog.
type MariaGTIDEvent struct {
	// GTID is zero if the sequence number is 0 or above gtid.MaxGNO, which no server reaches.
	GTID gtid.GTID
	// Standalone means that one statement follows, which is the whole transaction. Otherwise the
	// event is also BEGIN, and XID, COMMIT, ROLLBACK or XA PREPARE ends the transaction.
	Standalone bool
}

// mariaStandalone is FL_STANDALONE of flags2.
const mariaStandalone = 1

// ParseMariaGTID parses a whole GTID event of MariaDB:
//
//	off size field, after the header
//	  0    8 sequence number
//	  8    4 domain
//	 12    1 flags2: bit 0 standalone
//
// The server is the one in the header. The fields after the flags are not needed.
func ParseMariaGTID(ev []byte, c Checksum) (MariaGTIDEvent, error) {
	h, body, err := event(ev, c, TypeMariaGTID)
	if err != nil {
		return MariaGTIDEvent{}, err
	}
	if len(body) < 13 {
		return MariaGTIDEvent{}, malformed(h.Type, "%x", body)
	}
	return MariaGTIDEvent{
		GTID:       mariaGTID(binary.LittleEndian.Uint32(body[8:]), h.ServerID, binary.LittleEndian.Uint64(body)),
		Standalone: body[12]&mariaStandalone != 0,
	}, nil
}

// MariaConnection returns the CONNECTION_ID() in a whole GTID event of MariaDB 11.5 or later, and otherwise 0.
// Each field after flags2 is there only with its flag:
//
//	size field
//	   8 id of the group commit (flags2, bit 1)
//	   n XID: 4 bytes, two lengths of 1 byte, and its two parts (flags2, bit 6 or 7)
//	   1 extra flags, if the event goes on
//	   1 number of further engines (extra, bit 0)
//	   8 sequence number of START ALTER (extra, bit 2 or 3)
//	   4 connection (extra, bit 4)
func MariaConnection(ev []byte, c Checksum) uint32 {
	_, body, err := event(ev, c, TypeMariaGTID)
	r := Reader{Rest: body}
	r.Bytes(12)
	flags := r.Uint(1)
	if flags&0x02 != 0 {
		r.Bytes(8)
	}
	if flags&0xc0 != 0 {
		r.Bytes(4)
		r.Bytes(r.Uint(1) + r.Uint(1))
	}
	extra := r.Uint(1)
	r.Bytes(extra & 0x01)
	if extra&0x0c != 0 {
		r.Bytes(8)
	}
	id := r.Uint(4)
	if err != nil || r.Bad || extra&0x10 == 0 {
		return 0
	}
	return uint32(id)
}

func mariaGTID(domain, server uint32, sequence uint64) gtid.GTID {
	if sequence < gtid.MinGNO || sequence > gtid.MaxGNO {
		return gtid.GTID{}
	}
	return gtid.GTID{SID: gtid.MariaSID(domain, server), GNO: int64(sequence)}
}

// Flags of a GTID_LIST event, in its first number.
const (
	gtidListCount = 1<<28 - 1
	gtidListUntil = 1 << 28
)

// ParseGTIDList parses a whole GTID_LIST event, with which every binlog file of MariaDB begins, and
// returns the binlog state before the file: the last GTID of each domain and server. The last one of
// each domain comes last in its domain: see gtid.FromBinlogState.
//
//	off size field, after the header
//	  0    4 number of GTIDs; the highest 4 bits are flags: 1 UNTIL was reached (only on the wire)
//	then for each GTID
//	       4 domain
//	       4 server
//	       8 sequence number
func ParseGTIDList(ev []byte, c Checksum) ([]gtid.GTID, error) {
	h, body, err := event(ev, c, TypeMariaGTIDList)
	if err != nil {
		return nil, err
	}
	r := Reader{Rest: body}
	n := r.Uint(4) & gtidListCount
	if r.Bad || n > uint64(len(r.Rest))/16 {
		return nil, malformed(h.Type, "%d GTIDs in %d bytes", n, len(body))
	}
	list := make([]gtid.GTID, 0, n)
	for ; n > 0; n-- {
		if g := mariaGTID(uint32(r.Uint(4)), uint32(r.Uint(4)), r.Uint(8)); !g.IsZero() {
			list = append(list, g)
		}
	}
	return list, nil
}

// AppendGTIDList appends a GTID_LIST event. It sets the Type and Length of h itself. until says that a
// replica gets no more events because it has reached its UNTIL condition.
func AppendGTIDList(dst []byte, h Header, list []gtid.GTID, until bool, c Checksum) []byte {
	at, n := len(dst), uint32(len(list))
	if until {
		n |= gtidListUntil
	}
	h.Type = TypeMariaGTIDList
	dst = binary.LittleEndian.AppendUint32(begin(dst), n)
	for _, g := range list {
		domain, server, _ := g.SID.Maria()
		dst = binary.LittleEndian.AppendUint32(dst, domain)
		dst = binary.LittleEndian.AppendUint32(dst, server)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(g.GNO))
	}
	if len(list) == 0 { // room for the event that replaces it for old replicas
		dst = append(dst, 0, 0)
	}
	return finish(dst, at, h, c)
}

// maria is step for events that only MariaDB writes.
func (t *Tracker) maria(h Header, head []byte) (action, error) {
	switch h.Type {
	case TypeMariaGTID:
		if t.InTransaction() {
			return 0, t.unexpected(h)
		}
		g, err := ParseMariaGTID(head, t.checksum)
		if err != nil {
			return 0, err
		}
		t.state, t.gtid = stateBegun, g.GTID
		if g.Standalone {
			t.state = stateGTID
		}
		return actStay, nil

	case TypeMariaAnnotateRows:
		return t.part(h, false)
	case TypeMariaQueryCompressed:
		// COMMIT and similar statements are too short to be compressed.
		return t.part(h, true)
	case TypeMariaWriteRowsCompressedV1, TypeMariaUpdateRowsCompressedV1, TypeMariaDeleteRowsCompressedV1,
		TypeMariaWriteRowsCompressed, TypeMariaUpdateRowsCompressed, TypeMariaDeleteRowsCompressed:
		return t.rows(h, head)

	case TypeMariaGTIDList, TypeMariaBinlogCheckpoint, TypeMariaStartEncryption:
		if t.InTransaction() {
			return 0, t.unexpected(h)
		}
		return actStay, nil
	}
	// Parts of a transaction need no more than that: TypeMariaPartialRowData is a piece of a large rows
	// event. Events of newer servers are such parts, too. If one of them ended the transaction, the next
	// event would be an error.
	if h.Flags&FlagIgnorable != 0 || t.state == stateBegun {
		return actStay, nil
	}
	return 0, fmt.Errorf("%w: type %d of MariaDB outside a transaction", ErrUnsupported, uint8(h.Type))
}

// Capabilities of a replica. Each includes the lower ones. A MariaDB replica sends its capability
// as @mariadb_slave_capability, and all other replicas have capability 0. The numbers are those of
// MARIA_SLAVE_CAPABILITY_… in MariaDB's sql/log_event.h.
const (
	MariaAnnotate   = 1 // understands ANNOTATE_ROWS
	MariaHoles      = 2 // accepts gaps between positions
	MariaCheckpoint = 3 // understands BINLOG_CHECKPOINT
	MariaAll        = 4 // understands GTID and GTID_LIST
)

// mariaNeeds returns the capability that a replica needs for events of a type.
func mariaNeeds(t EventType) int {
	switch t {
	case TypeMariaAnnotateRows:
		return MariaAnnotate
	case TypeMariaBinlogCheckpoint:
		return MariaCheckpoint
	case TypeMariaGTID, TypeMariaGTIDList:
		return MariaAll
	}
	return 0
}

// MariaFor decides what a replica with a capability gets for an event of type t: the event itself,
// nothing, or the event that AppendMariaSubstitute creates. annotate says that the replica has
// asked for ANNOTATE_ROWS events, and standalone is the flag of a GTID event. MariaDB decides the
// same in send_event_to_slave (sql/sql_repl.cc).
func MariaFor(t EventType, capability int, annotate, standalone bool) (send, substitute bool) {
	understood := capability >= mariaNeeds(t)
	if t == TypeMariaAnnotateRows {
		understood = annotate || understood && capability < MariaHoles
	}
	switch {
	case understood:
		return true, false
	case t == TypeMariaGTID && !standalone: // it also stands for BEGIN
		return true, true
	}
	return capability < MariaHoles, true
}

// AppendMariaSubstitute appends a replacement for ev, a whole GTID, GTID_LIST, BINLOG_CHECKPOINT or
// ANNOTATE_ROWS event. The replacement has the same length, and all replicas since MySQL 5.0
// understand it. It is BEGIN for a GTID event that stands for BEGIN, and a comment for all others.
// MariaDB does the same in Query_log_event::begin_event and dummy_event (sql/log_event.cc).
func AppendMariaSubstitute(dst, ev []byte, c Checksum) ([]byte, error) {
	h, body, err := event(ev, c, TypeMariaGTID, TypeMariaGTIDList, TypeMariaBinlogCheckpoint, TypeMariaAnnotateRows)
	if err != nil {
		return nil, err
	}
	begins := false
	if h.Type == TypeMariaGTID {
		g, err := ParseMariaGTID(ev, c)
		if err != nil {
			return nil, err
		}
		begins = !g.Standalone
	}
	const (
		dummy   = 255 // Q_DUMMY
		userVar = 4 + 1
	)
	at := len(dst)
	h.Flags = h.Flags&^FlagThreadSpecific | FlagSuppressUse
	dst = begin(dst)
	switch room := len(body) - queryHeader - 1; {
	case begins && (room < len("BEGIN") || room > len("BEGIN")+math.MaxUint16):
		return nil, malformed(h.Type, "no BEGIN event can have %d bytes", h.Length)
	case begins:
		// Unknown status variables fill the rest. MariaDB before 11 uses an empty time zone
		// instead, which takes two bytes, so it cannot fill every length.
		var head [queryHeader]byte
		rest := room - len("BEGIN")
		binary.LittleEndian.PutUint16(head[queryHeader-2:], uint16(rest))
		dst = append(dst, head[:]...)
		for range rest {
			dst = append(dst, dummy)
		}
		dst = append(dst, 0)
		dst = append(dst, "BEGIN"...)
	case room >= 1:
		dst = appendComment(dst, h.Type, len(body))
	case len(body) > userVar:
		name := "!dummyvar"[:min(len("!dummyvar"), len(body)-userVar)]
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(name)))
		dst = append(dst, name...)
		dst = append(dst, 1) // the value is NULL
		h.Type = TypeUserVar
		return finish(dst, at, h, c), nil
	default:
		return nil, malformed(h.Type, "no event can have only %d bytes", h.Length)
	}
	h.Type = TypeQuery
	return finish(dst, at, h, c), nil
}

// appendComment appends the body of a QUERY event of the given size that is only a comment.
func appendComment(dst []byte, old EventType, size int) []byte {
	end := len(dst) + size
	dst = append(dst, make([]byte, queryHeader+1)...)
	dst = fmt.Appendf(dst, "# Dummy event replacing event type %d that slave cannot handle.", uint8(old))
	if len(dst) > end {
		return dst[:end]
	}
	return appendSpaces(dst, end-len(dst))
}

func appendSpaces(dst []byte, n int) []byte {
	const spaces = "                                                                "
	for ; n > len(spaces); n -= len(spaces) {
		dst = append(dst, spaces...)
	}
	return append(dst, spaces[:n]...)
}

// MariaDummy creates the same replacement as AppendMariaSubstitute for an event that arrives in
// pieces. Call Begin with the first piece, and Next for each further piece.
type MariaDummy struct {
	length uint64        // length of the event
	at     uint64        // bytes written so far
	end    [crcSize]byte // last bytes of the event
}

// Begin appends the replacement for the first piece of an event. The piece must have room for the
// header and the text of the comment.
func (m *MariaDummy) Begin(dst, piece []byte, c Checksum) ([]byte, error) {
	h, err := ParseHeader(piece)
	if err != nil {
		return nil, err
	}
	if h.Type == TypeMariaGTID || len(piece) < 2*HeaderSize+queryHeader+64 || int(h.Length) <= len(piece) {
		return nil, malformed(h.Type, "an event of %d bytes cannot start with a piece of %d", h.Length, len(piece))
	}
	at, old := len(dst), h.Type
	h.Type, h.Flags = TypeQuery, h.Flags&^FlagThreadSpecific|FlagSuppressUse
	dst = appendComment(begin(dst), old, len(piece)-HeaderSize)
	h.Put(dst[at:])
	*m = MariaDummy{length: uint64(h.Length), end: [crcSize]byte{' ', ' ', ' ', ' '}}
	if c == ChecksumCRC32 {
		var sum Hash
		sum.Reset(h.Length)
		_, _ = sum.Write(dst[at:min(len(dst), at+int(h.Length)-crcSize)])
		var spaces [4096]byte
		appendSpaces(spaces[:0], len(spaces))
		for left := int(h.Length) - crcSize - len(piece); left > 0; left -= len(spaces) {
			_, _ = sum.Write(spaces[:min(left, len(spaces))])
		}
		binary.LittleEndian.PutUint32(m.end[:], sum.sum)
	}
	m.finish(dst[at:])
	return dst, nil
}

// Next appends the replacement for the next n bytes.
func (m *MariaDummy) Next(dst []byte, n int) []byte {
	at := len(dst)
	dst = appendSpaces(dst, n)
	m.finish(dst[at:])
	return dst
}

// finish writes the last bytes of the event into piece, as far as they belong there.
func (m *MariaDummy) finish(piece []byte) {
	for i := range m.end {
		if at := m.length - crcSize + uint64(i); at >= m.at && at < m.at+uint64(len(piece)) {
			piece[at-m.at] = m.end[i]
		}
	}
	m.at += uint64(len(piece))
}
