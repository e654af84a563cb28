package mysqlctl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/source"
)

// State is what a managed server reports about itself.
type State struct {
	UUID    string `json:"uuid"`
	Version string `json:"version"`
	// ReadOnly reports whether applications cannot write to the server, because of read_only.
	ReadOnly    bool     `json:"read_only"`
	Executed    gtid.Set `json:"executed"`
	Replicating bool     `json:"replicating"`
	// Threads is missing if the server is not configured as a replica.
	Threads *Threads `json:"threads,omitempty"`
	// SemiSync reports whether commits wait for semi-sync replicas.
	SemiSync bool `json:"semi_sync"`
	// logs has the values of RowVariables.
	logs map[string]string
	// logins are the active authentication plugins, separated by commas.
	logins string
	// applied is the last transaction that a MariaDB has applied in each domain.
	applied gtid.Position
	// serverID is the server_id of a MariaDB.
	serverID uint32
	// paused is set if kingbus has paused the event scheduler of a MariaDB.
	paused bool
	// Obstacles are reasons why the server cannot become the source, apart from missing
	// transactions.
	Obstacles []string `json:"obstacles,omitempty"`
	// Limits are why kingbus can follow the server, but not change its role.
	Limits []string `json:"limits,omitempty"`
	// blind is set if the server hides its clients and settings, because performance_schema is OFF.
	blind bool
}

// RowVariables determine what the binlog contains of each changed row. CDC tools may stop, or miss
// columns, if the new source has other values than the old one.
var RowVariables = []string{"binlog_format", "binlog_row_image", "binlog_row_metadata", "binlog_row_value_options"}

// logsOther describes how the binlogs of two servers differ, or returns "".
func (s State) logsOther(old State) string {
	for _, name := range RowVariables {
		if s.logs[name] != old.logs[name] {
			return fmt.Sprintf("its %s is '%s', and that of the source is '%s': SET PERSIST %[1]s = '%[3]s' on it",
				name, s.logs[name], old.logs[name])
		}
	}
	return ""
}

// Time limits of connections to managed servers.
const (
	connectTime = 3 * time.Second
	answerTime  = 10 * time.Second
)

// Client is a connection to a managed server.
type Client interface {
	Query(ctx context.Context, sql string) (*wire.Result, error)
	Exec(ctx context.Context, sql string) (wire.OK, error)
	ExecAll(ctx context.Context, statements ...string) error
	// CopyTransactions writes transactions from the binlog to w, as a binlog file. The file is complete
	// only if there is no error. The connection cannot be used afterwards.
	CopyTransactions(ctx context.Context, want gtid.Set, w io.Writer) error
	// MariaDB reports whether the server is a MariaDB, which needs other statements.
	MariaDB() bool
	Close() error
}

// binlogClient is a *wire.Client that can copy transactions.
type binlogClient struct{ *wire.Client }

func (c binlogClient) CopyTransactions(ctx context.Context, want gtid.Set, w io.Writer) error {
	return source.CopyTransactions(ctx, c.Client, want, w)
}

func (c binlogClient) MariaDB() bool { return c.Greeting().IsMariaDB() }

// Conn is a connection to a managed server.
type Conn struct {
	Client
	// again opens another connection to the same server.
	again func(ctx context.Context) (Client, error)
}

// Over returns a Conn for a client that has logged in. It is only for methods that read.
func Over(c *wire.Client) Conn { return Conn{Client: binlogClient{c}} }

// Dialer connects to a managed server.
type Dialer func(ctx context.Context, s Server) (Client, error)

// Dial connects to a server, and logs in. A node uses Network.Through instead.
func Dial(ctx context.Context, s Server) (Client, error) { return Network(nil).Dial(ctx, s) }

// DialPatiently is Dial for a command that an operator can interrupt. Statements have no time limit.
func DialPatiently(ctx context.Context, s Server) (Client, error) {
	return Network(nil).dial(ctx, nil, s, timeLimits{connect: 30 * time.Second})
}

