package binlog

import (
	"encoding/binary"
	"fmt"

	"kingbus/internal/mysql/gtid"
)

// MaxWhole is how many bytes of an event the Tracker needs at once. It needs the whole event, or at
// least its first MaxWhole bytes if the event is longer. These are enough to reach the statement of
// a QUERY event after the longest status variables (64 KiB).
const MaxWhole = 128 << 10

// Tracker follows the events of a binlog one by one, and knows where transactions begin and end.
// All of kingbus uses it to find boundaries: positions at which no transaction is open.
//
// A transaction is what a source commits as one, and a replica must receive as one:
//
//   - GTID event, BEGIN … XID or COMMIT or ROLLBACK
//   - GTID event, one statement (DDL, XA COMMIT, XA ROLLBACK), after the INTVAR, RAND and USER_VAR
//     events that belong to it
//   - GTID event, XA START … XA_PREPARE
//   - GTID event, TRANSACTION_PAYLOAD
//   - all of these except the last also without a GTID event (gtid_mode OFF up to 5.6)
//   - INCIDENT, with or without a GTID event
//   - with MariaDB: its own GTID event, which either comes before one statement or stands for BEGIN
//
// MySQL's own rules are in sql/rpl_trx_boundary_parser.cc. Some sequences of events cause only a
// warning there, although no server can have written them. Next returns an error for these, because
// a stream that the Tracker misunderstands would be stored under wrong coordinates.
//
// The zero value is at the start of a file. A Tracker is a plain value, so a copy is independent.
// If two Trackers have the same state (AppendBinary) and get the same events, they have the same
// effects and the same new state. It does not matter how much of a long event each of them gets.
//
// The nodes of a cluster rely on that across releases. So the effect of an event that an earlier
// release accepts must never change (TestTrackerRules). New event types need a new format of the
// cluster, see docs/format/entry.md.
type Tracker struct {
	state     trackerState
	formatted bool     // the file's format description has been read
	checksum  Checksum // checksum algorithm of the file, once formatted is true

	// The open transaction; zero if none is open.
	gtid   gtid.GTID
	length uint64 // length of its events so far, in bytes
	want   uint64 // length in its GTID event, 0 if unknown

	// tag is the last tag that was read. Reusing it saves allocations in a stream with few tags.
	tag string
}

type trackerState uint8

const (
	// stateNone: no transaction is open.
	stateNone trackerState = iota
	// stateContext: a TRANSACTION_CONTEXT event was read, and its GTID event must follow.
	stateContext
	// stateGTID: a GTID event was read, and nothing after it.
	stateGTID
	// stateStatement: events that belong to a statement were read, without BEGIN. The end of the
	// statement ends the transaction.
	stateStatement
	// stateBegun: BEGIN or XA START was read.
	stateBegun

	stateCount
)

func (s trackerState) String() string {
	return [stateCount]string{
		"outside a transaction", "after Transaction_context", "after a GTID", "within a statement", "within BEGIN",
	}[s]
}

// Effect is the effect of one event.
type Effect struct {
	Header Header

	Boundary bool // no transaction is open after this event
	Began    bool // this event is the first of a transaction
	Ended    bool // this event is the last of a transaction

	// The fields below describe the transaction that ended. They are zero if none did.

	// GTID is zero if the transaction is anonymous or has no GTID event.
	GTID gtid.GTID

	// Length is the size of its events in bytes. Announced is the length in its GTID event, or 0 if
	// that has none (before 8.0). Servers write equal values, but neither they nor Next check that.
	Length    uint64
	Announced uint64
}

// Next handles an event. Call it for every event, in order. head is the whole event, or at least
// its first MaxWhole bytes if it is longer. Next does not keep it. If the caller passes an event on
// in pieces, it must apply the effect with the last piece.
//
// Events that exist only on the wire change nothing, so the caller may leave them out: heartbeats,
// and events with FlagArtificial. A source sends a format description in the middle of a file when
// a replica resumes there. Next accepts it outside transactions, and takes the checksum algorithm
// from it.
//
// An error wraps ErrMalformed or ErrUnsupported, and leaves the Tracker unchanged.
func (t *Tracker) Next(head []byte) (e Effect, err error) {
	h := &e.Header
	if err := h.Parse(head); err != nil {
		return Effect{}, err
	}
	if err := fits(h, head); err != nil {
		return Effect{}, err
	}
	if h.Type.IsHeartbeat() || h.Artificial() {
		e.Boundary = !t.InTransaction()
		return e, nil
	}
	if t.inside(h) {
		t.length += uint64(h.Length)
		return e, nil
	}
	n := *t // so that an error changes nothing
	act, err := n.step(*h, head)
	if err != nil {
		return Effect{}, err
	}
	was := t.InTransaction()
	switch {
	case act == actEnd:
		e.Began, e.Ended = !was, true
		e.GTID, e.Length, e.Announced = n.gtid, n.length+uint64(h.Length), n.want
		n.close()
	case n.InTransaction():
		e.Began = !was
		n.length += uint64(h.Length)
	}
	e.Boundary = !n.InTransaction()
	*t = n
	return e, nil
}

