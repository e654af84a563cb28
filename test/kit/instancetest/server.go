// Package instancetest answers the queries of package instance, for fake MySQL and MariaDB servers.
package instancetest

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wiretest"
)

// Server is the state of a fake server.
type Server struct {
	Variables map[string]string
	// Executed is gtid_executed, or the gtid_binlog_state of a MariaDB. Last and Applied are its
	// gtid_binlog_pos and gtid_slave_pos.
	Executed, Last, Applied string
	// Channels have the column names of MySQL 8.4.
	Channels []instance.Channel
	// Grants are the global privileges of the account.
	Grants string
	End    binlog.Position
	// DoDB is binlog_do_db. ApplierWaits is the state of a blocked applier.
	DoDB, ApplierWaits string
	// SemiSyncClients counts its semi-sync replicas.
	SemiSyncClients int
	// Backup is the user of the session BackupID, which holds the lock of a backup, or "". The session ReaderID
	// then exists, too.
	Backup string
	// Logins are the authentication plugins. Stranded has an account for other plugins.
	Logins   []string
	Stranded map[string]string
	Uncloned []string
	Schema   instance.SchemaTraits
	// Keyless has the size of each table without a key.
	Keyless map[string]string
	// Users are its accounts, and AccountStatements counts their changes. Clients has the Host of a session by user.
	Users             []User
	AccountStatements int
	Clients           map[string]string
	// Outside and Encrypted are tablespaces. Libraries has that of each plugin.
	Outside, Encrypted []string
	Libraries          map[string]string
	// Inventory has the names for instance.Installed, by their table.
	Inventory map[string][]string
	// Detached has the ids of transactions without a session.
	Detached []string
	Uptime   time.Duration
	// ReadHangs means that a statement waits for a page.
	ReadHangs bool
	// Config has the lines in the configuration of a MariaDB. Changes is instance.MariaChanges.
	Config  []string
	Changes int
	// Country follows system_time_zone in the keys of machineZones.
	Country string
	// Refuse has the error for each statement that contains a text.
	Refuse map[string]error
}

// machineZones has the offsets of a machine in January and July. A fake does not tell those of other zones.
var machineZones = map[string][]string{
	"UTC": {"0", "0"}, "CET": {"3600", "7200"}, "CEST": {"3600", "7200"}, "GMT": {"0", "3600"}, "IST": {"0", "3600"},
	"-03": {"-10800", "-14400"}, "-04": {"-10800", "-14400"}, "ISTIndia": {"19800", "19800"},
}

// MySQL returns a writable MySQL 9.7 that has no finding as a source.
func MySQL(uuid string) *Server {
	s := newServer(fmt.Sprint(crc32.ChecksumIEEE([]byte(uuid))), instance.ManageGrants+", "+instance.CloneGrants)
	return s.Set("server_uuid=" + uuid + " version=9.7.4 log_replica_updates=ON gtid_mode=ON " +
		"enforce_gtid_consistency=ON performance_schema=ON persisted_globals_load=ON clone_valid_donor_list= " +
		"rpl_semi_sync_source_enabled=ON rpl_semi_sync_source_timeout=4294967295 binlog_row_value_options=")
}

// MariaDB returns the same for MariaDB 11.8.
func MariaDB(serverID string) *Server {
	return newServer(serverID, instance.MariaManageGrants).Set("version=11.8.9-MariaDB log_slave_updates=ON " +
		"rpl_semi_sync_master_enabled=ON rpl_semi_sync_master_timeout=4294967295 " +
		"rpl_semi_sync_master_wait_point=AFTER_SYNC rpl_semi_sync_master_wait_no_slave=ON")
}

func newServer(id, grants string) *Server {
	s := &Server{
		Variables: map[string]string{}, Grants: grants + ", REFERENCES", Uptime: 1000 * time.Hour,
		End: binlog.Position{File: "binlog.000001", Pos: 1000},
	}
	return s.Set("server_id=" + id + " read_only=OFF log_bin=ON binlog_format=ROW binlog_row_image=FULL " +
		"binlog_row_metadata=MINIMAL sync_binlog=1 innodb_flush_log_at_trx_commit=1 time_zone=SYSTEM")
}

// Set changes variables, as in "log_bin=OFF sync_binlog=0". A name without = removes the variable.
func (s *Server) Set(assignments string) *Server {
	for _, assignment := range strings.Fields(assignments) {
		name, value, set := strings.Cut(assignment, "=")
		s.Variables[name] = value
		if !set {
			delete(s.Variables, name)
		}
	}
	return s
}

