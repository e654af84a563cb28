package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
	"kingbus/internal/stream"
)

// MariaDB needs other statements than MySQL for nearly everything in this package. The files that begin with
// maria have them.
//
// MariaDB has no server_uuid. Its server_id takes that place, because replication needs a different one on
// each server. Only the nodes of a Galera cluster share one: see Member.

// MariaFollowGrants and MariaGrants are FollowGrants and Grants for MariaDB.
const MariaFollowGrants = "REPLICATION SLAVE, BINLOG MONITOR, SLAVE MONITOR"

// MariaGrants are the privileges that the managing account needs on MariaDB.
const MariaGrants = "REPLICATION SLAVE, BINLOG MONITOR, REPLICATION SLAVE ADMIN, REPLICATION MASTER ADMIN, " +
	"SLAVE MONITOR, READ_ONLY ADMIN, CONNECTION ADMIN, SUPER, RELOAD, PROCESS, EVENT"

func mariaUUID(serverID string) string { return "server-id-" + serverID }

// UUIDOf returns the UUID that a source has as a managed server. If the server_id of a MariaDB has
// changed, the stream still has the old one in s.UUID.
func UUIDOf(s stream.Source) string {
	if (s.UUID == "" || binlog.IsMariaDB(s.Version)) && s.ServerID != 0 {
		return mariaUUID(strconv.FormatUint(uint64(s.ServerID), 10))
	}
	return s.UUID
}

// Maria reports whether the server is a MariaDB.
func (s Server) Maria() bool { return strings.HasPrefix(s.UUID, mariaUUID("")) }

// mariaRows are those of RowVariables that MariaDB has.
var mariaRows = RowVariables[:3]

// mariaLogged selects the arguments of gtid.ParseBinlogState.
const mariaLogged = "@@GLOBAL.gtid_binlog_state AS executed, @@GLOBAL.gtid_binlog_pos AS last"

// mariaExecuted is Executed for MariaDB.
func (c Conn) mariaExecuted(ctx context.Context) (gtid.Set, error) {
	v, err := c.row(ctx, "SELECT "+mariaLogged)
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseBinlogState(v["executed"], v["last"])
}

// mariaState is State for MariaDB.
func (c Conn) mariaState(ctx context.Context) (State, error) {
	v, err := c.row(ctx, "SELECT @@GLOBAL.server_id AS id, VERSION() AS version, @@GLOBAL.read_only AS read_only, "+
		"@@GLOBAL.log_bin AS log_bin, @@GLOBAL.log_slave_updates AS log_updates, "+
		"@@GLOBAL.gtid_slave_pos AS applied, "+mariaLogged+", "+
		"@@GLOBAL.rpl_semi_sync_master_enabled AS semi_sync, "+mariaPause+" AS pause, "+
		"(SELECT GROUP_CONCAT(plugin_name) FROM information_schema.plugins "+
		"WHERE plugin_type = 'AUTHENTICATION' AND plugin_status = 'ACTIVE') AS logins, @@GLOBAL."+
		strings.Join(mariaRows, ", @@GLOBAL."))
	if err != nil {
		return State{}, fmt.Errorf("ask the server for its state (MariaDB 10.6 or later is required): %w", err)
	}
	s := State{
		UUID: mariaUUID(v["id"]), Version: version.OfMariaDB(v["version"]), ReadOnly: closedMaria(v["read_only"]),
		SemiSync: v["semi_sync"] == "1", logs: map[string]string{}, logins: v["logins"], paused: v["pause"] == "1",
	}
	for _, name := range mariaRows {
		s.logs[name] = v["@@GLOBAL."+name]
	}
	id, err := strconv.ParseUint(v["id"], 10, 32)
	if err != nil {
		return State{}, fmt.Errorf("the server_id: %w", err)
	}
	s.serverID = uint32(id)
	if s.Executed, err = gtid.ParseBinlogState(v["executed"], v["last"]); err != nil {
		return State{}, err
	}
	if s.applied, err = gtid.ParsePosition(v["applied"]); err != nil {
		return State{}, err
	}
	obstacle := func(when bool, text string) {
		if when {
			s.Obstacles = append(s.Obstacles, text)
		}
	}
	obstacle(v["log_bin"] != "1", "it writes no binlog (log_bin)")
	obstacle(v["log_updates"] != "1", "log_slave_updates is OFF")
	return s, c.replicaState(ctx, &s)
}

// closedMaria reports whether a value of read_only means that applications cannot write. MariaDB 12 has
// names for several kinds of it.
func closedMaria(readOnly string) bool { return readOnly != "0" && readOnly != "OFF" }

// mariaWords gives the columns of SHOW ALL SLAVES STATUS their names of MySQL.
var mariaWords = strings.NewReplacer("Master_", "Source_", "Slave_", "Replica_", "Connection_name", "Channel_Name")

