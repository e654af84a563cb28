// Package hook defines the hooks of the replication path, where observers are notified and can take
// part. The hooks are those of MySQL's own delegates (sql/replication.h, sql/rpl_handler.h).
// Semi-synchronous replication and the metrics are observers. The code of the path depends on
// neither.
//
//	Transaction  a transaction is in the stream, or was dropped
//	Storage      events were proposed; events are durable at a quorum
//	RelayIO      a connection to the source, from login to end
//	Transmit     a dump to a replica, from its request to its end
//	Raft         the log on this node's disk, and who leads the group
//
// Observers are called in the order in which a Set lists them. The calls run on the goroutine of
// the path, so observers must not block, unless the comment of the method allows it. A hook without
// observers costs almost nothing.
package hook

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// Set lists all observers of a process. It must not change after the path has started. The zero
// value has no observers.
type Set struct {
	Transaction []Transaction
	Storage     []Storage
	RelayIO     []RelayIO
	Transmit    []Transmit
	Raft        []Raft
}

// Transaction observes how transactions end. It is called on every node, in the order of the log.
type Transaction interface {
	// AfterCommit reports transactions that are in the stream, and can be read.
	AfterCommit(Commit)
	// AfterRollback reports that the received part of a transaction was dropped.
	AfterRollback(Rollback)
}

// Commit describes the transactions that one log entry has ended.
type Commit struct {
	Entry uint64 // index of the log entry
	Count uint64
	// GTIDs has the GTIDs of these transactions, as far as they have one. The slice is valid until
	// the call returns.
	GTIDs []gtid.GTID
	// At is the end of the last transaction in the served binlog. Source is its end in the source's
	// binlog.
	At, Source binlog.Position
	// Epoch is the Epoch of the Link that received the transactions.
	Epoch uint64
	// Replay means that this node had committed the transactions before it started.
	Replay bool
}

// Rollback describes a transaction that will not be completed, because the source or the leader
// failed before its end.
type Rollback struct {
	// Source is where the transaction began in the source's binlog.
	Source binlog.Position
}

// Storage observes how far the log has got.
type Storage interface {
	// AfterPropose reports that the leader's log has accepted events up to a position in the source's
	// binlog. They can still be lost with the leader. AfterPropose is called on the leader only, on
	// the goroutine that receives events.
	AfterPropose(source binlog.Position)
	// AfterSync reports that everything up to a transaction boundary is on disk at a quorum, and
	// applied on this node. The boundary is a position in the source's binlog. AfterSync is called
	// on every node, in the order of the log.
	AfterSync(source binlog.Position)
}

// Raft observes the Raft log. It is called on every node.
type Raft interface {
	// AfterAppend reports entries that are on this node's disk. They need not be committed. It is
	// called on the goroutine that appends.
	AfterAppend(Appended)
	// AfterElection reports a new term or a new leader. It is called within a Raft turn, so it must
	// not block.
	AfterElection(Election)
}

// Appended describes the entries that one sync has made durable.
type Appended struct {
	Last    uint64 // index of the last entry
	Entries int
	Bytes   int // payload bytes
	// Write is how long it took to write the entries. Sync is how long the sync after it took.
	Write, Sync time.Duration
}

// Election is the term and the leader that this node knows.
type Election struct {
	Term   uint64
	Leader uint64 // Raft id of the leader; 0 if no leader is known
	Self   bool   // this node is the leader
}

// RelayIO observes the connections to the source, one after another. All methods except AfterLook and
// AfterAnswer are called on the goroutine that receives events. If one of these returns an error, the
// connection ends.
type RelayIO interface {
	// Start reports that kingbus has logged in.
	Start(*Link) error
	// BeforeRequest is called just before kingbus requests the binlog. It may block, and may use
	// Link.Query.
	BeforeRequest(context.Context, *Link) error
	// AfterRead reports the first bytes of a packet that contains an event.
	AfterRead(*Link, *Packet) error
	// AfterQueue reports that the event of the last packet was received completely. Storage reports
	// when it is stored.
	AfterQueue(*Link, *Queued)
	// AfterLook is called every two seconds while the binlog is received, on a goroutine of its own,
	// which ends before Stop is called. It may block. After an error, the next look uses a new
	// connection.
	AfterLook(*Link, *Look) error
	// AfterReset reports that everything received after the last durable boundary was dropped. The
	// source will send it again over another connection.
	AfterReset(*Link)
	// AfterAnswer reports that kingbus has acknowledged all events up to a position to the source.
	// It is called on the goroutine that sent the acknowledgement (see Link.Answered), and returns
	// before the Stop of the observer that sent it.
	AfterAnswer(l *Link, at binlog.Position)
	// Stop reports the end of the connection. It is called for every observer, even if a Start has
	// failed. It may block until the observer's goroutines have ended; Link.Ended tells them to
	// end.
	Stop(*Link)
}

