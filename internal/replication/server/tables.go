package server

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

// Tables that monitoring tools read instead of SHOW statements. They have the columns of MySQL 9.7
// (storage/perfschema/table_replication_*.cc).

// cell is a column with its value in one row.
type cell struct {
	column sql.Column
	value  sql.Value
}

// Columns of those tables.
func char(name string, length uint32, flags uint16) sql.Column {
	c := sql.TextColumn(name, length)
	c.Type, c.Decimals, c.Flags = sql.TypeString, 0, sql.FlagNoDefault|flags
	return c
}

func varchar(name string, length uint32) sql.Column {
	c := sql.TextColumn(name, length)
	c.Decimals, c.Flags = 0, sql.FlagNoDefault
	return c
}

// blob returns a column for texts of up to so many bytes.
func blob(name string, length uint32, flags uint16) sql.Column {
	c := sql.TextColumn(name, 0)
	c.Type, c.Length, c.Decimals, c.Flags = sql.TypeBlob, length, 0, sql.FlagBlob|flags
	return c
}

func enum(name string, length uint32) sql.Column { return char(name, length, sql.FlagEnum) }

// identifier returns a CHAR column whose values are compared as bytes.
func identifier(name string, length uint32) sql.Column { return char(name, length, flagBinary) }

// flagBinary is BINARY_FLAG: the text is compared as bytes.
const flagBinary = 1 << 7

func integer(name string) sql.Column {
	c := long(name, 11)
	c.Unsigned, c.Flags = false, sql.FlagNoDefault
	return c
}

func bigint(name string) sql.Column {
	c := whole(name, 20)
	c.Flags = sql.FlagNoDefault
	return c
}

func timestamp(name string) cell {
	c := sql.NumberColumn(name)
	c.Type, c.Length, c.Decimals, c.Flags = sql.TypeTimestamp, 26, 6, sql.FlagNoDefault|flagBinary
	return cell{c, sql.String("0000-00-00 00:00:00.000000")}
}

// timestampOf returns a time in the session's time zone.
func (c *session) timestampOf(name string, t time.Time) cell {
	out := timestamp(name)
	if !t.IsZero() {
		out.value = sql.String(c.sql.Local(t).Format("2006-01-02 15:04:05.000000"))
	}
	return out
}

func channelName() cell {
	return cell{char("CHANNEL_NAME", 64, sql.FlagPrimaryKey|sql.FlagPartKey), sql.String("")}
}

func threadID(name string) cell {
	c := nullable(whole(name, 20))
	c.Flags = sql.FlagMultipleKey | sql.FlagPartKey
	return cell{c, sql.Null}
}

func gtidCell(name, value string) cell {
	c := nullable(char(name, 90, 0))
	c.Flags = 0
	return cell{c, sql.String(value)}
}

// tableOf returns a table with one row, or an empty one.
func tableOf(there bool, cells ...cell) *sql.ResultSet {
	rs := &sql.ResultSet{}
	var row []sql.Value
	for _, c := range cells {
		c.column.Stored = true
		rs.Columns, row = append(rs.Columns, c.column), append(row, c.value)
	}
	if there {
		rs.Rows = [][]sql.Value{row}
	}
	return rs
}

// Table implements sql.Env.
func (c *session) Table(t lexer.TableName) (*sql.ResultSet, error) {
	read := c.table(t.Schema, t.Table)
	if read == nil {
		return nil, nil
	}
	return read()
}