// progress returns which transactions the server has.
func (s State) progress() gtid.Progress { return gtid.Progress{Logged: s.Executed, Applied: s.applied} }

// Lacks returns which of the transactions in set the server does not have.
func (s State) Lacks(set gtid.Set) gtid.Set {
	lacks := s.progress().Lacks(set)
	// A MariaDB replica skips transactions with its own server_id, and counts them as applied.
	for _, sid := range s.Executed.SIDs() {
		if s.own(sid) {
			lacks.AddSet(set.FilterUUID(sid.UUID).Subtract(s.Executed))
		}
	}
	return lacks
}

// Errant returns the transactions of the server that known does not have.
func (s State) Errant(known gtid.Set) gtid.Set { return s.progress().Beyond(known, s.serverID) }

// own reports whether a SID has the server_id of this MariaDB.
func (s State) own(sid gtid.SID) bool {
	_, server, maria := sid.Maria()
	return maria && server == s.serverID
}

// LostItsOwn returns which of the transactions in set a MariaDB has written itself, and lost in a crash. As a
// replica, it would skip them, because they have its server_id. The nodes themselves refuse a MySQL server
// that lacks its own.
func (s State) LostItsOwn(set gtid.Set) (lost gtid.Set) {
	lacks := s.Lacks(set)
	for _, sid := range lacks.SIDs() {
		if s.own(sid) {
			lost.AddSet(lacks.FilterUUID(sid.UUID))
		}
	}
	return lost
}

// mariaReceived is Received for MariaDB.
func (c Conn) mariaReceived(ctx context.Context, position string, set gtid.Set) (gtid.Set, error) {
	st, err := c.mariaState(ctx)
	if err != nil {
		return gtid.Set{}, err
	}
	received, err := gtid.ParsePosition(position)
	if err != nil {
		return gtid.Set{}, err
	}
	later := gtid.Progress{Logged: st.Executed, Applied: received} // when it has applied its relay log
	return set.Subtract(st.Lacks(set).Intersect(later.Lacks(set))), nil
}

// Unblock makes a MariaDB apply what it receives. With the configuration of a source, a replica starts with
// semi-sync. Then its own commits wait for semi-sync replicas, and it has none. Unblock also ends a
// pause of the event scheduler that is no longer needed.
func (c Conn) Unblock(ctx context.Context) error {
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := c.unblock(ctx, st); err != nil || !st.paused {
		return err
	}
	return c.resumeScheduler(ctx)
}

func (c Conn) unblock(ctx context.Context, st State) error {
	if !st.Replicating || !st.ReadOnly || !st.SemiSync {
		return nil
	}
	errPromoted := errors.New("it no longer replicates")
	err := c.SemiSyncOff(ctx, func(ctx context.Context) error { // a promotion begins with STOP SLAVE
		st, err := c.mariaState(ctx)
		if err == nil && !st.Replicating {
			return errPromoted
		}
		return err
	})
	if errors.Is(err, errPromoted) {
		return nil
	}
	return err
}

// mariaAwait waits until the server has all transactions in set, or until the time limit.
//
// MASTER_GTID_WAIT only saves polling, and the state decides. The function ignores what the server has
// written itself. It also compares only numbers, which can go back unless gtid_strict_mode is on.
func (c Conn) mariaAwait(ctx context.Context, set gtid.Set, limit time.Duration) error {
	st, err := c.mariaState(ctx)
	if err != nil {
		return err
	}
	if err := c.unblock(ctx, st); err != nil {
		return err
	}
	for end := time.Now().Add(limit); ; {
		lacks := st.Lacks(set)
		if lacks.IsEmpty() {
			return nil
		}
		left := min(time.Until(end), answerTime/2) // a single query must end before the connection's time limit
		if left <= 0 {
			return ErrLags
		}
		_, err := c.row(
			ctx,
			fmt.Sprintf("SELECT MASTER_GTID_WAIT('%s', %.3f) AS late", lacks.Position(), left.Seconds()),
		)
		if err != nil {
			return err
		}
		if st, err = c.mariaState(ctx); err != nil {
			return err
		}
		if !st.Lacks(set).IsEmpty() {
			time.Sleep(time.Millisecond)
		}
	}
}

// grants returns the privileges that the managing account needs.
func (c Conn) grants() string {
	if c.MariaDB() {
		return MariaGrants
	}
	return Grants
}

// processes returns the table with the connections.
func (c Conn) processes() string {
	if c.MariaDB() {
		return "information_schema.processlist"
	}
	return "performance_schema.processlist"
}

// closeServer returns the statement that makes the server read-only.
func (c Conn) closeServer() string {
	if c.MariaDB() {
		return closeMaria
	}
	return closeServer
}
