package binlog

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"io"
)

const queryHeader = 13

// Query is a QUERY event: a statement, or BEGIN, COMMIT and the like.
//
//	off size field, after the header
//	  0    4 thread
//	  4    4 execution time, seconds
//	  8    1 length of the schema's name
//	  9    2 error code
//	 11    2 length of the status variables
//	 13      status variables, schema, NUL, statement up to the end
type Query struct {
	Thread     uint32
	ExecTime   uint32
	ErrorCode  uint16
	StatusVars []byte
	Schema     []byte
	Text       []byte // the part of the statement that head contains
	TextLength int    // length of the whole statement in bytes
}

// ParseQuery parses a QUERY event. head is the whole event, or at least its first MaxWhole bytes if
// it is longer. The slices of the Query point into head.
func ParseQuery(head []byte, c Checksum) (Query, error) {
	h, err := ParseHeader(head)
	if err != nil {
		return Query{}, err
	}
	if h.Type != TypeQuery {
		return Query{}, malformed(h.Type, "not a Query event")
	}
	return parseQuery(h, head, c)
}

// ParseStatement is ParseQuery for QUERY events and for MariaDB's QUERY_COMPRESSED events. Of a compressed
// statement, Text has at most the first MaxWhole bytes. ev may be longer than MaxWhole bytes.
func ParseStatement(ev []byte, c Checksum) (Query, error) {
	h, err := ParseHeader(ev)
	if err != nil || h.Type != TypeMariaQueryCompressed {
		return ParseQuery(ev, c)
	}
	q, err := parseQuery(h, ev, c)
	if err != nil {
		return Query{}, err
	}
	whole := len(q.Text) == q.TextLength
	r := Reader{Rest: q.Text}
	q.TextLength = int(r.High(r.Uint(1) & 7))
	z, err := zlib.NewReader(bytes.NewReader(r.Rest))
	if err != nil {
		return Query{}, malformed(h.Type, "%v", err)
	}
	q.Text, err = io.ReadAll(io.LimitReader(z, int64(min(q.TextLength, MaxWhole))))
	if err != nil && whole {
		return Query{}, malformed(h.Type, "%v", err)
	}
	return q, nil
}

func parseQuery(h Header, head []byte, c Checksum) (Query, error) {
	if err := fits(&h, head); err != nil {
		return Query{}, err
	}
	end := int(h.Length) - c.Size() // length of the body
	b := head[HeaderSize:max(HeaderSize, min(len(head), end))]
	if len(b) < queryHeader {
		return Query{}, malformed(h.Type, "%d bytes are too short", h.Length)
	}
	q := Query{
		Thread:    binary.LittleEndian.Uint32(b),
		ExecTime:  binary.LittleEndian.Uint32(b[4:]),
		ErrorCode: binary.LittleEndian.Uint16(b[9:]),
	}
	schema, status := int(b[8]), int(binary.LittleEndian.Uint16(b[11:]))
	b = b[queryHeader:]
	if len(b) < status+schema+1 || b[status+schema] != 0 {
		return Query{}, malformed(h.Type, "no room for %d bytes of status variables and a schema of %d", status, schema)
	}
	q.StatusVars, q.Schema = b[:status], b[status:status+schema]
	q.Text = b[status+schema+1:]
	q.TextLength = end - HeaderSize - queryHeader - status - schema - 1
	return q, nil
}

// HasXID reports whether the statement is one that MySQL commits in InnoDB and in the binlog together, as atomic DDL.
func (q *Query) HasXID() bool { return xidInfo(q.StatusVars) != "" }

// ParseXID parses a whole XID event. It returns the number that the server gave to the committed
// transaction. Only that server can interpret it.
func ParseXID(ev []byte, c Checksum) (uint64, error) {
	_, body, err := event(ev, c, TypeXID)
	if err != nil {
		return 0, err
	}
	if len(body) != 8 {
		return 0, malformed(TypeXID, "%d bytes instead of 8", len(body))
	}
	return binary.LittleEndian.Uint64(body), nil
}

// XAPrepare is an XA_PREPARE event. The body is: u8 one phase, u32 format, u32 length of the gtrid,
// u32 length of the bqual, gtrid, bqual.
type XAPrepare struct {
	OnePhase bool // the event also commits the transaction
	Format   uint32
	GTRID    []byte // at most 64 bytes; points into the event
	BQUAL    []byte // at most 64 bytes; points into the event
}

// ParseXAPrepare parses a whole XA_PREPARE event.
func ParseXAPrepare(ev []byte, c Checksum) (XAPrepare, error) {
	_, body, err := event(ev, c, TypeXAPrepare)
	if err != nil {
		return XAPrepare{}, err
	}
	r := Reader{Rest: body}
	x := XAPrepare{OnePhase: r.Uint(1) != 0, Format: uint32(r.Uint(4))}
	n, m := r.Uint(4), r.Uint(4)
	x.GTRID, x.BQUAL = r.Bytes(n), r.Bytes(m)
	if r.Bad || n > 64 || m > 64 {
		return XAPrepare{}, malformed(TypeXAPrepare, "%x", body[:min(len(body), 200)])
	}
	return x, nil
}

// Incident is an INCIDENT event: the source may have lost events, and replicas stop. The body is:
// u16 number, u8 length, text.
type Incident struct {
	Number uint16 // 1: lost events
	Text   string
}