// inside reports whether the event only makes the open transaction longer. That is true for most
// events of a binlog. inside is faster than step and has the same result.
func (t *Tracker) inside(h *Header) bool {
	switch h.Type {
	case TypeTableMap, TypeWriteRows, TypeUpdateRows, TypeDeleteRows,
		TypeWriteRowsV1, TypeUpdateRowsV1, TypeDeleteRowsV1:
		return t.state == stateBegun && int(h.Length) >= HeaderSize+rowsHead+t.checksum.Size()
	}
	return false
}

// action tells Next what to do after step.
type action int

const (
	actStay action = iota // nothing; the state says whether a transaction is open
	actEnd                // end the transaction, which the event may also have begun
)

// step applies an event to the state. Next ends the transaction if step returns actEnd.
func (t *Tracker) step(h Header, head []byte) (action, error) {
	if h.Type == TypeFormatDescription {
		return actStay, t.format(h, head)
	}
	if !t.formatted {
		return 0, malformed(h.Type, "the first event of a file must be a %s", TypeFormatDescription)
	}
	if int(h.Length) < HeaderSize+t.checksum.Size() {
		return 0, malformed(h.Type, "no room for a checksum in %d bytes", h.Length)
	}
	switch h.Type {
	case TypeGTID, TypeAnonymousGTID, TypeGTIDTagged:
		return actStay, t.begin(h, head)
	case TypeQuery:
		return t.query(h, head)

	case TypeXID, TypeXAPrepare:
		// If no transaction has begun, events are missing.
		if t.state != stateBegun {
			return 0, t.unexpected(h)
		}
		return actEnd, nil

	case TypeTransactionPayload:
		// The payload contains its own BEGIN and XID. Servers that compress always write a GTID
		// event, possibly an anonymous one.
		if t.state != stateGTID {
			return 0, t.unexpected(h)
		}
		return actEnd, nil

	case TypeIntvar, TypeRand, TypeUserVar, TypeRowsQuery, TypeTableMap, TypeBeginLoadQuery, TypeAppendBlock:
		return t.part(h, false)
	case TypeWriteRowsV1, TypeUpdateRowsV1, TypeDeleteRowsV1,
		TypeWriteRows, TypeUpdateRows, TypeDeleteRows, TypePartialUpdateRows:
		return t.rows(h, head)
	case TypeExecuteLoadQuery, TypeDeleteFile, TypeViewChange:
		return t.part(h, true)

	case TypeIncident:
		// An INCIDENT is always a transaction of its own, with or without a GTID event. If it came
		// after BEGIN, MySQL would also end that transaction.
		return actEnd, nil

	case TypeTransactionContext:
		// Group replication writes this event before the GTID event.
		if t.state == stateNone {
			t.state = stateContext
		}
		return actStay, nil

	case TypeRotate, TypeStop, TypePreviousGTIDs:
		// A server writes each transaction as a whole, under the lock of the log, and these events
		// only between transactions.
		if t.InTransaction() {
			return 0, t.unexpected(h)
		}
		return actStay, nil
	}
	if h.Type.IsMariaDB() {
		return t.maria(h, head)
	}
	if h.Flags&FlagIgnorable != 0 {
		return actStay, nil
	}
	return 0, fmt.Errorf("%w: type %d (%s), which must not be ignored", ErrUnsupported, uint8(h.Type), h.Type)
}

func (t *Tracker) unexpected(h Header) error {
	return malformed(h.Type, "not expected %s", t.state)
}

// format handles a format description event.
func (t *Tracker) format(h Header, head []byte) error {
	if t.InTransaction() {
		return t.unexpected(h)
	}
	f, err := ParseFormatDescription(head) // the only event that causes allocations
	if err != nil {
		return err
	}
	t.formatted, t.checksum = true, f.Checksum
	return nil
}

// begin handles a GTID event.
func (t *Tracker) begin(h Header, head []byte) error {
	// If the previous transaction has not ended, events are missing.
	if t.InTransaction() && t.state != stateContext {
		return t.unexpected(h)
	}
	g, err := parseGTID(head, t.checksum, t.tag)
	if err != nil {
		return err
	}
	if tag := g.GTID.SID.Tag; tag != "" {
		t.tag = tag
	}
	t.state, t.gtid, t.want = stateGTID, g.GTID, g.TransactionLength
	return nil
}

// part handles an event that belongs to a statement. last says that the statement ends with this
// event. Without BEGIN, the end of the statement also ends the transaction.
func (t *Tracker) part(h Header, last bool) (action, error) {
	switch t.state {
	case stateBegun:
		return actStay, nil
	case stateContext:
		return 0, t.unexpected(h)
	}
	if last {
		return actEnd, nil
	}
	t.state = stateStatement
	return actStay, nil
}