// timeLimits are the limits for a login, and for each response. 0 is no limit for a response.
type timeLimits struct{ connect, answer time.Duration }

// Network opens connections. nil is the real network; tests in virtual time have one in memory.
type Network func(ctx context.Context, network, address string) (net.Conn, error)

// Dial connects to a server over n, and logs in.
func (n Network) Dial(ctx context.Context, s Server) (Client, error) { return n.Through(nil)(ctx, s) }

// Through returns a Dialer that connects over n, and logs in through the dialer of a node.
func (n Network) Through(d *dialer.Dialer) Dialer {
	return func(ctx context.Context, s Server) (Client, error) {
		return n.dial(ctx, d, s, timeLimits{connectTime, answerTime})
	}
}

func (n Network) dial(ctx context.Context, d *dialer.Dialer, s Server, limit timeLimits) (Client, error) {
	files := wire.TLSFiles{CA: s.CA}
	trust, err := wire.LoadClientTLS(files)
	if err != nil {
		return nil, err
	}
	mode := wire.TLSPreferred
	if s.CA != "" {
		mode = wire.TLSVerifyCA
	}
	cfg := wire.ClientConfig{
		Address: s.Address(), User: s.User, Password: []byte(s.Password), TLSMode: mode, TLS: trust,
		ConnectTimeout: limit.connect, ReadTimeout: limit.answer, WriteTimeout: limit.answer, Dial: n,
	}
	c, err := d.Dial(ctx, cfg)
	for range 2 {
		if mixedUp(err) {
			c, err = d.Dial(ctx, cfg)
		}
	}
	if err == nil {
		settings := []string{session}
		if c.Greeting().IsMariaDB() {
			settings = mariaSession
		}
		for _, sql := range settings {
			if _, err = c.Exec(ctx, sql); err != nil {
				_ = c.Close()
				break
			}
		}
	}
	if source.IsFull(err) {
		err = fmt.Errorf("%w; %s", err, source.FullAdvice)
	}
	if err != nil {
		return nil, fmt.Errorf("%s at %s: %w", s.Name, s.Address(), err)
	}
	return binlogClient{c}, nil
}

// otherHello is the error of crypto/tls for the answer to another client. It has no type.
const otherHello = "server did not echo the legacy session ID"

// mixedUp reports whether a login has failed because the server has mixed up two connections. After the
// connection of a client was killed, MySQL can send the rest of its answer to the next client, which
// has the same file descriptor. The killed thread can also read that client's bytes, and the server then
// ends the login. kingbus kills connections while applications connect again.
func mixedUp(err error) bool {
	var alert *net.OpError
	var record tls.RecordHeaderError
	var sequence *wire.SequenceError
	var size *wire.TooLargeError
	return errors.Is(err, wire.ErrMalformed) || errors.As(err, &sequence) || errors.As(err, &size) ||
		errors.As(err, &record) || errors.Is(err, syscall.EPIPE) ||
		wire.IsCode(err, wire.ErHandshake, wire.ErNetPacketsOutOfOrder) ||
		errors.As(err, &alert) && strings.HasSuffix(alert.Op, " error") || // "remote error" and "local error" of TLS
		err != nil && strings.Contains(err.Error(), otherHello)
}

// session sets the session variables that could disturb the statements of this package. The server may
// have any global defaults: a time limit for SELECT, a limit for its rows, read-only transactions, or
// an SQL mode that changes the meaning of strings.
const session = "SET NAMES utf8mb4, SESSION sql_mode = '', SESSION autocommit = ON, SESSION max_execution_time = 0, " +
	"SESSION sql_select_limit = 18446744073709551615, SESSION transaction_read_only = OFF, " +
	"SESSION completion_type = NO_CHAIN, " +
	"SESSION sql_big_selects = ON, SESSION group_concat_max_len = 65536, SESSION wait_timeout = 600, " +
	"SESSION net_read_timeout = 30, SESSION net_write_timeout = 60"

