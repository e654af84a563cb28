package health

import (
	"slices"

	"kingbus/internal/base/input"
)

// PriorityNever is the code for a replica that an operator has excluded from promotions.
const PriorityNever = "priority_never"

// Excluded returns the finding for a replica with the priority never.
func Excluded(server string) Finding {
	return Finding{
		Text: "its priority is never",
		Next: "`kingbus server change " + input.Shell(server) + " --priority 50` changes that",
	}
}

func priorityNever(c *Case) Findings { return when(c.Never, Excluded(c.Name)) }

// OnlyForCandidates reports whether a finding is no fault at a replica that never becomes the source.
func OnlyForCandidates(id string) bool {
	return slices.Contains([]string{
		PriorityNever, "replication_delay", ReplicationFilter, "other_channel", "log_bin", "log_replica_updates",
		"other_binlog_filter", "binlog_format", "binlog_row_image", "binlog_row_metadata", "binlog_row_value_options",
		"binlog_expire_logs_seconds", "binlog_error_action", "sync_binlog", "innodb_flush_log_at_trx_commit",
		"other_settings", "refuses_writes", SemiSyncPlugin, ServerLocked, "events_stay_disabled",
		"lower_limits", NoAccount, "other_accounts", "accounts_not_compared", NewerVersion, PartialReplica,
		RelaxedFailover, RemovedFilter, NoCertificate,
		"other_events", "other_variables", "other_installed", "cold_logins", "installed_not_compared",
	}, id)
}

// exclude returns the advice for a replica that is no candidate on purpose.
func (c *Case) exclude() string {
	if !c.Managed {
		return "give this server the priority never"
	}
	return "run `kingbus server change " + input.Shell(c.Name) + " --priority never`"
}
