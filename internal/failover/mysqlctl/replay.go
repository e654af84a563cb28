package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// A server on which a backup was restored replays the binlog of kingbus up to a moment in the past.
// It is a replica meanwhile, but not a managed server. Afterwards it replicates no more, and has
// its own settings again.

// ReplayGrants are the privileges that the account needs on such a server.
const ReplayGrants = "REPLICATION CLIENT, REPLICATION_SLAVE_ADMIN, SYSTEM_VARIABLES_ADMIN, " +
	"PERSIST_RO_VARIABLES_ADMIN, RELOAD"

// Replayed is the state of such a server.
type Replayed struct {
	Version string
	// Executed is gtid_executed, or the gtid_slave_pos of a MariaDB.
	Executed gtid.Set
	// OwnLogged has the transactions that a MariaDB has written itself.
	OwnLogged gtid.Set
	// Channels are the names of its other replication channels.
	Channels []string
	// From is the account with which the server replicates, and Source its source. Both are "" if
	// it does not replicate.
	From, Source string
	// Running reports whether it applies what it receives. Otherwise, Failed says why it has
	// stopped.
	Running bool
	Failed  string
	// LacksTable and LacksAccount say that it has stopped at an unknown database or table, or account.
	LacksTable, LacksAccount bool
	// LacksEngine and LacksKey say that it has stopped for want of a storage engine, or of MySQL's keyring.
	LacksEngine, LacksKey bool
	// LacksResources says that its machine may be the cause: disk, memory or open files.
	LacksResources bool
	// Receives reports whether it receives the binlog, or tries to connect. Waits says why it is
	// not connected.
	Receives bool
	Waits    string

	filters []string // of its replication
}

const erSourceFatal = "1236" // ER_SOURCE_FATAL_ERROR_READING_BINLOG

// resourceErrors are the codes for Replayed.LacksResources.
var resourceErrors = []string{
	"3", "20", "28", "1021", "1026", "1114", "1878", "3675", // a write has failed, or the disk is full
	"5", "1037", "1038", "1041", "1135", "1206", // memory
	"1", "23", "24", "1004", "1016", // a file cannot be created or opened
	"1030", // an engine passes on an error of the system
}

// Replayed asks the server for its state. It returns an error if the server cannot replay the
// binlog. It reads the channel before the GTIDs, so the GTIDs of a stopped server are its final ones.
func (c Conn) Replayed(ctx context.Context) (st Replayed, err error) {
	replica, others, unread := c.Channels(ctx)
	if c.MariaDB() {
		st, err = c.mariaReplayed(ctx)
	} else {
		st, err = c.mysqlReplayed(ctx)
	}
	st.Channels = others
	if err = cmp.Or(err, unread); err != nil || replica == nil { // err names all privileges that are missing
		return st, err
	}
	st.From, st.Source = replica["Source_User"], net.JoinHostPort(replica["Source_Host"], replica["Source_Port"])
	st.filters = replica.Filters()
	st.Running = replica["Replica_SQL_Running"] == "Yes"
	st.Receives = replica["Replica_IO_Running"] != "No"
	if replica["Replica_IO_Running"] != "Yes" {
		st.Waits = replica["Last_IO_Error"]
	}
	if replica["Last_SQL_Errno"] != "0" {
		st.Failed = instance.WithoutSecrets(c.applierError(ctx, replica["Last_SQL_Error"]))
		st.LacksTable = slices.Contains([]string{"1049", "1146"}, replica["Last_SQL_Errno"])
		st.LacksEngine, st.LacksKey = replica["Last_SQL_Errno"] == "1286", replica["Last_SQL_Errno"] == "3185"
		st.LacksResources = slices.Contains(resourceErrors, replica["Last_SQL_Errno"])
		st.LacksAccount = slices.Contains([]string{"1133", "1141", "1410"}, replica["Last_SQL_Errno"])
	} else if replica["Last_IO_Errno"] == erSourceFatal {
		st.Running, st.Failed = false, st.Waits
	}
	return st, nil
}