// On connects to a server, and calls f with the connection.
func On(ctx context.Context, s Server, f func(Conn) error) error { return Dialer(Dial).On(ctx, s, f) }

// On connects to a server, and calls f with the connection.
func (d Dialer) On(ctx context.Context, s Server, f func(Conn) error) error {
	c, err := d(ctx, s)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return d.use(ctx, s, c, f)
}

// use calls f with a connection to a server. It closes the connection if ctx ends meanwhile.
func (d Dialer) use(ctx context.Context, s Server, c Client, f func(Conn) error) error {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	again := func(ctx context.Context) (Client, error) { return d(ctx, s) }
	if err := f(Conn{c, again}); err != nil {
		if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	return nil
}

// Probe asks a server for its state.
func (d Dialer) Probe(ctx context.Context, s Server) (st State, err error) {
	err = d.On(ctx, s, func(c Conn) error {
		st, err = c.probe(ctx)
		return err
	})
	return st, err
}

func (c Conn) probe(ctx context.Context) (State, error) {
	st, err := c.State(ctx)
	if err == nil {
		st.Limits, err = c.limits(ctx, st)
	}
	if err == nil && len(st.Limits) == 0 {
		if err = c.StartsClosed(ctx); errors.Is(err, ErrStartsWritable) {
			st.Limits, err = []string{err.Error()}, nil
		}
	}
	return st, err
}

// row returns the first row of a result as text by column name, or nil if there is none.
func (c Conn) row(ctx context.Context, sql string) (map[string]string, error) {
	res, err := c.Query(ctx, sql)
	if err != nil || len(res.Rows) == 0 {
		return nil, err
	}
	return named(res, res.Rows[0]), nil
}

// named returns a row of a result as text by column name.
func named(res *wire.Result, row [][]byte) map[string]string {
	out := map[string]string{}
	for i, column := range res.Columns {
		out[column.Name] = string(row[i])
	}
	return out
}

// rows returns all rows of a result. It returns an error if the result does not have that many
// columns.
func (c Conn) rows(ctx context.Context, columns int, sql string) ([][][]byte, error) {
	res, err := c.Query(ctx, sql)
	if err == nil && len(res.Columns) != columns {
		return nil, fmt.Errorf("the server answers with %d columns, not %d", len(res.Columns), columns)
	}
	if err != nil {
		return nil, err
	}
	return res.Rows, nil
}

func (c Conn) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if err := c.execStopped(ctx, sql); err != nil {
			shown, _, _ := strings.Cut(sql, " TO ") // CHANGE REPLICATION SOURCE TO and CLONE contain a password
			shown, _, _ = strings.Cut(shown, " IDENTIFIED ")
			if what, _, block := strings.Cut(shown, " */ BEGIN "); block { // see mariaBlock
				shown = strings.TrimPrefix(what, "/* ")
			}
			return fmt.Errorf("%s: %w", shown, err)
		}
	}
	return nil
}

// execStopped executes a statement that may need a stopped replication. With connection failover, MySQL may
// begin another attempt to connect just after STOP REPLICA.
func (c Conn) execStopped(ctx context.Context, sql string) error {
	_, err := c.Exec(ctx, sql)
	for tries := 0; tries < 3 && wire.IsCode(err, wire.ErReplicaMustStop, wire.ErIOThreadMustStop); tries++ {
		stop := "STOP REPLICA"
		if _, channel, named := strings.Cut(sql, " FOR CHANNEL "); named {
			stop += " FOR CHANNEL " + channel
		}
		if _, err = c.Exec(ctx, stop); err == nil {
			_, err = c.Exec(ctx, sql)
		}
	}
	return err
}

// activeLogins lists the authentication plugins. MySQL needs a temporary table on its disk for that.
const activeLogins = `(SELECT GROUP_CONCAT(plugin_name) FROM information_schema.plugins
	WHERE plugin_type = 'AUTHENTICATION' AND plugin_status = 'ACTIVE')`

const errTableFull = 1114 // ER_RECORD_FILE_FULL

