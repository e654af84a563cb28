package past

import (
	"fmt"
	"path/filepath"
	"strconv"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// This file has the list of traits. Both flavours accept the older names of options, with "slave".

const (
	binlogFilter = `binlog.filter|binlog_(do|ignore)_db`
	applyFilter  = `replication filter`
	errant       = `errant|transactions that (no other server has|kingbus never received)`
	stopped      = `does not replicate`
)

var binlogTraits = []trait{
	{name: "binlog-do-db", on: source | replica, uses: "filter", named: binlogFilter,
		args: "--binlog-do-db=d --binlog-do-db=shop", unlogged: invoices},
	{name: "binlog-ignore-db", on: both, uses: "filter", named: binlogFilter,
		args: "--binlog-ignore-db=billing", unlogged: invoices},
	{name: "statement-format", on: both, uses: "format", args: "--binlog-format=STATEMENT"},
	{name: "mixed-format", on: replica, uses: "format", named: "binlog_format", args: "--binlog-format=MIXED"},
	{name: "minimal-rows", on: source, named: "binlog_row_image", args: "--binlog-row-image=MINIMAL"},
	{name: "full-metadata", on: source, named: "binlog_row_metadata", args: "--binlog-row-metadata=FULL"},
	{name: "no-checksums", on: source, args: "--binlog-checksum=NONE"},
	{name: "small-binlogs", on: both, args: "--max-binlog-size=16384"},
	{name: "short-expiry", on: both, args: "--binlog-expire-logs-seconds=3600"},
	{name: "other-binlog-name", on: replica, uses: "log", args: "--log-bin=mysql-bin"},
	{name: "no-binlog", on: replica, uses: "log errant", named: "log_bin|no binlog", args: "--skip-log-bin"},
	{name: "no-replica-updates", on: source | replica, uses: "log", args: "--log-slave-updates=OFF",
		named: "log_(replica|slave)_updates|replicated transactions"},
	{name: "unsynced", on: both, named: "sync_binlog|innodb_flush_log|relaxed syncs",
		args: "--sync-binlog=0 --innodb-flush-log-at-trx-commit=2"},
	{name: "purged-binlog", on: source, uses: "position", before: purge},
}

func (d dialect) replicaTraits() []trait {
	return []trait{
		{name: "ignore-table", on: source | replica, uses: "filter", named: applyFilter,
			args: "--replicate-wild-ignore-table=billing.%", unapplied: invoices},
		{name: "do-db", on: replica, uses: "filter", named: applyFilter,
			args: "--replicate-do-db=d --replicate-do-db=shop", unapplied: invoices},
		{name: "rewrite-db", on: replica, uses: "filter format", named: applyFilter,
			args: "--replicate-rewrite-db=billing->copy", unapplied: invoices},
		{name: "filtered-reports", on: third, uses: "filter",
			args: "--replicate-ignore-db=billing", unapplied: invoices},
		{name: "delay", on: replica, uses: "applier", named: "delay", channel: "SOURCE_DELAY = 2"},
		{name: "by-position", on: replica, uses: "gtid position", before: followByPosition},
		{name: "skip-errors", on: replica, named: "skip_errors", args: "--slave-skip-errors=1062,1032"},
		{name: "idempotent", on: both, named: "exec_mode", args: "--slave-exec-mode=IDEMPOTENT"},
		{name: "no-autostart", on: both, args: "--skip-slave-start"},
		{name: "relay-log-recovery", on: both, args: "--relay-log-recovery=ON --relay-log-purge=OFF"},
		{name: "compressed-protocol", on: both, args: "--slave-compressed-protocol=ON"},
		{name: "writable", on: replica, uses: "upstream", before: run("SET GLOBAL read_only = OFF")},
		{name: "own-writes", on: replica, uses: "errant", named: errant, before: (*server).writeErrant},
		{name: "logged-flush", on: replica, uses: "errant", before: run("FLUSH PRIVILEGES")},
		{name: "stopped-applier", on: replica, uses: "applier", named: stopped,
			later: stall("STOP REPLICA SQL_THREAD")},
		{name: "backup-lock", on: replica, uses: "applier lock write", named: "applier waits", later: lockForBackup},
		{name: "leftover-channel", on: source, uses: "upstream", named: "channel", before: leaveChannel("")},
		{name: "named-channel", on: source | replica, named: "'old'", before: leaveChannel("old")},
		{name: "two-way", on: source, uses: "upstream gtid log errant position", before: followReplica},
		{name: "verifies-source", on: replica, named: "(?i)SSL_CA|certificate", before: verifySource},
		{name: "semi-sync-pair", on: both, uses: "semi-sync", before: enableSemiSync, args: d.pick(
			"--plugin-load-add=semisync_source.so --plugin-load-add=semisync_replica.so "+
				"--rpl-semi-sync-replica-enabled",
			"--rpl-semi-sync-slave-enabled")},
	}
}

func (d dialect) dataTraits() []trait {
	return []trait{
		// A crash can corrupt a MyISAM table that is being written.
		{name: "myisam", on: both, named: `shop.{1,3}prices`, table: "shop.prices", still: true,
			local: "CREATE TABLE shop.prices (id INT PRIMARY KEY) ENGINE = MyISAM"},
		{name: "memory-table", on: both, uses: "errant", named: `shop.{1,3}cache`, later: useCache,
			local: "CREATE TABLE shop.cache (id INT PRIMARY KEY) ENGINE = MEMORY"},
		{name: "odd-names", on: both, table: "shop.`it's ü`", local: "CREATE DATABASE `a-b`; " +
			"CREATE TABLE shop.`it's ü` (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2"},
		{name: "trigger", on: both,
			local: "CREATE TABLE shop.audit (id INT PRIMARY KEY); CREATE TRIGGER shop.audited " +
				"AFTER INSERT ON shop.orders FOR EACH ROW INSERT INTO shop.audit VALUES (NEW.id)"},
		{name: "scheduled-event", on: both, uses: "account", args: "--event-scheduler=ON", before: scheduleEvent},
		{name: "prepared-xa", on: source, uses: "format position applier", named: "XA", cure: rollBackXA,
			before: run("XA START 'old'; INSERT INTO d.notes VALUES (0); XA END 'old'; XA PREPARE 'old'")},
		{name: "latin1", on: both, args: "--character-set-server=latin1 --collation-server=latin1_swedish_ci"},
		{name: "time-zone", on: replica, named: "time_zone", warned: "time_zone", args: "--default-time-zone=+09:00"},
	}
}

func (d dialect) policyTraits() []trait {
	return []trait{
		{name: "ansi", on: both, uses: "mode", args: "--sql-mode=ANSI,NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH"},
		{name: "no-autocommit", on: both, args: "--autocommit=0"},
		{name: "serializable", on: both, args: "--transaction-isolation=SERIALIZABLE"},
		{name: "short-idle-timeout", on: both, args: "--wait-timeout=5"},
		{name: "statement-timeout", on: both, args: d.pick("--max-execution-time=3000", "--max-statement-time=3")},
		{name: "select-limit", on: both, before: run("SET GLOBAL sql_select_limit = 1, GLOBAL sql_safe_updates = ON")},
		{name: "tls-only", on: both, args: "--require-secure-transport=ON"},
		{name: "password-lifetime", on: both, uses: "lock", later: agePasswords,
			local: "ALTER USER root@localhost PASSWORD EXPIRE NEVER; " + d.limitPasswords()},
		{name: "password-policy", on: both, named: "(?i)password.*policy|validate_password|simple_password_check",
			args: d.pick("--loose-validate-password.length=32", "--loose-simple-password-check-minimal-length=32"),
			local: d.pick("INSTALL COMPONENT 'file://component_validate_password'",
				"INSTALL SONAME 'simple_password_check'")},
	}
}

var mysqlSettings = []trait{
	{name: "compressed-binlog", on: both, args: "--binlog-transaction-compression=ON"},
	{name: "ignores-binlog-errors", on: both, named: "binlog_error_action|without a binlog",
		args: "--binlog-error-action=IGNORE_ERROR"},
	{name: "no-performance-schema", on: replica, named: "performance_schema", args: "--performance-schema=OFF"},
	{name: "no-persisted-load", on: source | replica, named: "persisted_globals_load",
		args: "--persisted-globals-load=OFF"},
	{name: "offline-mode", on: replica, uses: "lock", named: "offline_mode", before: takeOffline},
	{name: "native-passwords", on: source, named: "mysql_native_password", args: "--mysql-native-password=ON",
		before: addOldAccount},
	{name: "partial-revokes", on: both, args: "--partial-revokes=ON"},
	{name: "old-semi-sync-plugin", on: source, uses: "semi-sync",
		named: "lacks the semi-sync plugin", // a copy of this server does not have its options
		args:  "--plugin-load-add=semisync_master.so --rpl-semi-sync-master-wait-point=AFTER_COMMIT"},
	{name: "plugin-rows-of-a-dump", on: both, uses: "semi-sync",
		local: "INSERT INTO mysql.plugin VALUES ('clone', 'mysql_clone.so'), " +
			"('rpl_semi_sync_source', 'semisync_source.so')"},
}

var mysqlReplication = []trait{
	{name: "no-gtids", on: both, uses: "gtid errant", args: "--gtid-mode=OFF --enforce-gtid-consistency=OFF"},
	{name: "gtid-holes", on: replica, uses: "gtid errant position", named: "gtid_executed lacks", before: forgetGTIDs},
	{name: "former-source", on: both, uses: "gtid",
		local: "SET GLOBAL gtid_purged = '+11111111-2222-3333-4444-555555555555:1-70:90-100'"},
	{name: "tagged-gtids", on: source, uses: "gtid", before: run("SET gtid_next = 'AUTOMATIC:fix'; " + writeNote)},
	{name: "gtid-only", on: replica, uses: "gtid format", channel: "REQUIRE_ROW_FORMAT = 1, GTID_ONLY = 1"},
	{name: "applier-account", on: replica, uses: "format", channel: "PRIVILEGE_CHECKS_USER = 'dba'@'%'"},
	{name: "serial-applier", on: both, args: "--replica-parallel-workers=0"},
	{name: "unordered-commits", on: both, args: "--replica-preserve-commit-order=OFF --binlog-order-commits=OFF"},
}

var mariaTraits = []trait{
	{name: "compressed-binlog", on: both, args: "--log-bin-compress=ON --log-bin-compress-min-len=10"},
	{name: "strict-gtids", on: both, uses: "errant", args: "--gtid-strict-mode=ON"},
	{name: "own-domain", on: replica, args: "--gtid-domain-id=2"},
	{name: "idle-domain", on: source, before: run("SET gtid_domain_id = 7; " + writeNote)},
	{name: "current-pos", on: replica, uses: "gtid errant", channel: "MASTER_USE_GTID = current_pos"},
	{name: "ignored-domain", on: replica, uses: "gtid", named: applyFilter, channel: "IGNORE_DOMAIN_IDS = (9)"},
	{name: "ignores-duplicates", on: both, args: "--gtid-ignore-duplicates=ON"},
	{name: "parallel-applier", on: both, args: "--slave-parallel-threads=2"},
	{name: "replica-role", on: both, named: "init_rpl_role", args: "--init-rpl-role=SLAVE"},
	{name: "after-commit", on: replica, named: "wait_point", args: "--rpl-semi-sync-master-wait-point=AFTER_COMMIT"},
	{name: "oracle-mode", on: both, uses: "mode", args: "--sql-mode=ORACLE,EMPTY_STRING_IS_NULL"},
	{name: "thread-pool", on: both, args: "--thread-handling=pool-of-threads"},
	{name: "versioned-table", on: both, table: "shop.contracts",
		local: "CREATE TABLE shop.contracts (id INT PRIMARY KEY) WITH SYSTEM VERSIONING"},
}

func run(sql string) func(*server) { return func(s *server) { s.query(sql) } }

// stall is run for statements after which a replica need not catch up.
func stall(sql string) func(*server) {
	return func(s *server) {
		s.query(sql)
		s.stalled = true
	}
}

func purge(s *server) {
	s.query("FLUSH LOCAL BINARY LOGS")
	file, _ := s.end()
	wait.For(s.t, "the purge", rig.Paced(rig.CommandPause, func() error {
		files := s.query("PURGE BINARY LOGS TO '" + file + "'; SHOW BINARY LOGS")
		return wait.That(files[0][0] == file, "it has %s", files)
	}))
}

func followByPosition(s *server) {
	s.query("STOP REPLICA")
	ch := s.channel()
	s.changeChannel(fmt.Sprintf("%s, SOURCE_LOG_FILE = '%s', SOURCE_LOG_POS = %s",
		s.pick("SOURCE_AUTO_POSITION = 0", "MASTER_USE_GTID = no"),
		ch["Relay_Source_Log_File"], ch["Exec_Source_Log_Pos"]))
}

// forgetGTIDs has the result of a dump with --set-gtid-purged=OFF.
func forgetGTIDs(s *server) {
	followByPosition(s)
	s.query("STOP REPLICA; RESET BINARY LOGS AND GTIDS; START REPLICA")
}

// leaveChannel adds a stopped channel. Nothing listens at its address, in case a restart starts it.
func leaveChannel(name string) func(*server) {
	return func(s *server) { s.query(s.change(name, replicationLogin(rig.FreePort(s.t)))) }
}

func followReplica(s *server) {
	if s.maria {
		s.query("SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos")
	}
	s.follow(s.site.servers[1])
}

func verifySource(s *server) {
	from := s.site.source()
	ca := s.pick(filepath.Join(from.DataDir, "ca.pem"), filepath.Join(from.Dir, "server.pem"))
	s.changeChannel("SOURCE_SSL_CA = '" + ca + "'")
}

func enableSemiSync(s *server) {
	if s == s.site.source() {
		s.query(s.pick("SET PERSIST rpl_semi_sync_source_enabled = ON", "SET GLOBAL rpl_semi_sync_master_enabled = ON"))
	}
}

// lockForBackup blocks the applier, and waits until that is no short pause.
func lockForBackup(s *server) {
	const long = 35 // seconds
	session, err := s.Session(s.t.Context())
	must(s.t, err)
	s.unlock = func() { _ = session.Close() } // never fails
	s.t.Cleanup(s.unlock)
	must(s.t, session.Exec(s.t.Context(), "SET wait_timeout = 3600; FLUSH TABLES WITH READ LOCK"))
	s.stalled = true
	wait.For(s.t, "the lag", rig.Paced(opinionPause, func() error {
		lag, _ := strconv.Atoi(s.channel()["Seconds_Behind_Source"])
		return wait.That(lag >= long, "it is %d s", lag)
	}))
}

// useCache opens the MEMORY table after a restart of a replica, which then logs that the table is empty.
func useCache(s *server) {
	if s != s.site.source() && !s.stalled {
		s.restart()
		s.site.source().query("USE shop; REPLACE INTO cache VALUES (1)")
	}
}

// addOldAccount gives all servers an account from before an upgrade. Only the source has its plugin.
func addOldAccount(s *server) {
	for _, each := range s.site.servers {
		each.despiteReadOnly("SET sql_log_bin = 0; CREATE USER old IDENTIFIED BY 'A-password-that-has-32-letters!!'; " +
			"UPDATE mysql.user SET plugin = 'mysql_native_password', authentication_string = '' WHERE user = 'old'")
	}
}

func takeOffline(s *server) {
	s.query("SET GLOBAL offline_mode = ON")
	s.unlock = func() { s.query("SET GLOBAL offline_mode = OFF") }
}

func rollBackXA(s *server) {
	stall("STOP REPLICA")(s)
	s.despiteReadOnly("SET sql_log_bin = 0; XA ROLLBACK 'old'")
	if s.maria {
		s.site.source().query("XA ROLLBACK 'old'")
	}
}

func scheduleEvent(s *server) {
	if s == s.site.source() {
		s.query("USE d; CREATE DEFINER = app EVENT tick ON SCHEDULE EVERY 1 SECOND DO " + writeNote)
	}
}

func (d dialect) limitPasswords() string {
	return "SET " + d.pick("PERSIST", "GLOBAL") + " default_password_lifetime = 90"
}

// agePasswords makes the passwords of kingbus 100 days old.
func agePasswords(s *server) {
	s.query(s.limitPasswords()) // a MariaDB has restarted
	s.despiteReadOnly("SET sql_log_bin = 0; " + s.pick(
		"UPDATE mysql.user SET password_last_changed = NOW() - INTERVAL 100 DAY",
		"UPDATE mysql.global_priv SET priv = JSON_SET(priv, '$.password_last_changed', UNIX_TIMESTAMP() - 8640000)",
	) + " WHERE user LIKE 'kingbus%'; FLUSH LOCAL PRIVILEGES")
}