// mysqlReplayed returns the version and the GTIDs of a MySQL, for Replayed.
func (c Conn) mysqlReplayed(ctx context.Context) (st Replayed, err error) {
	v, err := c.row(ctx, "SELECT VERSION() AS version, @@GLOBAL.gtid_mode AS gtid_mode, "+
		"@@GLOBAL.gtid_executed AS executed, @@GLOBAL.performance_schema AS performance")
	if err != nil {
		return st, fmt.Errorf("ask the server for its state (MySQL 8.0.27 or later is required): %w", err)
	}
	missing, err := c.MissingGrants(ctx, ReplayGrants)
	if err != nil {
		return st, err
	}
	var unfit []string
	if v["gtid_mode"] != "ON" {
		unfit = append(unfit, "its gtid_mode is "+v["gtid_mode"]+", so nobody knows which transactions its data "+
			"contain: set gtid_mode=ON and enforce_gtid_consistency=ON in its configuration, and restore the "+
			"backup again")
	}
	if v["performance"] != "1" {
		unfit = append(unfit, "its performance_schema is OFF; kingbus needs it")
	}
	if len(missing) > 0 {
		unfit = append(unfit, "the account lacks "+strings.Join(missing, ", ")+": GRANT "+ReplayGrants+" ON *.* TO it")
	}
	if len(unfit) > 0 {
		return st, errors.New(strings.Join(unfit, ". Also, "))
	}
	st.Version = v["version"]
	st.Executed, err = gtid.ParseSet(v["executed"])
	return st, err
}

// applierError returns the error of the thread that could not apply a transaction. said is the text
// of SHOW REPLICA STATUS, which only names the transaction. Not every account may read the table.
func (c Conn) applierError(ctx context.Context, said string) string {
	if c.MariaDB() {
		return said
	}
	v, err := c.row(ctx, "SELECT last_error_message AS text "+
		"FROM performance_schema.replication_applier_status_by_worker "+
		"WHERE channel_name = '' AND last_error_number <> 0 ORDER BY last_error_timestamp LIMIT 1")
	if err == nil && v["text"] != "" {
		return v["text"]
	}
	return said
}

// replaying returns the variables with the values that a server needs while it replays the binlog,
// in the order in which they are set. Nobody else may write, and no scheduled event may run. No
// commit may wait for semi-sync replicas, and no commit at the source may wait for this server. A
// server skips events with its own server_id, so it gets one that no other server has. It applies
// transactions in parallel, with at least MySQL's default number of workers.
func replaying(serverID uint32) [][2]string {
	return [][2]string{
		{"rpl_semi_sync_source_enabled", "OFF"}, {"rpl_semi_sync_master_enabled", "OFF"},
		{"rpl_semi_sync_replica_enabled", "OFF"}, {"rpl_semi_sync_slave_enabled", "OFF"},
		{"event_scheduler", "OFF"}, {"read_only", "ON"}, {"super_read_only", "ON"},
		{"server_id", fmt.Sprint(serverID)}, {workersVariable, strconv.Itoa(replayWorkers)},
	}
}

const (
	workersVariable = "replica_parallel_workers"
	replayWorkers   = 4
)

// Unready returns the variables that the server must change before it replays the binlog, with
// their present values, and those values that SET PERSIST has stored.
func (c Conn) Unready(ctx context.Context, serverID uint32) (now, persisted map[string]string, err error) {
	var names []string
	want := map[string]string{}
	for _, v := range replaying(serverID) {
		names, want[v[0]] = append(names, instance.Literal(v[0])), v[1]
	}
	in := " WHERE variable_name IN (" + strings.Join(names, ", ") + ")"
	rows, err := c.rows(ctx, 2, "SHOW GLOBAL VARIABLES"+in)
	if err != nil {
		return nil, nil, err
	}
	now, persisted = map[string]string{}, map[string]string{}
	for _, row := range rows {
		name, value := strings.ToLower(string(row[0])), string(row[1])
		if workers, _ := strconv.Atoi(value); name == workersVariable && workers > replayWorkers {
			continue
		}
		if value != want[name] && value != "DISABLED" { // the event scheduler cannot be turned on then
			now[name] = value
		}
	}
	if c.MariaDB() { // it has no SET PERSIST, and its server_id is its identity
		delete(now, "server_id")
		return now, nil, nil
	}
	rows, err = c.rows(ctx, 2, "SELECT variable_name, variable_value FROM performance_schema.persisted_variables"+in)
	for _, row := range rows {
		persisted[strings.ToLower(string(row[0]))] = string(row[1])
	}
	return now, persisted, err
}