// stateQuery returns the query of State for a MySQL. logins is the expression for its plugins.
func stateQuery(logins string) string {
	return `SELECT @@GLOBAL.server_uuid AS uuid, VERSION() AS version, @@GLOBAL.read_only AS read_only,
		@@GLOBAL.gtid_mode AS gtid_mode, @@GLOBAL.log_bin AS log_bin, @@GLOBAL.log_replica_updates AS log_updates,
		@@GLOBAL.gtid_executed AS executed, @@GLOBAL.performance_schema AS performance, ` +
		logins + " AS logins, @@GLOBAL." + strings.Join(RowVariables, ", @@GLOBAL.")
}

// State asks the server for everything that a switch depends on.
func (c Conn) State(ctx context.Context) (State, error) {
	if c.MariaDB() {
		return c.mariaState(ctx)
	}
	v, err := c.row(ctx, stateQuery(activeLogins))
	full := wire.IsCode(err, errTableFull)
	if full { // the fence of a source with a full disk needs the rest
		v, err = c.row(ctx, stateQuery("''"))
	}
	if err != nil {
		return State{}, fmt.Errorf("ask the server for its state (MySQL 8.0.27 or later is required): %w", err)
	}
	s := State{
		UUID: v["uuid"], Version: v["version"], ReadOnly: v["read_only"] == "1", logs: map[string]string{},
		logins: v["logins"], blind: v["performance"] != "1",
	}
	for _, name := range RowVariables {
		s.logs[name] = v["@@GLOBAL."+name]
	}
	if s.Executed, err = gtid.ParseSet(v["executed"]); err != nil {
		return State{}, err
	}
	obstacle := func(when bool, text string) {
		if when {
			s.Obstacles = append(s.Obstacles, text)
		}
	}
	obstacle(full, "its disk is full: it cannot create a temporary table")
	obstacle(version.Of(s.Version).Number() == 80026, "it is MySQL 8.0.26, and 8.0.27 or later is required")
	obstacle(v["gtid_mode"] != "ON", "gtid_mode is "+v["gtid_mode"]+", not ON")
	obstacle(v["log_bin"] != "1", "it writes no binlog (log_bin)")
	obstacle(v["log_updates"] != "1", "log_replica_updates is OFF")
	if err := c.replicaState(ctx, &s); err != nil {
		return State{}, err
	}
	s.SemiSync, _, err = c.semiSync(ctx)
	return s, err
}

// replicaState adds to a state whether and how the server replicates.
func (c Conn) replicaState(ctx context.Context, s *State) error {
	replica, others, err := c.Channels(ctx)
	if err != nil {
		return err
	}
	for _, name := range others {
		s.Obstacles = append(s.Obstacles, fmt.Sprintf("it has another replication channel, %s, and a source must "+
			"have none: STOP REPLICA FOR CHANNEL %[1]s; RESET REPLICA ALL FOR CHANNEL %[1]s", Literal(name)))
	}
	s.Threads = threadsOf(replica)
	s.Replicating = s.Threads != nil && s.Threads.Receiving && s.Threads.Applying
	for _, filter := range FiltersOf(replica) {
		s.Obstacles = append(s.Obstacles, "it has a replication filter, "+filter)
	}
	if delay := replica["SQL_Delay"]; delay != "" && delay != "0" {
		s.Obstacles = append(s.Obstacles, "it replicates with a delay of "+delay+" s")
	}
	slices.Sort(s.Obstacles)
	return nil
}

// FiltersOf returns the replication filters in a row of SHOW REPLICA STATUS.
func FiltersOf(replica map[string]string) (out []string) {
	for name, value := range replica {
		if strings.HasPrefix(name, "Replicate_") && !strings.HasPrefix(name, "Replicate_Ignore_Server") && value != "" {
			out = append(out, name+" = "+value)
		}
	}
	return out
}

