// Package binlog reads and writes MySQL's binary log, version 4: event headers, checksums, and the
// events that kingbus must understand or create itself. Its Tracker finds where transactions begin
// and end. Row images and statements are opaque to it.
//
// The package has no goroutines, clock, I/O or state. Its input may come from a hostile peer: every
// length is checked, nothing panics, and no decoder allocates more than a small multiple of its
// input.
//
// Decoders take a whole event with header and checksum, as it is in the file, and on the wire after
// the 0 byte of the packet. Some need only the beginning of a long event, and say so.
//
// The formats are described in the MySQL manual, "The Binary Log", and in MySQL's
// libs/mysql/binlog/event and sql/log_event.cc. All numbers are little-endian.
package binlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
)

// HeaderSize is the length of every event's header in bytes.
const HeaderSize = 19

// Every binlog file starts with Magic. MagicSize is its length, and so the position of the first
// event.
const (
	Magic     = "\xfebin"
	MagicSize = 4
)

// MaxEventSize is the maximum length of an event in bytes. MySQL's dump thread refuses to send more
// than 1 GiB (the maximum of max_allowed_packet) plus room for the headers of the statement.
const MaxEventSize = 1<<30 + 1<<20

var (
	// ErrMalformed is wrapped by the errors for bytes that no server writes.
	ErrMalformed = errors.New("malformed binlog event")

	// ErrUnsupported is wrapped by the errors for events that this kingbus does not know and may
	// not ignore.
	ErrUnsupported = errors.New("unsupported binlog event")

	// ErrTruncated is wrapped by the error of a server whose file ends inside an event.
	ErrTruncated = errors.New("the file ends inside an event")
)

// EventType is the type byte of an event header.
type EventType uint8

// Event types. Types that only servers before MySQL 5.1 wrote have no constant.
const (
	TypeQuery              EventType = 2
	TypeStop               EventType = 3
	TypeRotate             EventType = 4
	TypeIntvar             EventType = 5
	TypeAppendBlock        EventType = 9
	TypeDeleteFile         EventType = 11
	TypeRand               EventType = 13
	TypeUserVar            EventType = 14
	TypeFormatDescription  EventType = 15
	TypeXID                EventType = 16
	TypeBeginLoadQuery     EventType = 17
	TypeExecuteLoadQuery   EventType = 18
	TypeTableMap           EventType = 19
	TypeWriteRowsV1        EventType = 23
	TypeUpdateRowsV1       EventType = 24
	TypeDeleteRowsV1       EventType = 25
	TypeIncident           EventType = 26
	TypeHeartbeat          EventType = 27
	TypeIgnorable          EventType = 28
	TypeRowsQuery          EventType = 29
	TypeWriteRows          EventType = 30
	TypeUpdateRows         EventType = 31
	TypeDeleteRows         EventType = 32
	TypeGTID               EventType = 33
	TypeAnonymousGTID      EventType = 34
	TypePreviousGTIDs      EventType = 35
	TypeTransactionContext EventType = 36
	TypeViewChange         EventType = 37
	TypeXAPrepare          EventType = 38
	TypePartialUpdateRows  EventType = 39
	TypeTransactionPayload EventType = 40
	TypeHeartbeatV2        EventType = 41
	TypeGTIDTagged         EventType = 42

	TypeMariaAnnotateRows           EventType = 160
	TypeMariaBinlogCheckpoint       EventType = 161
	TypeMariaGTID                   EventType = 162
	TypeMariaGTIDList               EventType = 163
	TypeMariaStartEncryption        EventType = 164
	TypeMariaQueryCompressed        EventType = 165
	TypeMariaWriteRowsCompressedV1  EventType = 166
	TypeMariaUpdateRowsCompressedV1 EventType = 167
	TypeMariaDeleteRowsCompressedV1 EventType = 168
	TypeMariaWriteRowsCompressed    EventType = 169
	TypeMariaUpdateRowsCompressed   EventType = 170
	TypeMariaDeleteRowsCompressed   EventType = 171
	TypeMariaPartialRowData         EventType = 172
)