// Ready sets the variables in now. A MySQL also keeps them for its next start.
func (c Conn) Ready(ctx context.Context, serverID uint32, now map[string]string) error {
	set := "SET PERSIST "
	if c.MariaDB() {
		set = "SET GLOBAL "
	}
	for _, v := range replaying(serverID) {
		if _, other := now[v[0]]; !other {
			continue
		}
		if err := c.exec(ctx, set+v[0]+" = "+v[1]); err != nil {
			return err
		}
	}
	return nil
}

// ApplyInOrder gives a MySQL one worker, from the next start of its replay on. With several, an XA PREPARE can overtake
// a statement that needs its locks, and the XA COMMIT then waits for that statement for ever.
func (c Conn) ApplyInOrder(ctx context.Context) error {
	return c.exec(ctx, "SET GLOBAL "+workersVariable+" = 1")
}

// ErrFiltered is returned for a server with replication filters.
var ErrFiltered = errors.New("it would leave out transactions, because it has a replication filter")

// Replay makes the server a replica of kingbus, from the transactions on that it has.
func (c Conn) Replay(ctx context.Context, from Replication) error { return c.replay(ctx, from) }

// replay is Replay with more statements that set up the channel of a MySQL.
func (c Conn) replay(ctx context.Context, from Replication, more ...string) error {
	statements := slices.Concat(leave, followStatements(from), more)
	if c.MariaDB() {
		statements = []string{"STOP REPLICA", mariaFollow(from)}
	}
	if err := c.exec(ctx, statements...); err != nil {
		return err
	}
	replica, _, err := c.Channels(ctx)
	if err != nil {
		return err
	}
	if filters := harmful(replica.Filters()); len(filters) > 0 {
		return fmt.Errorf("%w: %s", ErrFiltered, filters[0])
	}
	return c.exec(ctx, "START REPLICA")
}

// Resume continues an interrupted replay.
func (c Conn) Resume(ctx context.Context) error { return c.exec(ctx, "START REPLICA") }

// Pause interrupts a replay.
func (c Conn) Pause(ctx context.Context) error { return c.exec(ctx, "STOP REPLICA") }

// leave has the statements that end the replication of a MySQL.
var leave = []string{"STOP REPLICA", "DO asynchronous_connection_failover_reset()", "RESET REPLICA ALL"}

// Leave ends replication for good.
func (c Conn) Leave(ctx context.Context) error {
	if c.MariaDB() {
		return c.exec(ctx, "STOP REPLICA", "RESET REPLICA ALL")
	}
	return c.exec(ctx, leave...)
}

// Return gives the server the values back that Unready has returned. Without events, the event
// scheduler stays off until the next start, because its events would change the data.
func (c Conn) Return(ctx context.Context, was, persisted map[string]string, events bool) error {
	all := replaying(0)
	slices.Reverse(all)
	for _, v := range all {
		value, changed := was[v[0]]
		if !changed {
			continue
		}
		var statements []string
		if stored, there := persisted[v[0]]; there {
			statements = []string{"SET PERSIST_ONLY " + v[0] + " = " + stored}
		} else if !c.MariaDB() {
			statements = []string{"RESET PERSIST IF EXISTS " + v[0]}
		}
		if v[0] != "event_scheduler" || events {
			statements = append(statements, "SET GLOBAL "+v[0]+" = "+value)
		}
		if err := c.exec(ctx, statements...); err != nil && !wire.IsCode(err, wire.ErUnknownSystemVariable) {
			return err
		}
	}
	return nil
}

// SeenAs returns the host of this node as the server sees it.
func (c Conn) SeenAs(ctx context.Context) (string, error) {
	v, err := c.row(ctx, "SELECT host FROM "+instance.Processes(c)+" WHERE id = CONNECTION_ID()")
	if err != nil {
		return "", err
	}
	port := strings.LastIndexByte(v["host"], ':') // an IPv6 address has no brackets here
	if port < 0 {
		return v["host"], nil
	}
	return strings.Trim(v["host"][:port], "[]"), nil
}