const (
	tableIDSize = 6               // before 5.1.16 the post-header had 4 bytes
	rowsHead    = tableIDSize + 2 // a rows event begins with the table id and flags
)

// rows handles an event with row images. A flag marks the last such event of a statement.
func (t *Tracker) rows(h Header, head []byte) (action, error) {
	const stmtEnd = 1
	if len(head) < HeaderSize+rowsHead {
		return 0, malformed(h.Type, "%d bytes are too short", len(head))
	}
	flags := binary.LittleEndian.Uint16(head[HeaderSize+tableIDSize:])
	return t.part(h, flags&stmtEnd != 0)
}

// query handles a QUERY event.
func (t *Tracker) query(h Header, head []byte) (action, error) {
	head = head[:min(len(head), MaxWhole)] // the effect must not depend on the length of head
	q, err := ParseQuery(head, t.checksum)
	if err != nil {
		return 0, err
	}
	switch kind := statementKind(q); kind {
	case statementBegin:
		if t.state != stateNone && t.state != stateGTID {
			return 0, t.unexpected(h)
		}
		t.state = stateBegun
		return actStay, nil
	case statementEnd:
		if t.state != stateBegun {
			return 0, malformed(h.Type, "%q not expected %s", q.Text, t.state)
		}
		return actEnd, nil
	case statementXAEnd:
		if t.state == stateContext {
			return 0, t.unexpected(h)
		}
		return actEnd, nil
	}
	return t.part(h, true)
}

func (t *Tracker) close() {
	t.state, t.gtid, t.length, t.want = stateNone, gtid.GTID{}, 0, 0
}

// Abort drops the open transaction, if there is one. Call it when the connection to the source has
// failed, or when the file has ended.
func (t *Tracker) Abort() { t.close() }

// NewFile drops the open transaction, if there is one. The next event must be the format
// description of another file.
func (t *Tracker) NewFile() {
	t.close()
	t.formatted, t.checksum = false, ChecksumNone
}

// InTransaction reports whether a transaction is open.
func (t *Tracker) InTransaction() bool { return t.state != stateNone }

// GTID returns the GTID of the open transaction, or zero if there is none.
func (t *Tracker) GTID() gtid.GTID { return t.gtid }

// ForgetMaria drops the GTID of the open transaction if it is MariaDB's. The releases that wrote entries
// of version 1 did not know it.
func (t *Tracker) ForgetMaria() {
	if _, _, maria := t.gtid.SID.Maria(); maria {
		t.gtid = gtid.GTID{}
	}
}

// Checksum returns the checksum algorithm of the next event. ok is false before the format
// description of the file.
func (t *Tracker) Checksum() (c Checksum, ok bool) { return t.checksum, t.formatted }

// AppendBinary appends the state, for a checkpoint. The state has no version, because the
// checkpoint has one.
//
//	size field
//	   1 state
//	   1 1 if the format description was seen
//	   1 checksum algorithm
//	   8 length so far
//	   8 length announced
//	  16 UUID
//	   8 transaction number
//	   1 length of the tag, then the tag
func (t *Tracker) AppendBinary(dst []byte) []byte {
	dst = append(dst, byte(t.state), 0, byte(t.checksum))
	if t.formatted {
		dst[len(dst)-2] = 1
	}
	dst = binary.LittleEndian.AppendUint64(dst, t.length)
	dst = binary.LittleEndian.AppendUint64(dst, t.want)
	dst = append(dst, t.gtid.SID.UUID[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(t.gtid.GNO))
	dst = append(dst, byte(len(t.gtid.SID.Tag)))
	return append(dst, t.gtid.SID.Tag...)
}

// Decode sets t to the state at the start of b, and returns the bytes after the state.
func (t *Tracker) Decode(b []byte) (rest []byte, err error) {
	r := Reader{Rest: b}
	var n Tracker
	n.state = trackerState(r.Uint(1))
	formatted := r.Uint(1)
	n.formatted = formatted == 1
	n.checksum = Checksum(r.Uint(1))
	n.length = r.Uint(8)
	n.want = r.Uint(8)
	copy(n.gtid.SID.UUID[:], r.Bytes(16))
	n.gtid.GNO = int64(r.Uint(8))
	n.gtid.SID, err = gtid.ParseSID(n.gtid.SID.UUID, string(r.Bytes(r.Uint(1))))
	if r.Bad || err != nil || formatted > 1 || n.state >= stateCount ||
		!n.InTransaction() && n.length|n.want|uint64(n.gtid.GNO) != 0 {
		return nil, fmt.Errorf("%w: not the state of a tracker", ErrMalformed)
	}
	n.tag = n.gtid.SID.Tag
	*t = n
	return r.Rest, nil
}