// typeNames has the names that SHOW BINLOG EVENTS prints.
var typeNames = [256]string{
	1:                               "Start_v3",
	TypeQuery:                       "Query",
	TypeStop:                        "Stop",
	TypeRotate:                      "Rotate",
	TypeIntvar:                      "Intvar",
	6:                               "Load",
	8:                               "Create_file",
	TypeAppendBlock:                 "Append_block",
	10:                              "Exec_load",
	TypeDeleteFile:                  "Delete_file",
	12:                              "New_load",
	TypeRand:                        "RAND",
	TypeUserVar:                     "User var",
	TypeFormatDescription:           "Format_desc",
	TypeXID:                         "Xid",
	TypeBeginLoadQuery:              "Begin_load_query",
	TypeExecuteLoadQuery:            "Execute_load_query",
	TypeTableMap:                    "Table_map",
	20:                              "Write_rows_event_old",
	21:                              "Update_rows_event_old",
	22:                              "Delete_rows_event_old",
	TypeWriteRowsV1:                 "Write_rows_v1",
	TypeUpdateRowsV1:                "Update_rows_v1",
	TypeDeleteRowsV1:                "Delete_rows_v1",
	TypeIncident:                    "Incident",
	TypeHeartbeat:                   "Heartbeat",
	TypeHeartbeatV2:                 "Heartbeat",
	TypeIgnorable:                   "Ignorable",
	TypeRowsQuery:                   "Rows_query",
	TypeWriteRows:                   "Write_rows",
	TypeUpdateRows:                  "Update_rows",
	TypeDeleteRows:                  "Delete_rows",
	TypeGTID:                        "Gtid",
	TypeMariaGTID:                   "Gtid",
	TypeAnonymousGTID:               "Anonymous_Gtid",
	TypePreviousGTIDs:               "Previous_gtids",
	TypeTransactionContext:          "Transaction_context",
	TypeViewChange:                  "View_change",
	TypeXAPrepare:                   "XA_prepare",
	TypePartialUpdateRows:           "Update_rows_partial",
	TypeTransactionPayload:          "Transaction_payload",
	TypeGTIDTagged:                  "Gtid_tagged_log_event",
	TypeMariaAnnotateRows:           "Annotate_rows",
	TypeMariaBinlogCheckpoint:       "Binlog_checkpoint",
	TypeMariaGTIDList:               "Gtid_list",
	TypeMariaStartEncryption:        "Start_encryption",
	TypeMariaQueryCompressed:        "Query_compressed",
	TypeMariaWriteRowsCompressedV1:  "Write_rows_compressed_v1",
	TypeMariaUpdateRowsCompressedV1: "Update_rows_compressed_v1",
	TypeMariaDeleteRowsCompressedV1: "Delete_rows_compressed_v1",
	TypeMariaWriteRowsCompressed:    "Write_rows_compressed",
	TypeMariaUpdateRowsCompressed:   "Update_rows_compressed",
	TypeMariaDeleteRowsCompressed:   "Delete_rows_compressed",
	TypeMariaPartialRowData:         "Partial_rows",
}

// String returns the name that SHOW BINLOG EVENTS prints, or "Type_99" for a type without a name.
func (t EventType) String() string {
	if name := typeNames[t]; name != "" {
		return name
	}
	return "Type_" + strconv.Itoa(int(t))
}

// IsMariaDB reports whether only MariaDB writes events of this type.
func (t EventType) IsMariaDB() bool { return t >= TypeMariaAnnotateRows }

// Types is a set of event types. MySQL is the highest type of MySQL in the set, and MariaDB the
// highest of those that only MariaDB writes. New types always get higher numbers. 0 means no limit,
// so the zero value has all types.
type Types struct{ MySQL, MariaDB EventType }

// Has reports whether t is in the set.
func (s Types) Has(t EventType) bool {
	newest := s.MySQL
	if t.IsMariaDB() {
		newest = s.MariaDB
	}
	return newest == 0 || t <= newest
}

// IsGTID reports whether the event opens a transaction in MySQL's binlog. It has the GTID of the
// transaction, or says that it is anonymous.
func (t EventType) IsGTID() bool {
	return t == TypeGTID || t == TypeAnonymousGTID || t == TypeGTIDTagged
}

// IsHeartbeat reports whether the event is a heartbeat of either version. Heartbeats exist only on
// the wire.
func (t EventType) IsHeartbeat() bool { return t == TypeHeartbeat || t == TypeHeartbeatV2 }

