package formats

// VariablesKey is the key of the setting that holds the variables.
const VariablesKey = "variables"

// ServerSettingsKey is the setting with the syncs of each managed server, and with its variables that affect the stored
// data. The archive has a copy, for snapshots.
const ServerSettingsKey = "server-settings"

// SourceValuesKey is the setting with those variables of the source that a failover gives to the new one.
const SourceValuesKey = "source-values"

// LacksKey is the setting with what the servers lack of their source, or of a former one.
const LacksKey = "lacks"

// CompareTimerKey is the setting with the outcome of the regular comparisons.
const CompareTimerKey = "compare-timer"

// CompareLoginKey is the setting with the account for backups, with which the leader compares suspect tables.
// SettlingKey has the progress of these comparisons. The archive gets neither.
const (
	CompareLoginKey = "compare-login"
	SettlingKey     = "settling"
)

// Variable declares a variable of SET GLOBAL. Older nodes log an error for an unknown variable, and
// ignore its value.
type Variable struct {
	Name string
	// Since is the data format from which on an operator may set the variable. It is the format of
	// the first release that had the variable.
	Since uint16
	// IgnoredBy names the releases that write the format Since, but lack the variable. Such a
	// variable can be set while they run, so it must be safe for a node to ignore it.
	IgnoredBy string
	// Later are the values that came after Since, with their formats.
	Later map[string]uint16
}

// Variables returns the declarations of all variables.
func Variables() []Variable {
	return []Variable{
		{Name: "binlog_expire_logs_seconds", Since: 2},
		{Name: "kingbus_retain_size", Since: 2},
		{Name: "kingbus_retain_force", Since: 2},
		{Name: "rpl_semi_sync_replica_enabled", Since: 2},
		{Name: "kingbus_acknowledge", Since: 2},
		{Name: "kingbus_acknowledge_timeout", Since: 2},
		{Name: "kingbus_acknowledge_on_timeout", Since: 2},
		{Name: "rpl_semi_sync_source_enabled", Since: 2},
		{Name: "rpl_semi_sync_source_timeout", Since: 2},
		{Name: "rpl_semi_sync_source_wait_for_replica_count", Since: 2},
		{Name: "rpl_semi_sync_source_wait_no_replica", Since: 2},
		{Name: "kingbus_failover", Since: 3},
		{Name: "kingbus_failover_limit", Since: 7},
		{Name: "kingbus_failover_delay", Since: 7},
		{Name: "kingbus_failover_stalled", Since: 9},
		{Name: "kingbus_inject_empty", Since: 9},
		{Name: "kingbus_replica_max_lag", Since: 7},
		{Name: "kingbus_reads_from", Since: 3},
		{Name: "kingbus_archive_hold", Since: 5},
		{Name: "kingbus_archive_retain_age", Since: 5},
		{Name: "kingbus_archive_retain_size", Since: 5},
		{Name: "kingbus_archive_retain_monthly", Since: LongTerm},
		{Name: "kingbus_archive_retain_yearly", Since: LongTerm},
		{Name: "kingbus_backup_overdue", Since: 8},
		{
			Name: "kingbus_failover_accept_loss", Since: 5, IgnoredBy: "0.3.0",
			Later: map[string]uint16{"after-crash": 12},
		},
		{Name: "kingbus_rejoin", Since: 7, Later: map[string]uint16{"rebuild": 8}},
		{Name: "kingbus_primary_networks", Since: 8},
		{Name: "kingbus_loopback_clients", Since: 9},
		{Name: "kingbus_leader_placement", Since: 8},
		{Name: "kingbus_hidden_statement_tables", Since: 9},
		{Name: "kingbus_source_tls", Since: 12},
		{Name: "kingbus_archive_unencrypted", Since: 12},
		{Name: "kingbus_source_syncs", Since: 10},
		{Name: "kingbus_primary_accept_window", Since: 13},
		{Name: "kingbus_compare_suspects", Since: 13},
	}
}