// Link is a connection to the source.
type Link struct {
	// Recalled has the last known global variables of the source if a query for them could wait for a commit.
	// Otherwise, it is nil. It must not be changed, and is no evidence for a claim.
	Recalled map[string]string
	Source   string // host:port
	// Query runs a statement and returns its rows, with nil for NULL. It can be used in
	// BeforeRequest only.
	Query func(ctx context.Context, sql string) ([][][]byte, error)
	// Send sends a packet with sequence number 0 to the source. It can be used after BeforeRequest,
	// by one goroutine at a time.
	Send func(payload []byte) error
	// CanSend reports whether Send would send a short packet without waiting for the source.
	CanSend func() bool
	// Renew asks for a new connection that replaces this one, because some things can be negotiated
	// only before the binlog is requested. This connection ends at the next transaction boundary,
	// and the new one begins at once.
	//
	// Renew does not block. Only the first call counts.
	Renew func(reason string)
	// Answered tells all observers (AfterAnswer) up to where Send has acknowledged events to the
	// source.
	Answered func(at binlog.Position)
	// Side logs in to the source's address once more. It is set before BeforeRequest. It is nil unless the
	// source is MySQL 8.0.33 or later.
	Side func(ctx context.Context) (Side, error)
	// Epoch distinguishes the events of this connection from those of all other connections of all
	// nodes. It is 0 before BeforeRequest.
	Epoch uint64
	// Durable is the position in the source's binlog up to which everything was durable when the
	// connection began. Served is the same place in the served binlog.
	Durable, Served binlog.Position
	// From is the position that kingbus will request. BeforeRequest may set its Pos to an earlier
	// event in the same file. kingbus skips the events before Durable, because they are already
	// stored. If Fixed is true, From cannot change, because the source itself leaves out what is
	// stored.
	From  binlog.Position
	Fixed bool
	// Silence is the time without a packet after which the dump of a MariaDB may have failed at a torn event. It is
	// 0 for a request by GTID, and for one of the newest file.
	Silence time.Duration
	// Requested is closed when the request is sent.
	Requested <-chan struct{}
	// Ended is closed when the connection ends.
	Ended <-chan struct{}
}

// Side is a second connection to the address of the source. It may have reached another server than the
// link.
type Side interface {
	// Query runs a statement and returns its rows, with nil for NULL.
	Query(ctx context.Context, sql string) ([][][]byte, error)
	// Acknowledge requests the binlog as a semi-sync replica with the server ID of the link. The server
	// takes that as an acknowledgement of everything before the position. Acknowledge closes the
	// connection when the server has ended the dump, or when ctx ends.
	Acknowledge(ctx context.Context, at binlog.Position) error
	Close()
}

// Look is a look at the source while its binlog is received.
type Look struct {
	Variables map[string]string // the global variables, by name in lower case
	// Query runs a statement and returns its rows, with nil for NULL. It must not wait for commits,
	// because they may wait for kingbus.
	Query func(sql string) ([][][]byte, error)
	// Mark asks the source for the commits that it has completed. stored reports whether the stream has
	// them all. It does not block, and may be called in later looks of the same link.
	Mark func() (stored func() bool, err error)
	// AddFilter adds the binlog filter to a state, or hides it there. It can wait for a commit, so kingbus
	// must be acknowledging.
	AddFilter func(*instance.State) error
	MariaDB   bool
}

// HeadSize is how many bytes of a packet AfterRead can see.
const HeadSize = 8

// Packet is a packet that contains an event.
type Packet struct {
	// Head is the beginning of the packet after the status byte. It has HeadSize bytes, or fewer if
	// the packet is shorter. It is valid until AfterRead returns.
	Head []byte
	// Skip is the number of bytes before the event. An observer that has read a header adds the
	// header's length. The next observer's Head begins after that header.
	Skip int
	// Restart means that the source numbers its packets from 1 again after this packet.
	Restart bool
	// Asked means that the source wants an acknowledgement of this event. The observer that has
	// read the header sets it.
	Asked bool
}

// Queued describes an event that was received.
type Queued struct {
	// At is the source's position after the event.
	At binlog.Position
	// Boundary is the last position, at or before At, up to which the received events can be stored
	// even if nothing more arrives.
	Boundary binlog.Position
	// Stored is the length of the event in bytes. It is 0 if the event is not in the source's
	// binlog file, or was stored before.
	Stored uint32
	// Ended means that the event ends a transaction.
	Ended bool
	// Asked is the Asked of the event's packet.
	Asked bool
	// Skipped is set once, when a MariaDB that was asked by GTID has arrived at Link.Durable.
	Skipped bool
}