// Flags of an event header.
const (
	FlagInUse          = 0x01  // for a format description: the file is open, or was not closed properly
	FlagThreadSpecific = 0x04  // the statement uses temporary tables
	FlagSuppressUse    = 0x08  // no USE before the statement
	FlagArtificial     = 0x20  // created for the wire, not in a file
	FlagRelayLog       = 0x40  // written by a replica into its relay log
	FlagIgnorable      = 0x80  // a reader that does not know the type may skip the event
	FlagNoFilter       = 0x100 // replication filters do not apply
	FlagMTSIsolate     = 0x200 // must not be applied in parallel with others
)

// Header is the fixed start of every event:
//
//	off size field
//	  0    4 timestamp, seconds since 1970
//	  4    1 type
//	  5    4 server id
//	  9    4 length of the event in bytes, header and checksum included
//	 13    4 end_log_pos: position after the event, modulo 2^32
//	 17    2 flags
type Header struct {
	Timestamp uint32
	Type      EventType
	ServerID  uint32
	Length    uint32
	LogPos    uint32
	Flags     uint16
}

// ParseHeader parses the header at the start of b. It checks that an event can have the length in
// the header, but not that b is that long.
func ParseHeader(b []byte) (h Header, err error) {
	err = h.Parse(b)
	return h, err
}

// Parse is ParseHeader in place. After an error, h is unchanged. Code that runs for each event uses it,
// and passes a pointer on: to copy a header whose fields were just written stalls the CPU.
func (h *Header) Parse(b []byte) error {
	if len(b) < HeaderSize {
		return fmt.Errorf("%w: %d bytes are too short for a header", ErrMalformed, len(b))
	}
	typ, length := EventType(b[4]), binary.LittleEndian.Uint32(b[9:])
	if length < HeaderSize || length > MaxEventSize {
		return fmt.Errorf("%w: %s event of %d bytes", ErrMalformed, typ, length)
	}
	h.Timestamp = binary.LittleEndian.Uint32(b)
	h.Type = typ
	h.ServerID = binary.LittleEndian.Uint32(b[5:])
	h.Length = length
	h.LogPos = binary.LittleEndian.Uint32(b[13:])
	h.Flags = binary.LittleEndian.Uint16(b[17:])
	return nil
}

// Put writes the header into b, which must have HeaderSize bytes.
func (h Header) Put(b []byte) {
	_ = b[HeaderSize-1]
	binary.LittleEndian.PutUint32(b, h.Timestamp)
	b[4] = byte(h.Type)
	binary.LittleEndian.PutUint32(b[5:], h.ServerID)
	binary.LittleEndian.PutUint32(b[9:], h.Length)
	binary.LittleEndian.PutUint32(b[13:], h.LogPos)
	binary.LittleEndian.PutUint16(b[17:], h.Flags)
}

// Artificial reports whether the event was created for the wire and is in no file.
func (h *Header) Artificial() bool { return h.Flags&FlagArtificial != 0 }

// event checks that ev is a whole event of one of the given types, and has the length in its
// header. It returns the header, and the body without the checksum.
func event(ev []byte, c Checksum, types ...EventType) (Header, []byte, error) {
	h, err := ParseHeader(ev)
	if err != nil {
		return Header{}, nil, err
	}
	if uint64(h.Length) != uint64(len(ev)) {
		return Header{}, nil, fmt.Errorf("%w: %s event of %d bytes, but its header says %d",
			ErrMalformed, h.Type, len(ev), h.Length)
	}
	if len(ev) < HeaderSize+c.Size() {
		return Header{}, nil, malformed(h.Type, "no room for a checksum")
	}
	for _, t := range types {
		if h.Type == t {
			return h, ev[HeaderSize : len(ev)-c.Size()], nil
		}
	}
	return Header{}, nil, fmt.Errorf("%w: a %s event instead of %s", ErrMalformed, h.Type, types[0])
}

func malformed(t EventType, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrMalformed, t, fmt.Sprintf(format, args...))
}

// begin appends room for the header of a new event to dst. The caller appends the body, and then
// calls finish.
func begin(dst []byte) []byte { return append(dst, make([]byte, HeaderSize)...) }

// finish completes the event that begins at dst[at]: it appends the checksum and fills in the
// header. It sets the Length of h.
func finish(dst []byte, at int, h Header, c Checksum) []byte {
	dst = append(dst, make([]byte, c.Size())...)
	h.Length = uint32(len(dst) - at)
	h.Put(dst[at:])
	if c == ChecksumCRC32 {
		UpdateChecksum(dst[at:])
	}
	return dst
}