// ParseIncident parses a whole INCIDENT event.
func ParseIncident(ev []byte, c Checksum) (Incident, error) {
	_, body, err := event(ev, c, TypeIncident)
	if err != nil {
		return Incident{}, err
	}
	r := Reader{Rest: body}
	i := Incident{Number: uint16(r.Uint(2))}
	i.Text = string(r.Bytes(r.Uint(1)))
	if r.Bad {
		return Incident{}, malformed(TypeIncident, "%x", body[:min(len(body), 200)])
	}
	return i, nil
}

// PayloadHeader describes a TRANSACTION_PAYLOAD event, which holds the compressed events of a
// transaction. The body is a list of fields, and then the payload. Each field has a type, a length
// and a value, all length-encoded. Type 1 is the size of the payload, type 2 the compression, and
// type 3 the uncompressed size. Type 0, without a length, ends the list.
type PayloadHeader struct {
	Compression  uint64 // 0 for zstd, 255 for no compression
	Uncompressed uint64 // size of the events in bytes
	Size         uint64 // size of the payload in bytes
	Offset       int    // position of the payload in the event
}

// ParsePayloadHeader parses the fields of a TRANSACTION_PAYLOAD event. head is the whole event, or
// at least its first MaxWhole bytes if it is longer.
func ParsePayloadHeader(head []byte, c Checksum) (PayloadHeader, error) {
	h, err := ParseHeader(head)
	if err != nil {
		return PayloadHeader{}, err
	}
	if h.Type != TypeTransactionPayload {
		return PayloadHeader{}, malformed(h.Type, "not a Transaction_payload event")
	}
	if err := fits(&h, head); err != nil {
		return PayloadHeader{}, err
	}
	end := int(h.Length) - c.Size()
	r := Reader{Rest: head[HeaderSize:max(HeaderSize, min(len(head), end))]}
	all := len(r.Rest)
	var p PayloadHeader
	for {
		kind := r.Lenenc()
		if r.Bad || kind == 0 {
			break
		}
		value := Reader{Rest: r.Bytes(r.Lenenc())}
		switch kind {
		case 1:
			p.Size = value.Lenenc()
		case 2:
			p.Compression = value.Lenenc()
		case 3:
			p.Uncompressed = value.Lenenc()
		}
		r.Bad = r.Bad || value.Bad
	}
	p.Offset = HeaderSize + all - len(r.Rest)
	if r.Bad || p.Size != uint64(end-p.Offset) {
		return PayloadHeader{}, malformed(h.Type, "its fields do not match its length of %d bytes", h.Length)
	}
	return p, nil
}

// fits checks that head is the whole event, or at least its first MaxWhole bytes.
func fits(h *Header, head []byte) error {
	if uint64(len(head)) > uint64(h.Length) || uint64(len(head)) < min(uint64(h.Length), MaxWhole) {
		return malformed(h.Type, "%d bytes given of an event of %d", len(head), h.Length)
	}
	return nil
}

// Session returns sql_mode and the collation of character_set_client from the status variables of a
// QUERY event. Servers write both before all variables that Session does not know.
func (q *Query) Session() (mode uint64, collation uint16) {
	mode, rest := q.upToCharsets()
	if rest == nil {
		return mode, 0
	}
	return mode, binary.LittleEndian.Uint16(rest)
}

// TimeZone returns the session's time_zone. Servers log it only if the statement has used it, and right after
// the character sets.
func (q *Query) TimeZone() []byte {
	const timeZone = 5
	_, rest := q.upToCharsets()
	r := Reader{Rest: rest}
	r.Bytes(6)
	if r.Uint(1) != timeZone {
		return nil
	}
	return r.Bytes(r.Uint(1))
}

// Databases returns the names of the databases that MySQL lists for parallel replicas. They point into StatusVars.
func (q *Query) Databases() (names [][]byte) {
	const timeZone, timeNames, databaseCharset, updatedTables, written, invoker, databases = 5, 7, 8, 9, 10, 11, 12
	const tooMany = 254
	_, rest := q.upToCharsets()
	r := Reader{Rest: rest}
	r.Bytes(6)
	for {
		switch r.Uint(1) {
		case timeZone:
			r.Bytes(r.Uint(1))
		case timeNames, databaseCharset:
			r.Bytes(2)
		case updatedTables:
			r.Bytes(8)
		case written:
			r.Bytes(4)
		case invoker:
			r.Bytes(r.Uint(1))
			r.Bytes(r.Uint(1))
		case databases:
			for range r.Uint(1) % tooMany {
				name, after, _ := bytes.Cut(r.Rest, []byte{0})
				names, r.Rest = append(names, name), after
			}
			return names
		default:
			return nil
		}
	}
}

// upToCharsets returns sql_mode, and the status variables from the value of the character sets on, or nil.
func (q *Query) upToCharsets() (mode uint64, rest []byte) {
	const flags, sqlMode, autoIncrement, charsets, catalog, mariaCollations = 0, 1, 3, 4, 6, 131
	for r := (Reader{Rest: q.StatusVars}); len(r.Rest) > 2 && !r.Bad; {
		switch r.Uint(1) {
		case flags, autoIncrement:
			r.Bytes(4)
		case sqlMode:
			mode = r.Uint(8)
		case catalog:
			r.Bytes(r.Uint(1))
		case mariaCollations: // character_set_collations, as pairs of ids
			r.Bytes(4 * r.Uint(1))
		case charsets:
			return mode, r.Rest
		default:
			return mode, nil
		}
	}
	return mode, nil
}