// Transmit supplies an observer for each dump.
type Transmit interface {
	// Start reports that a replica's request is valid and that its start position was found. It
	// returns an observer for the dump, or nil. If Start returns an error, the dump ends, but the
	// observer is still used.
	Start(*Dump) (Transmission, error)
}

// Framer is a Transmit that adds a header to each event, between the status byte and the event.
type Framer interface {
	Transmit
	// Header returns the header for a dump, or nil. It is called once, before the first event. From
	// and Have are not set yet. A replica that is told to try again gets an event without a call of
	// Start.
	Header(*Dump) []byte
}

// Transmission observes one dump. All methods except Received and AfterAck are called on the
// goroutine of the dump. If a method returns an error, the dump ends.
type Transmission interface {
	// BeforeSend is called before an event is sent. It may change the observer's header. Before
	// each event, the header is reset to what Framer.Header returned.
	BeforeSend(*Dump, *Sending) error
	// AfterSend reports that an event was written. It may still be in a buffer, which is flushed as
	// soon as no further event is waiting.
	AfterSend(*Dump, *Sending) error
	// Received reports a packet that the replica has sent during the dump. It is called on its own
	// goroutine, at the same time as other methods. The packet is valid until Received returns.
	Received(d *Dump, packet []byte)
	// AfterAck reports that the replica has acknowledged everything up to a position in the served
	// binlog. It follows a call of Dump.Acknowledged by the observer that has read the
	// acknowledgement, on the goroutine of Received.
	AfterAck(d *Dump, at binlog.Position)
	// AfterReset reports that the log of this node was replaced, which ends the dump.
	AfterReset(*Dump)
	// Stop reports the end of the dump. Received is not called after it.
	Stop(*Dump)
}

// Dump is a replica's request for the binlog.
type Dump struct {
	Session  uint32 // connection id
	User     string // account that the replica has logged in with
	ServerID uint32
	UUID     string // the replica's uuid; "" if it has sent none
	Address  string // server id of the replica
	// Partial means that the account has table grants. The replica lacks the rows of all other tables.
	Partial bool
	// Variable returns the value of a user variable that the replica has set, or "".
	Variable func(name string) string
	// From is where the dump begins in the served binlog. The replica has everything before it.
	// GTID is true for a request by GTID. Have is then the set of all GTIDs that the replica has.
	From binlog.Position
	Have gtid.Set
	GTID bool
	// Acknowledged tells all observers of the dump (AfterAck) up to where the replica has
	// acknowledged. It can be used in Received only.
	Acknowledged func(at binlog.Position)
}

// maxName limits the length of the uuid that a replica sends, in bytes.
const maxName = 64

// Name returns the ReplicaName of the replica.
func (d *Dump) Name() string { return ReplicaName(d.UUID, d.ServerID) }

// ReplicaName returns a name that identifies a replica across its connections: its uuid, or its
// server id if it has no uuid. The name is valid UTF-8 and short, whatever the replica sends.
func ReplicaName(uuid string, serverID uint32) string {
	control := func(r rune) bool { return !unicode.IsGraphic(r) }
	if uuid == "" || len(uuid) > maxName || !utf8.ValidString(uuid) || strings.ContainsFunc(uuid, control) {
		return fmt.Sprintf("server id %d", serverID)
	}
	return strings.ToLower(uuid)
}

// Sending is an event that is sent to a replica.
type Sending struct {
	// At is the position after the event in the served binlog. For an event that is in no file, it
	// is the position that the replica has reached.
	At binlog.Position
	// Ahead is what the replica adds to At when it acknowledges the event. A replica adds up the lengths
	// of its events, and those of an unpacked transaction differ from the length in the binlog.
	Ahead int64
	// Length is the length of the event in bytes.
	Length uint64
	// Header is, in BeforeSend, the header of the observer that is called: see Framer.
	Header []byte
	// Restart means that packets are numbered from 1 again after this packet.
	Restart bool
	// Asked means that the replica is asked to acknowledge the event. The observer that writes the
	// request into Header sets it.
	Asked bool
	// Stored means that the event is in a binlog file. Some events are created only for the
	// connection.
	Stored bool
	// Begins means that the event begins a transaction. It is true for GTID events, and for the
	// events before transactions without a GTID that MySQL writes since 5.7.
	Begins bool
}

// Claim is what a client says about itself in a dump. Only User is verified.
type Claim struct {
	User     string
	UUID     string // "" for a MariaDB
	ServerID uint32
	// Server means that it behaves like a MySQL or MariaDB server, and not like a tool.
	Server bool
}