// UUID returns the server_uuid. For a MariaDB, see UUIDOf.
func (c Conn) UUID(ctx context.Context) (string, error) {
	if c.MariaDB() {
		v, err := c.row(ctx, "SELECT @@GLOBAL.server_id AS id")
		return mariaUUID(v["id"]), err
	}
	v, err := c.row(ctx, "SELECT @@GLOBAL.server_uuid AS uuid")
	return v["uuid"], err
}

// Channels returns the status of the default replication channel, or nil, and the names of the others.
func (c Conn) Channels(ctx context.Context) (status map[string]string, others []string, err error) {
	show := "SHOW REPLICA STATUS"
	if c.MariaDB() {
		show = "SHOW ALL SLAVES STATUS"
	}
	res, err := c.Query(ctx, show)
	if err != nil {
		return nil, nil, err
	}
	if c.MariaDB() {
		for i := range res.Columns {
			res.Columns[i].Name = mariaWords.Replace(res.Columns[i].Name)
		}
	}
	for _, row := range res.Rows {
		if channel := named(res, row); channel["Channel_Name"] == "" {
			status = channel
		} else {
			others = append(others, channel["Channel_Name"])
		}
	}
	return status, others, nil
}

// semiSync reports whether semi-sync is on for a source. name is "source", "master" for the older
// plugin, or "" if no plugin is installed.
func (c Conn) semiSync(ctx context.Context) (on bool, name string, err error) {
	v, err := c.row(ctx, `SHOW GLOBAL VARIABLES WHERE Variable_name IN
		('rpl_semi_sync_source_enabled', 'rpl_semi_sync_master_enabled')`)
	name = strings.TrimPrefix(strings.ToLower(v["Variable_name"]), "rpl_semi_sync_")
	return v["Value"] == "ON", strings.TrimSuffix(name, "_enabled"), err
}

// limits returns why kingbus cannot change the role of a server with that state.
func (c Conn) limits(ctx context.Context, st State) (out []string, err error) {
	missing, err := c.MissingGrants(ctx, c.grants())
	if len(missing) > 0 {
		out = append(out,
			fmt.Sprintf("its account lacks %s: GRANT %s ON *.* TO …", strings.Join(missing, ", "), c.grants()))
	}
	if st.blind {
		out = append(out, errBlind.Error())
	}
	return out, err
}

var errBlind = errors.New("performance_schema is OFF, and kingbus needs it to change the role of a server")

// ErrLags is returned by await if the server has not applied everything in time.
var ErrLags = errors.New("it has not applied all transactions in time; check its replication lag")

// Received returns which of the transactions in set the server has applied, or has received as a replica.
func (c Conn) Received(ctx context.Context, set gtid.Set) (gtid.Set, error) {
	replica, _, err := c.Channels(ctx)
	if err != nil {
		return gtid.Set{}, err
	}
	if c.MariaDB() {
		return c.mariaReceived(ctx, replica["Gtid_IO_Pos"], set)
	}
	executed, err := c.Executed(ctx)
	if err != nil {
		return gtid.Set{}, err
	}
	received, err := gtid.ParseSet(replica["Retrieved_Gtid_Set"])
	received.AddSet(executed)
	return set.Intersect(received), err
}

// Await waits until the server has applied all transactions in set.
func (c Conn) Await(ctx context.Context, set gtid.Set, limit time.Duration) error {
	if c.MariaDB() {
		return c.mariaAwait(ctx, set, limit)
	}
	for end := time.Now().Add(limit); ; {
		left := min(time.Until(end), answerTime/2) // a single query must end before the connection's time limit
		if left <= 0 {
			return ErrLags
		}
		v, err := c.row(ctx,
			fmt.Sprintf("SELECT WAIT_FOR_EXECUTED_GTID_SET('%s', %.3f) AS late", set.Line(), left.Seconds()))
		if err != nil {
			return err
		}
		if v["late"] == "0" {
			return nil
		}
	}
}

// Literal returns text as an SQL string. It is correct in every SQL mode except
// NO_BACKSLASH_ESCAPES.
func Literal(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(text) + "'"
}

func identifier(name []byte) string { return "`" + strings.ReplaceAll(string(name), "`", "``") + "`" }
