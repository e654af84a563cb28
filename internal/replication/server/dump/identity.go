package dump

import (
	"log/slog"
	"slices"
	"strings"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
)

// Client is the client of a dump.
type Client struct {
	Conn    *wire.Session
	Address string
	// Variable returns a user variable that the client has set.
	Variable func(name string) sql.Value
	// VariableNames has the names of all these variables, in lower case.
	VariableNames []string
	// Own is the result of FormerSource when the client registered.
	Own gtid.Set
	// WithoutSkipped is MariaDB's @@skip_replication: the client does not want events that were written
	// with this variable.
	WithoutSkipped bool
	// End is a boundary after which the client gets nothing. File is "" if there is none.
	End binlog.Position
	// Tables has the table grants of the account. Without any, the client gets the whole binlog.
	Tables []lexer.TableName
	// Harmless is tablefilter.Config.Harmless.
	Harmless func() []lexer.TableName
	// Recheck returns ErrRegranted if the account now has other table grants, and ErrKilled if it no longer admits
	// the client. It may be nil.
	Recheck func() error
	Memory  *budget.Client
	Log     *slog.Logger

	// Finish is called when the dump has ended. It limits the time for telling the client why.
	Finish func()
	// Served is called when the place to start was found, and the client gets its first event.
	Served func()
	// Refused is called when the client is told why it gets nothing, or nothing more. It reports
	// whether the reason is new.
	Refused func(Refusal) (first bool)
}

// Refusal is why a client gets nothing more.
type Refusal struct {
	Reason string
	// Final means that the client is told to stop. ByGrants means that its table grants are the cause.
	Final, ByGrants bool
}

// either returns a user variable that also has an old name. Like MySQL, it checks the new name
// first.
func (c *Client) either(name, old string) sql.Value {
	if v := c.Variable(name); !v.IsNull() {
		return v
	}
	return c.Variable(old)
}

// UUID returns the server_uuid that the client has set, or "".
func (c *Client) UUID() string {
	const length = 36
	text := c.either("replica_uuid", "slave_uuid").Text()
	return text[:min(len(text), length)]
}

// A replica compares its server_id and server_uuid with those of the server to which it connects.
// Here, this is kingbus, and not the source. If a replica has the server_id of the source, it would
// skip the source's events as its own. If it has the server_uuid of the source, its own
// transactions would get the source's GTIDs. Neither would cause an error. So kingbus compares the
// ids itself, as far as the protocol identifies the replica.

// isMySQL reports whether the client is a MySQL replica, or a program that behaves like one.
// MySQL's replicas set their uuid, and MariaDB's set a capability instead. Alibaba's canal always
// sets both, and counts as MariaDB.
func (c *Client) isMySQL() bool {
	return c.UUID() != "" && c.Variable("mariadb_slave_capability").IsNull()
}

// isServer reports whether the client is a MySQL or MariaDB server that replicates, and not a
// program that reads the binlog. Servers skip events with their own server_id, but programs do not:
// mysqlbinlog uses 0 or 1, and CDC clients use any number.
//
// Servers since MySQL 5.7 send their program name. MySQL 5.6 and MariaDB send the name of the
// client library, which only C programs have. Another kingbus counts as a program, because it
// stores all events.
func (c *Client) isServer() bool {
	if c.Conn.Attribute(wire.AttributeKingbus) != "" {
		return false
	}
	if c.UUID() == "" && c.Variable("mariadb_slave_capability").IsNull() {
		return false
	}
	program := c.Conn.Attribute("program_name")
	return program == "mysqld" || program == "" && c.Conn.Attribute("_client_name") == "libmysql"
}

// LikeSource reports whether the client is refused because it has the server_uuid or the server_id of the
// source.
func (d *Dump) LikeSource() bool { return d.sameAsSource(d.binlog.Status().Source) != nil }

// sameAsSource refuses a replica that has the server_uuid or the server_id of the source. A node
// that lags behind may still know an older source.
func (d *Dump) sameAsSource(src stream.Source) error {
	switch {
	case d.req.uuid != "" && strings.EqualFold(d.req.uuid, src.UUID):
		return doubtful(
			"source and replica have equal MySQL server UUIDs (%s), so that different transactions would get "+
				"the same GTIDs. "+
				"kingbus compares with the source that it follows. Stop the replica, remove auto.cnf from "+
				"its data directory, and start it again: it gets a new UUID. "+
				"If it has ever written transactions of its own, copy the data to the replica again",
			src.UUID,
		)
	case d.req.ServerID != 0 && d.req.ServerID == src.ServerID && d.req.isServer:
		return doubtful(
			"source and replica have equal MySQL server ids (%d), so that the replica would skip the "+
				"source's transactions as its own. "+
				"kingbus compares with the source that it follows. Set another server_id on the replica. "+
				"If it has replicated with this server_id before, copy the data to the replica again",
			src.ServerID,
		)
	}
	return nil
}

// FormerSource returns the client's own transactions on this node, if the stream has followed the
// client before. Call it before the client reports its transactions, because it must have those
// that were stored by then.
func (c *Client) FormerSource(st stream.Status) gtid.Set {
	uuid, err := gtid.ParseUUID(c.UUID())
	if err != nil || !slices.Contains(st.Followed, uuid.String()) ||
		strings.EqualFold(st.Source.UUID, uuid.String()) {
		return gtid.Set{}
	}
	return st.Executed.FilterUUID(uuid)
}

// lostItsOwn returns the error for a former source that has lost a transaction of its own, in a
// crash or because it was restored. It would skip the transaction, which has its server_id.
func lostItsOwn(lost gtid.GTID, serverID uint32) error {
	return fatal(
		"The replica was the source before, and lacks transactions of its own that were replicated, %s for one. "+
			"It would skip them, since they have its server_id (%d). Copy the data again from the source or "+
			"from another replica",
		lost,
		serverID,
	)
}
