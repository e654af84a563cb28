package formats_test

import (
	"slices"
	"testing"

	"kingbus/internal/base/formats"
)

// TestVariables: a variable has the format of the first release that knew it. A variable that joins
// a released format names the releases that ignore it.
func TestVariables(t *testing.T) {
	// These are the variables that the first release of each format added. The lists never change.
	released := map[uint16][]string{
		2: {
			"binlog_expire_logs_seconds", "kingbus_retain_size", "kingbus_retain_force",
			"rpl_semi_sync_replica_enabled", "kingbus_acknowledge", "kingbus_acknowledge_timeout",
			"kingbus_acknowledge_on_timeout", "rpl_semi_sync_source_enabled", "rpl_semi_sync_source_timeout",
			"rpl_semi_sync_source_wait_for_replica_count", "rpl_semi_sync_source_wait_no_replica",
		},
		3: {"kingbus_failover", "kingbus_reads_from"},
		5: {"kingbus_archive_hold", "kingbus_archive_retain_age", "kingbus_archive_retain_size"},
		7: {"kingbus_failover_limit", "kingbus_failover_delay", "kingbus_replica_max_lag", "kingbus_rejoin"},
		8: {
			"kingbus_archive_retain_monthly", "kingbus_archive_retain_yearly", "kingbus_backup_overdue",
			"kingbus_primary_networks", "kingbus_leader_placement",
		},
		9: {
			"kingbus_failover_stalled", "kingbus_inject_empty", "kingbus_loopback_clients",
			"kingbus_hidden_statement_tables",
		},
		10: {"kingbus_source_syncs"},
		12: {"kingbus_source_tls", "kingbus_archive_unencrypted"},
	}
	const lastReleased = 12
	for format, names := range released {
		for _, name := range names {
			same := func(v formats.Variable) bool { return v.Name == name && v.Since == format && v.IgnoredBy == "" }
			if !slices.ContainsFunc(formats.Variables(), same) {
				t.Errorf("formats.Variables lacks %s of format %d", name, format)
			}
		}
	}
	for _, v := range formats.Variables() {
		switch {
		case slices.Contains(released[v.Since], v.Name):
		case v.Name == "kingbus_failover_accept_loss" && v.Since == 5 && v.IgnoredBy == "0.3.0": // of 0.4.0
		case v.Since < lastReleased || v.Since > formats.Newest:
			t.Errorf("the new variable %s needs a format from %d to %d", v.Name, lastReleased, formats.Newest)
		case v.Since == lastReleased && v.IgnoredBy == "":
			t.Errorf("a release of format %d lacks %s: use a new format, or set IgnoredBy", v.Since, v.Name)
		}
	}
}