// Replicate gives the server a default channel, and returns that.
func (s *Server) Replicate(host string, port uint16, running bool) instance.Channel {
	word := "No"
	if running {
		word = "Yes"
	}
	s.Channels = []instance.Channel{{
		"Channel_Name": "", "Replica_IO_Running": word, "Replica_SQL_Running": word, "Source_Host": host,
		"Source_Port": fmt.Sprint(port), "Source_Log_File": "binlog.000001", "Gtid_IO_Pos": s.Applied,
	}}
	return s.Channels[0]
}

// MariaDB implements instance.Conn.
func (s *Server) MariaDB() bool { return strings.Contains(s.Variables["version"], "MariaDB") }

// Query implements instance.Conn. An unknown statement is an error that no caller can take for the server's.
func (s *Server) Query(_ context.Context, sql string) (*wire.Result, error) {
	for text, err := range s.Refuse {
		if strings.Contains(sql, text) {
			return nil, err
		}
	}
	columns, rows := s.Answer(sql)
	if columns == nil {
		return nil, fmt.Errorf("the fake server does not know the statement %s", sql)
	}
	return Result(columns, rows), nil
}

// Result returns a result of text columns.
func Result(columns []string, rows [][]string) *wire.Result {
	res := &wire.Result{}
	for _, name := range columns {
		res.Columns = append(res.Columns, wiretest.StringColumn(name, 1000))
	}
	for _, row := range rows {
		var out [][]byte
		for _, value := range row {
			out = append(out, []byte(value))
		}
		res.Rows = append(res.Rows, out)
	}
	return res
}

// Answer returns the result of a query of package instance. columns is nil for any other statement, also for
// one that this version does not have.
func (s *Server) Answer(sql string) (columns []string, rows [][]string) {
	begins := func(text string) bool { return strings.HasPrefix(sql, text) }
	switch maria := s.MariaDB(); {
	case begins("SHOW GLOBAL VARIABLES"):
		return pairs("Variable_name Value", s.Variables, func(name string) bool {
			return sql == "SHOW GLOBAL VARIABLES" || strings.Contains(sql, "'"+name+"'")
		})
	case sql == "SELECT @@GLOBAL.gtid_executed AS executed" && !maria:
		return row("executed", s.Executed)
	case begins("SELECT @@GLOBAL.server_id AS id, @@GLOBAL.gtid_slave_pos") && maria:
		return row("id applied executed last", s.Variables["server_id"], s.Applied, s.Executed, s.Last)
	case begins("SELECT * FROM performance_schema.replication_applier_configuration") && !maria:
		return row("GTID_ONLY", "0")
	case sql == "SHOW REPLICA STATUS" && !maria && !version.Older(s.Variables["version"], "8.0"):
		return s.channels(strings.NewReplacer())
	case sql == "SHOW ALL SLAVES STATUS" && maria,
		sql == "SHOW SLAVE STATUS" && version.Older(s.Variables["version"], "8.4"):
		return s.channels(strings.NewReplacer("Source", "Master", "Replica_", "Slave_"))
	case sql == "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%'":
		return []string{"Variable_name", "Value"}, [][]string{
			{"Rpl_semi_sync_source_status", s.Variables["rpl_semi_sync_source_enabled"]},
			{"Rpl_semi_sync_source_clients", fmt.Sprint(s.SemiSyncClients)},
		}
	case begins("SELECT state AS waits"):
		return row("waits", s.ApplierWaits)
	case sql == "SHOW GRANTS":
		return row("Grants", "GRANT "+s.Grants+" ON *.* TO `u`@`%`")
	case sql == "SELECT CURRENT_USER() AS account":
		return row("account", "u@%")
	case begins("SHOW CREATE USER"):
		return row("User", "CREATE USER `u`@`%` PASSWORD EXPIRE DEFAULT")
	case begins("SELECT plugin_name FROM information_schema.plugins WHERE plugin_type"):
		return column(s.Logins)
	case begins("SELECT plugin AS plugin"):
		return pairs("plugin account", s.Stranded, func(string) bool { return true })
	case begins("SELECT DISTINCT definer"), begins("SELECT grantee") && maria:
		return column(nil)
	case begins("SELECT variable_source AS origin") && !maria:
		return row("origin", "COMPILED")
	case begins("SELECT LOWER(variable_name) AS name") && maria:
		for _, line := range s.Config {
			rows = append(rows, append(strings.Split(line, " = "), "CONFIG", fmt.Sprint(s.Changes)))
		}
		return strings.Fields("name value origin changed"), rows
	case begins("SELECT id AS lingering") && s.ReadHangs:
		return row("lingering", "7")
	case begins("SELECT id AS lingering"), sql == "SHOW GLOBAL STATUS LIKE 'Innodb%'":
		return column(nil)
	case begins("SELECT SUM(pending_reads)"):
		return row("reading pages_read", "1", "500")
	case sql == "SHOW GLOBAL STATUS LIKE 'Uptime'":
		return row("Variable_name Value", "Uptime", fmt.Sprint(int(s.Uptime.Seconds())))
	case sql == "SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_file'", sql == "SHOW BINARY LOGS":
		return row("Value", s.End.File)
	case begins("SELECT BINLOG_GTID_POS(") && maria:
		return row("unreadable", "0")
	case sql == instance.ShowBinlog(s.Variables["version"]):
		return row("File Position Binlog_Do_DB", s.End.File, fmt.Sprint(s.End.Pos), s.DoDB)
	case strings.Contains(sql, " AS inventory FROM "):
		_, from, _ := strings.Cut(sql, " AS inventory FROM ")
		return column(s.Inventory[strings.Fields(from)[0]])
	case strings.HasSuffix(sql, " AS july"):
		return s.offsets()
	case strings.HasSuffix(sql, " AS lacks_zone"): // a fake has no tables of time zones
		return row("lacks_zone", "1")
	case strings.Contains(sql, " AS uncloned "):
		return column(s.Uncloned)
	case strings.Contains(sql, " table_schema, table_name FROM information_schema.tables "),
		begins("SELECT column_comment FROM information_schema.columns "):
		return column(nil)
	case strings.Contains(sql, " AS detached "):
		return column(s.Detached)
	}
	if columns, rows = s.users(sql); columns != nil {
		return columns, rows
	}
	if columns, rows = s.schema(sql); columns != nil {
		return columns, rows
	}
	return s.files(sql)
}