// table returns the function that reads a table, or nil if kingbus does not have the table.
func (c *session) table(schema, name string) func() (*sql.ResultSet, error) {
	schema, name = strings.ToLower(schema), strings.ToLower(name)
	plain := func(read func() *sql.ResultSet) func() (*sql.ResultSet, error) {
		return func() (*sql.ResultSet, error) { return read(), nil }
	}
	variables := func(scope sql.Scope) func() (*sql.ResultSet, error) {
		return plain(func() *sql.ResultSet { return c.sql.VariablesTable(scope) })
	}
	status := func(scope sql.Scope) func() (*sql.ResultSet, error) {
		return func() (*sql.ResultSet, error) {
			status, err := c.statusVariables()
			if err != nil {
				return nil, err
			}
			return c.sql.StatusTable(status, scope), nil
		}
	}
	replication := func(read func(there bool, r *Replication) *sql.ResultSet) func() (*sql.ResultSet, error) {
		return func() (*sql.ResultSet, error) { return c.replicationTable(name, read) }
	}
	processlist := plain(func() *sql.ResultSet { return c.processlistTable(schema) })
	return map[string]func() (*sql.ResultSet, error){
		"information_schema.plugins":                                   plain(c.pluginsTable),
		"information_schema.processlist":                               processlist,
		"information_schema.user_privileges":                           c.userPrivilegesTable,
		"performance_schema.global_status":                             status(sql.ScopeGlobal),
		"performance_schema.global_variables":                          variables(sql.ScopeGlobal),
		"performance_schema.persisted_variables":                       plain(c.persistedVariables),
		"performance_schema.processlist":                               processlist,
		"performance_schema.replication_applier_configuration":         replication(c.applierConfiguration),
		"performance_schema.replication_applier_status":                replication(c.applierStatus),
		"performance_schema.replication_applier_status_by_coordinator": replication(c.applierCoordinator),
		"performance_schema.replication_applier_status_by_worker":      replication(c.applierWorker),
		"performance_schema.replication_connection_configuration":      replication(c.connectionConfiguration),
		"performance_schema.replication_connection_status":             replication(c.connectionStatus),
		"performance_schema.replication_group_members":                 plain(groupMembers),
		"performance_schema.session_status":                            status(sql.ScopeSession),
		"performance_schema.session_variables":                         variables(sql.ScopeSession),
	}[schema+"."+name]
}

// groupMembers returns no row, because kingbus is no member of a group.
func groupMembers() *sql.ResultSet {
	return result(
		text("CHANNEL_NAME", 64), text("MEMBER_ID", 36), text("MEMBER_HOST", 255),
		nullable(whole("MEMBER_PORT", 11)), text("MEMBER_STATE", 64), text("MEMBER_ROLE", 64),
		text("MEMBER_VERSION", 64), text("MEMBER_COMMUNICATION_STACK", 64),
	)
}

// replicationTable returns a table about the connection to the source.
func (c *session) replicationTable(
	name string, read func(there bool, r *Replication) *sql.ResultSet,
) (*sql.ResultSet, error) {
	if c.may(account.ReplicationClient) != nil {
		return nil, wire.Errorf(
			wire.ErTableAccessDenied, "SELECT command denied to user '%s'@'%s' for table '%s'", c.ws.User,
			c.ws.Host, name,
		)
	}
	var r *Replication
	if c.server.cfg.Replication != nil {
		r = c.server.cfg.Replication()
	}
	return read(r != nil, cmp.Or(r, &Replication{})), nil
}

// service returns the SERVICE_STATE of the connection.
func (r *Replication) service() sql.Value {
	switch r.Running {
	case "Yes":
		return sql.String("ON")
	case "Connecting":
		return sql.String("CONNECTING")
	}
	return sql.String("OFF")
}

func yesNo(yes bool) sql.Value {
	if yes {
		return sql.String("YES")
	}
	return sql.String("NO")
}

func zeroOne(one bool) sql.Value {
	if one {
		return sql.String("1")
	}
	return sql.String("0")
}

// stored returns the columns about the last transaction: its GTID and four times. The last two are
// the start and the end of storing, which are the same in kingbus.
func (c *session) stored(name, first, done string) []cell {
	last, there := c.server.cfg.Stream.LastTransaction()
	gtid := ""
	if there {
		gtid = "ANONYMOUS"
		if !last.GTID.IsZero() {
			gtid = last.GTID.String()
		}
	}
	return []cell{
		gtidCell(name, gtid), c.timestampOf(name+"_ORIGINAL_COMMIT_TIMESTAMP", last.Original),
		c.timestampOf(name+"_IMMEDIATE_COMMIT_TIMESTAMP", last.Immediate),
		c.timestampOf(name+"_"+first+"_TIMESTAMP", last.Stored),
		c.timestampOf(name+"_"+done+"_TIMESTAMP", last.Stored),
	}
}

