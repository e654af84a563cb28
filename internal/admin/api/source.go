package api

import (
	"kingbus/internal/admin/check"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/health"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
)

// The operations on the source.
var (
	OpGetSource = read[Followed]("GET /api/v1/source", "getSource", MayLook,
		"The source that the cluster follows, and the state of this node's connection")
	OpChangeSource = change[follow.Change]("PATCH /api/v1/source", "changeSource", MayChange,
		"Change the source or its settings (CHANGE REPLICATION SOURCE TO). Replication must be stopped, except for a "+
			"change of only the password or only the keys",
		takes("a change of the source"))
	OpResetSource = action("DELETE /api/v1/source", "resetSource", MayChange,
		"Remove the cluster's settings for the source. Replication must be stopped (RESET REPLICA ALL)")
	OpStartSource = change[StartSource]("POST /api/v1/source/start", "startSource", MayChange,
		"Start replication from the source (START REPLICA)",
		takes("a request to start replication"), optionalBody)
	OpStopSource = action("POST /api/v1/source/stop", "stopSource", MayChange,
		"Stop replication on all nodes, until it is started again (STOP REPLICA)")
	OpLeaveSource = action("POST /api/v1/source/leave", "leaveSource", MayChange,
		"Stop replication, and record that the archive ends on purpose, until replication is started again")
	OpBeginHistory = lines[history.Request, HistoryLine]("POST /api/v1/source/new-history", "beginHistory", MayChange,
		"Follow a source that does not continue the binlog, in a new history (START NEW HISTORY). The response has "+
			"one line with the plan or the error",
		takes("a request for a new history"), optionalBody)
	OpBeginEmergency = exchange[routing.EmergencyRequest, routing.EmergencyRecord](
		"POST /api/v1/source/emergency", "beginEmergency", MayChange,
		"Without a majority: turn semi-sync off at the source, and let this node lead applications to it",
		takes("a request for an emergency"))
)

// The operations for switchovers, failovers and findings.
var (
	OpGetSwitchover = read[roster.Switch]("GET /api/v1/source/switch", "getSwitchover", MayLook,
		"The current or last switchover or failover")
	OpStartSwitchover = exchange[SwitchSource, roster.Switch](
		"POST /api/v1/source/switch", "startSwitchover", MayChange,
		"Start a switchover that makes a managed server the source",
		takes("a switch of the source"))
	OpPauseFailover = change[PauseFailover]("POST /api/v1/source/failover-pause", "pauseFailover", MayChange,
		"Pause automatic failover for some time; this replaces an earlier pause",
		takes("a pause"))
	OpResumeFailover = action("DELETE /api/v1/source/failover-pause", "resumeFailover", MayChange,
		"End the pause of automatic failover, if there is one")
	OpCheck = read[check.Report]("GET /api/v1/check", "check", MayLook,
		"Whether commits are safe, and failover, recovery and CDC would work; with all findings and their fixes")
	OpListAcceptedFindings = read[health.Accepted]("GET /api/v1/accepted-findings", "listAcceptedFindings", MayLook,
		"The findings that operators have accepted")
	OpAcceptFinding = exchange[AcceptFinding, health.Findings](
		"POST /api/v1/accepted-findings", "acceptFinding", MayChange,
		"Accept the present findings with a code",
		takes("the code of a finding"))
	OpRevokeFinding = action("DELETE /api/v1/accepted-findings/{name}", "revokeFinding", MayChange,
		"End the acceptance of all findings with a code")
)

// Followed describes the source that the cluster follows, and the connection to it.
type Followed struct {
	// Said has the cluster's settings for its source, except the password. For everything else,
	// each node uses its own settings.
	Said follow.Change `json:"said"`
	// HasPassword is true if the cluster has a password for the source.
	HasPassword bool `json:"has_password"`
	// Stopped is true while replication is stopped for the whole cluster. Only an explicit start
	// ends this.
	Stopped bool `json:"stopped"`
	// Left is true if replication was stopped on purpose and for good, as by `kingbus server leave`.
	Left bool `json:"left,omitempty"`
	// Until is the position where replication stops, or has stopped. It is "" if there is none.
	Until string `json:"until,omitempty"`
	// Keys are the pinned keys of the source and the managed servers, by address.
	Keys map[string]follow.Keys `json:"keys,omitempty"`
	// Authorities are the CAs that may renew pinned keys.
	Authorities follow.Authorities `json:"authorities,omitzero"`
	// Servers says how the source and the managed servers prove who they are.
	Servers []archive.Server `json:"servers,omitempty"`
	// Link is the connection of this node to the source.
	Link Source `json:"link"`
}

// StartSource is the body of a request to start replication.
type StartSource struct {
	// Until is where replication stops: after:SET or before:SET with GTIDs, or FILE:POSITION at the
	// source. "" means that it does not stop.
	Until string `json:"until,omitempty"`
}

// SwitchSource is the body of a request to switch the source.
type SwitchSource struct {
	// To is the name of a managed server. If it is empty, a failover chooses by priority and
	// by the most transactions.
	To string `json:"to,omitempty"`
	// Failover means that the present source is lost. kingbus does not try to contact it.
	Failover bool `json:"failover,omitempty"`
	// Force lets a failover replace a source that still answers, for example because its disk is full.
	Force bool `json:"force,omitempty"`
	// Despite overrules refusals. Both kinds of switch have the codes rows_differ, missing_tables and other_settings.
	// A failover also has loss, replication, errant_transactions, crashed_relaxed and hook. A switchover also has
	// suspect_tables, unverified_copy, crashed_tables and migration. The refusal and the warnings say what each one
	// costs.
	Despite []string `json:"despite,omitempty"`
	// Promoted means that another tool has already made the server the source. kingbus only follows
	// it.
	Promoted bool `json:"promoted,omitempty"`
	// LockOut allows a new source at which some accounts cannot log in, because they are missing or locked
	// there, or because it lacks their authentication plugin.
	LockOut bool `json:"lock_out,omitempty"`
	// Older allows a new source with an older version than the present one.
	Older bool `json:"older,omitempty"`
	// Seconds is how long writes may be refused. After that, everything is restored. 0 means 10.
	Seconds float64 `json:"seconds,omitempty"`
	// DryRun only checks whether the switchover is possible now.
	DryRun bool `json:"dry_run,omitempty"`
}

// PauseFailover is the body of a request to pause automatic failover.
type PauseFailover struct {
	// Seconds is the length of the pause from now: at least 1, and at most a week.
	Seconds float64 `json:"seconds"`
}

// AcceptFinding is the body of a request to accept the present findings with a code.
type AcceptFinding struct {
	// ID is the code.
	ID string `json:"id"`
	// Server selects the findings of one server. The acceptance holds for each server with the same values.
	Server string `json:"server,omitempty"`
}