// offsets returns those of the machine's time zone in January and July.
func (s *Server) offsets() (columns []string, rows [][]string) {
	if zone, known := machineZones[s.Variables["system_time_zone"]+s.Country]; known {
		return row("january july", zone...)
	}
	return column(nil)
}

func (s *Server) schema(sql string) (columns []string, rows [][]string) {
	switch {
	case strings.Contains(sql, " AS nontransactional "):
		return column(s.Schema.NonTransactional)
	case strings.Contains(sql, " AS in_memory "):
		return column(s.Schema.Memory)
	case strings.Contains(sql, " AS cascading "):
		return column(s.Schema.Cascading)
	case strings.Contains(sql, " AS privileged_event "):
		return column(s.Schema.Events)
	case strings.Contains(sql, " AS keyless, "):
		return pairs("keyless bytes", s.Keyless, func(string) bool { return true })
	}
	return nil, nil
}

// The ids of the sessions of Server.Backup.
const (
	BackupID = "900000002"
	ReaderID = "900000001"
)

func (s *Server) locks(sql string) (columns []string, rows [][]string) {
	switch {
	case strings.HasPrefix(sql, "SELECT id AS thread"):
		columns, rows = []string{"thread", "user"}, [][]string{{ReaderID, "reader"}, {BackupID, s.Backup}}
	case strings.Contains(sql, " AS holder, "):
		if s.Backup == "" {
			return row("holder", "1")
		}
		return row("holder granted kind", BackupID, "1", "backup")
	case strings.HasPrefix(sql, "SELECT trx_mysql_thread_id AS owner"):
		return column(nil)
	case strings.HasPrefix(sql, "SELECT user AS admin"):
		return row("admin super", "root", "Y")
	}
	if s.Backup == "" {
		rows = nil
	}
	return columns, rows
}

func (s *Server) channels(words *strings.Replacer) (columns []string, rows [][]string) {
	all := instance.Channel{"Channel_Name": ""}
	for _, c := range s.Channels {
		maps.Copy(all, c)
	}
	rows = make([][]string, len(s.Channels))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		columns = append(columns, words.Replace(name))
		for i, c := range s.Channels {
			rows[i] = append(rows[i], c[name])
		}
	}
	return columns, rows
}

func row(names string, values ...string) ([]string, [][]string) {
	return strings.Fields(names), [][]string{values}
}

func column(values []string) ([]string, [][]string) {
	return []string{"name"}, slices.Collect(slices.Chunk(values, 1))
}

func pairs(names string, of map[string]string, wanted func(string) bool) (columns []string, rows [][]string) {
	for _, name := range slices.Sorted(maps.Keys(of)) {
		if wanted(name) {
			rows = append(rows, []string{name, of[name]})
		}
	}
	return strings.Fields(names), rows
}