// underWay returns the same columns for a running transaction. They are empty, because kingbus
// reports a transaction only when it is stored.
func underWay(name, first string) []cell {
	return []cell{
		gtidCell(name, ""), timestamp(name + "_ORIGINAL_COMMIT_TIMESTAMP"),
		timestamp(name + "_IMMEDIATE_COMMIT_TIMESTAMP"), timestamp(name + "_" + first + "_TIMESTAMP"),
	}
}

func (c *session) connectionStatus(there bool, r *Replication) *sql.ResultSet {
	st := c.server.cfg.Stream.Brief()
	received := ""
	if r.ByGTID {
		received = executedText(st.Executed)
	}
	heartbeats := bigint("COUNT_RECEIVED_HEARTBEATS")
	heartbeats.Flags = 0
	cells := []cell{
		channelName(),
		{identifier("GROUP_NAME", 36), sql.String("")},
		{identifier("SOURCE_UUID", 36), sql.String(st.Source.UUID)},
		threadID("THREAD_ID"),
		{enum("SERVICE_STATE", 10), r.service()},
		{heartbeats, sql.Uint(r.Heartbeats)},
		c.timestampOf("LAST_HEARTBEAT_TIMESTAMP", r.HeartbeatAt),
		{blob("RECEIVED_TRANSACTION_SET", 1<<32-1, sql.FlagNoDefault), sql.String(received)},
		{integer("LAST_ERROR_NUMBER"), sql.Int(int64(r.IOErrno))},
		{varchar("LAST_ERROR_MESSAGE", 1024), sql.String(r.IOError)},
		c.timestampOf("LAST_ERROR_TIMESTAMP", r.IOErrorAt),
	}
	cells = append(cells, c.stored("LAST_QUEUED_TRANSACTION", "START_QUEUE", "END_QUEUE")...)
	return tableOf(there, append(cells, underWay("QUEUEING_TRANSACTION", "START_QUEUE")...)...)
}

func (c *session) connectionConfiguration(there bool, r *Replication) *sql.ResultSet {
	none := sql.String("")
	interval := sql.NumberColumn("HEARTBEAT_INTERVAL")
	interval.Type, interval.Length, interval.Decimals, interval.Flags = sql.TypeDouble, 10, 3, sql.FlagNoDefault
	suites := nullable(blob("TLS_CIPHERSUITES", 4*65535, flagBinary))
	return tableOf(
		there, channelName(), cell{char("HOST", 255, 0), sql.String(r.Host)},
		cell{integer("PORT"), sql.Int(int64(r.Port))}, cell{identifier("USER", 32), sql.String(r.User)},
		cell{identifier("NETWORK_INTERFACE", 60), none}, cell{enum("AUTO_POSITION", 1), zeroOne(r.ByGTID)},
		cell{enum("SSL_ALLOWED", 7), yesNo(r.SSL)}, cell{varchar("SSL_CA_FILE", 512), sql.String(r.CA)},
		cell{varchar("SSL_CA_PATH", 512), none}, cell{varchar("SSL_CERTIFICATE", 512), sql.String(r.Cert)},
		cell{varchar("SSL_CIPHER", 512), none}, cell{varchar("SSL_KEY", 512), sql.String(r.Key)},
		cell{enum("SSL_VERIFY_SERVER_CERTIFICATE", 3), yesNo(r.Verify)},
		cell{varchar("SSL_CRL_FILE", 255), none}, cell{varchar("SSL_CRL_PATH", 255), none},
		cell{integer("CONNECTION_RETRY_INTERVAL"), sql.Int(1)},
		cell{bigint("CONNECTION_RETRY_COUNT"), sql.Uint(0)},
		cell{interval, sql.String(strconv.FormatFloat(r.HeartbeatEvery.Seconds(), 'f', 3, 64))},
		cell{varchar("TLS_VERSION", 255), none}, cell{varchar("PUBLIC_KEY_PATH", 512), none},
		cell{enum("GET_PUBLIC_KEY", 3), yesNo(r.GetPublicKey)}, cell{varchar("NETWORK_NAMESPACE", 64), none},
		cell{identifier("COMPRESSION_ALGORITHM", 64), sql.String(r.Compression.String())},
		cell{integer("ZSTD_COMPRESSION_LEVEL"), sql.Int(int64(r.ZstdLevel))}, cell{suites, sql.Null},
		cell{enum("SOURCE_CONNECTION_AUTO_FAILOVER", 1), zeroOne(false)},
		cell{enum("GTID_ONLY", 1), zeroOne(false)},
	)
}

