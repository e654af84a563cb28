package dump

import (
	"fmt"
	"math"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Flags of dump requests (sql/rpl_constants.h and the manual page
// "COM_BINLOG_DUMP"). Other bits are ignored, as MySQL 9.7 does.
const (
	FlagNonBlock    uint16 = 1 // send EOF at the end of the binlog instead of waiting
	FlagHeartbeatV2 uint16 = 2 // the client supports heartbeats of version 2
	FlagAnnotate    uint16 = 2 // the same bit in a request of MariaDB means that it wants ANNOTATE_ROWS events
)

// flagSkipReplication is the flag of events that MariaDB has written with @@skip_replication.
const flagSkipReplication uint16 = 0x8000

// Request is a COM_BINLOG_DUMP or COM_BINLOG_DUMP_GTID.
type Request struct {
	Flags    uint16
	ServerID uint32
	File     string // "" means the first file, or with Have, the file that follows from it
	Pos      uint64
	// Have has the client's transactions. It is used if GTID is set.
	Have gtid.Set
	GTID bool
}

// Waits reports whether the client wants to wait at the end of the binlog.
func (r Request) Waits() bool { return r.Flags&FlagNonBlock == 0 && r.ServerID != 0 }

// byPosition reports whether the request names the position at which the dump begins. Otherwise, the
// position follows from the GTID set. No known client sends a set and a position, but no file. Such a
// position is one in the file that follows from the set.
func (r Request) byPosition() bool { return !r.bySet() || r.Pos != binlog.MagicSize }

// bySet reports whether the file follows from the GTID set.
func (r Request) bySet() bool { return r.GTID && r.File == "" }

// String returns a text for logs.
func (r Request) String() string {
	if r.GTID {
		return fmt.Sprintf(
			"gtid set of %d intervals, file %q position %d, flags %d, server id %d",
			r.Have.Intervals(),
			r.File,
			r.Pos,
			r.Flags,
			r.ServerID,
		)
	}
	return fmt.Sprintf("file %q position %d, flags %d, server id %d", r.File, r.Pos, r.Flags, r.ServerID)
}

// request is everything that a client has requested: in the command, and before it in user
// variables. It does not change during the dump.
type request struct {
	Request
	uuid        string          // the client's server_uuid; "" if it has sent none
	isServer    bool            // see Client.isServer
	period      time.Duration   // period of heartbeats; 0 if there are none
	heartbeatV2 bool            // send heartbeats of version 2, if the FDE's server supports them
	checksum    binlog.Checksum // for events before the first format description
	noChecksum  bool            // the client has not announced support for checksums
	// capability is the client's capability for events of MariaDB.
	capability int
	annotate   bool // the client is not a MySQL replica, and wants ANNOTATE_ROWS
	// own has transactions of the replica itself that it must have: see Client.FormerSource.
	own gtid.Set
	// maria is set for a request by GTID of MariaDB. GTID is then true, too.
	maria *mariaRequest
	// withoutFlags: the client does not want events with one of these flags.
	withoutFlags  uint16
	keepsTableIDs bool // see Client.keepsTableIDs
}

// ownFormat reports whether format descriptions get the server id of kingbus. A replica with
// IGNORE_SERVER_IDS drops the events of these servers, but never the format descriptions of the
// server to which it is connected. Without them, it could not read other events after a change of
// binlog_checksum. MySQL's replicas with GTIDs cannot ignore servers.
func (r *request) ownFormat() bool { return r.isServer && (!r.GTID || r.maria != nil) }

func (c *Client) request(r Request) request {
	out := request{
		Request:     r,
		uuid:        c.UUID(),
		isServer:    c.isServer(),
		period:      c.heartbeatPeriod(),
		heartbeatV2: r.Flags&FlagHeartbeatV2 != 0 && c.isMySQL(),
		checksum:    binlog.ChecksumNone,
		capability:  c.mariaCapability(),
		annotate:    r.Flags&FlagAnnotate != 0 && !c.isMySQL(),
		own:         c.Own,
	}
	out.keepsTableIDs = c.keepsTableIDs()
	if c.WithoutSkipped {
		out.withoutFlags = flagSkipReplication
	}
	switch v := c.either("source_binlog_checksum", "master_binlog_checksum"); {
	case v.IsNull():
		out.noChecksum = true
	case strings.EqualFold(v.Text(), "CRC32"):
		out.checksum = binlog.ChecksumCRC32
	}
	return out
}

// minHeartbeat is the shortest period of heartbeats, as in CHANGE REPLICATION SOURCE. With a
// shorter one, the sender would do little else.
const minHeartbeat = time.Millisecond

// heartbeatPeriod returns the period that the client has requested, in nanoseconds. 0 means that it
// wants no heartbeats.
func (c *Client) heartbeatPeriod() time.Duration {
	v := c.either("source_heartbeat_period", "master_heartbeat_period")
	ns, ok := v.Uint64()
	if !ok {
		ns = uint64(min(max(0, v.Float64()), 1<<62))
	}
	if ns == 0 {
		return 0
	}
	return max(time.Duration(min(ns, math.MaxInt64/2)), minHeartbeat)
}

// mariaCapability returns the client's capability for events of MariaDB.
func (c *Client) mariaCapability() int {
	n, _ := c.Variable("mariadb_slave_capability").Uint64()
	return int(min(n, binlog.MariaAll))
}