// Stored transactions count as applied, so the applier is always on.
func (c *session) applierStatus(there bool, _ *Replication) *sql.ResultSet {
	delay := nullable(long("REMAINING_DELAY", 10))
	return tableOf(
		there, channelName(), cell{enum("SERVICE_STATE", 3), sql.String("ON")}, cell{delay, sql.Null},
		cell{bigint("COUNT_TRANSACTIONS_RETRIES"), sql.Uint(0)},
	)
}

func (c *session) applierConfiguration(there bool, _ *Replication) *sql.ResultSet {
	bytes := func(name string) sql.Column { return nullable(blob(name, 4*65535, flagBinary)) }
	return tableOf(
		there, channelName(), cell{integer("DESIRED_DELAY"), sql.Int(0)},
		cell{bytes("PRIVILEGE_CHECKS_USER"), sql.Null}, cell{enum("REQUIRE_ROW_FORMAT", 3), yesNo(false)},
		cell{enum("REQUIRE_TABLE_PRIMARY_KEY_CHECK", 8), sql.String("STREAM")},
		cell{enum("ASSIGN_GTIDS_TO_ANONYMOUS_TRANSACTIONS_TYPE", 5), sql.String("OFF")},
		cell{bytes("ASSIGN_GTIDS_TO_ANONYMOUS_TRANSACTIONS_VALUE"), sql.Null},
	)
}

// appliedBy returns the columns that the tables of the coordinator and of the workers share.
func (c *session) appliedBy(last, now, first, done string) []cell {
	cells := []cell{
		threadID("THREAD_ID"),
		{enum("SERVICE_STATE", 3), sql.String("ON")},
		{integer("LAST_ERROR_NUMBER"), sql.Int(0)},
		{varchar("LAST_ERROR_MESSAGE", 1024), sql.String("")},
		timestamp("LAST_ERROR_TIMESTAMP"),
	}
	return append(append(cells, c.stored(last, first, done)...), underWay(now, first)...)
}

// applierWorker shows one worker, which never fails.
func (c *session) applierWorker(there bool, _ *Replication) *sql.ResultSet {
	id := bigint("WORKER_ID")
	id.Flags |= sql.FlagPrimaryKey | sql.FlagPartKey
	cells := append(
		[]cell{channelName(), {id, sql.Uint(0)}},
		c.appliedBy("LAST_APPLIED_TRANSACTION", "APPLYING_TRANSACTION", "START_APPLY", "END_APPLY")...)
	for _, which := range []string{"LAST_APPLIED", "APPLYING"} {
		message := nullable(varchar(which+"_TRANSACTION_LAST_TRANSIENT_ERROR_MESSAGE", 1024))
		message.Flags = 0
		cells = append(
			cells, cell{bigint(which + "_TRANSACTION_RETRIES_COUNT"), sql.Uint(0)},
			cell{integer(which + "_TRANSACTION_LAST_TRANSIENT_ERROR_NUMBER"), sql.Int(0)},
			cell{message, sql.String("")}, timestamp(which+"_TRANSACTION_LAST_TRANSIENT_ERROR_TIMESTAMP"),
		)
	}
	return tableOf(there, cells...)
}

// applierCoordinator returns no row, like MySQL with a single worker.
func (c *session) applierCoordinator(bool, *Replication) *sql.ResultSet {
	return tableOf(
		false,
		append(
			[]cell{channelName()},
			c.appliedBy("LAST_PROCESSED_TRANSACTION", "PROCESSING_TRANSACTION", "START_BUFFER", "END_BUFFER")...)...)
}

func (c *session) persistedVariables() *sql.ResultSet {
	rs := c.sql.VariablesTable(sql.ScopeGlobal)
	var set []string
	if c.server.cfg.Globals != nil {
		set, _ = c.server.cfg.Globals.Set()
	}
	rs.Rows = slices.DeleteFunc(rs.Rows, func(row []sql.Value) bool { return !slices.Contains(set, row[0].Text()) })
	return rs
}

// processlistTable returns SHOW FULL PROCESSLIST as the table of one of two schemas.
func (c *session) processlistTable(schema string) *sql.ResultSet {
	rs := c.showProcesslist(&sql.Show{Full: true})
	if schema == "information_schema" {
		id := whole("ID", 22)
		time := signed(long("TIME", 8))
		id.Stored, time.Stored = true, true
		rs.Columns = []sql.Column{
			id, schemaText("USER", 32), schemaText("HOST", 261), nullable(schemaText("DB", 64)),
			schemaText("COMMAND", 16), time, nullable(schemaText("STATE", 64)), nullable(blob("INFO", 786420, 0)),
		}
		return rs
	}
	id := bigint("ID")
	id.Flags |= sql.FlagPrimaryKey | sql.FlagPartKey
	time := nullable(signed(whole("TIME", 20)))
	engine := nullable(enum("EXECUTION_ENGINE", 9))
	engine.Flags = sql.FlagEnum
	id.Stored, time.Stored = true, true
	rs.Columns = []sql.Column{
		id, nullable(schemaText("USER", 32)), nullable(schemaText("HOST", 261)), nullable(schemaText("DB", 64)),
		nullable(schemaText("COMMAND", 16)), time, nullable(schemaText("STATE", 64)),
		nullable(blob("INFO", 1<<32-1, 0)), engine,
	}
	for i := range rs.Rows {
		rs.Rows[i] = append(rs.Rows[i], sql.String("PRIMARY"))
	}
	return rs
}

func (c *session) pluginsTable() *sql.ResultSet {
	rs := result(
		schemaText("PLUGIN_NAME", 64), schemaText("PLUGIN_VERSION", 20), schemaText("PLUGIN_STATUS", 10),
		schemaText("PLUGIN_TYPE", 80), schemaText("PLUGIN_TYPE_VERSION", 20),
		nullable(schemaText("PLUGIN_LIBRARY", 64)), nullable(schemaText("PLUGIN_LIBRARY_VERSION", 20)),
		nullable(schemaText("PLUGIN_AUTHOR", 64)), nullable(blob("PLUGIN_DESCRIPTION", 786420, 0)),
		nullable(schemaText("PLUGIN_LICENSE", 80)), schemaText("LOAD_OPTION", 64),
	)
	for _, row := range c.showPlugins(nil).Rows { // name, status, type, library, license
		s := sql.String
		rs.Rows = append(
			rs.Rows,
			[]sql.Value{
				row[0], s("1.0"), row[1], row[2], s("1.0"), row[3], sql.Null, s("kingbus"),
				s("Part of kingbus"), row[4], s("ON"),
			},
		)
	}
	return rs
}

// userPrivilegesTable returns a row for each privilege of an account. Other accounts than the
// client's need SUPER.
func (c *session) userPrivilegesTable() (*sql.ResultSet, error) {
	rs := result(text("GRANTEE", 292), text("TABLE_CATALOG", 512), text("PRIVILEGE_TYPE", 64), text("IS_GRANTABLE", 3))
	add := func(user, host string, p account.Privileges) {
		grantee := "'" + user + "'@'" + host + "'"
		names := p.Names()
		if len(names) == 0 {
			names = []string{"USAGE"}
		}
		for _, name := range names {
			rs.Rows = append(rs.Rows, []sql.Value{
				sql.String(grantee), sql.String("def"), sql.String(name), yesNo(p&account.Super != 0),
			})
		}
	}
	users := c.server.cfg.Users
	if users == nil {
		add(c.ws.User, c.accountHost(), account.ReplicationSlave|account.ReplicationClient)
		return rs, nil
	}
	for _, a := range users.Table().All() {
		if a.User == c.ws.User && a.Host == c.ws.AccountHost || c.may(account.Super) == nil {
			add(a.User, a.Host, a.Privileges)
		}
	}
	return rs, nil
}
