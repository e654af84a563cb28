package health

import (
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/instance"
)

// The codes for servers with relaxed syncs.
const (
	CrashedRelaxed  = "crashed_relaxed"
	RelaxedFailover = "relaxed_failover"
)

// Relaxed reports whether the binlog and the data of a server are known to be able to disagree after a power loss.
func Relaxed(st instance.State) bool {
	binlog, redo := st.Variables[binlogSync], st.Variables[redoSync]
	return binlog != "" && binlog != "1" || redo == "0" || redo == "2"
}

// RelaxedCrash identifies a restart of a server with relaxed syncs, without a normal stop.
type RelaxedCrash struct {
	ID string `json:"id"`
	// Unproven means that the binlog no longer shows how the server has ended.
	Unproven bool `json:"unproven,omitempty"`
}

// OwnCrash ends the ID of a crash for which kingbus had set sync_binlog = 0. It is stored, so it must not change.
const OwnCrash = "/source-syncs"

// Own reports whether the ID ends with OwnCrash. Such a server becomes a replica only after a copy.
func (r RelaxedCrash) Own() bool { return strings.HasSuffix(r.ID, OwnCrash) }

// Finding returns the finding for the crash.
func (r RelaxedCrash) Finding(name string, maria bool) Finding {
	f := Finding{ID: CrashedRelaxed, Server: name, Detail: r.ID, Text: "it has crashed with relaxed syncs"}
	if r.Unproven {
		f.Text = "it has restarted with relaxed syncs, and its binlog no longer shows whether it was stopped normally"
	}
	f.Text += ", so it may lack rows whose GTIDs it has"
	rebuild := "run `kingbus server rejoin " + input.Shell(name) + " --rebuild --force-copy`"
	if maria {
		rebuild = "replace its data first: see docs/errant-transactions.md"
	}
	f.Next = "if its tables equal those of a sound server, or you have replaced its data since, run `" +
		f.AcceptCommand() + "`. Otherwise, " + rebuild
	return f
}

func crashedRelaxed(c *Case) Findings {
	f := c.Relaxed.Finding(c.Name, c.MariaDB())
	if c.Source == nil && c.Backup == nil {
		f.Next += ". Before that, make a sound server the source"
	}
	if c.Managed && !c.Relaxed.Own() { // such a server does not replicate before its rebuild
		f.Next += ". " + c.compareAdvice("")
	}
	if c.Relaxed.Own() && c.Rebuilds && !c.Replicating && c.Left == "" && c.Rewinding == "" && c.Backup == nil {
		f.Next = "kingbus rebuilds it by itself"
		if c.Source == nil {
			f.Next += " once a replica is the source, and `kingbus status` has the command for that. If you have " +
				"compared its tables with those of a replica instead, run `" + f.AcceptCommand() + "`"
		}
	}
	if c.Accepted.Covers(RelaxedRisk()) {
		f.spares = BlocksFailover
	}
	return when(c.Relaxed.ID != "", f)
}

// RelaxedRisk returns the finding that an operator must accept before a failover promotes a server with CrashedRelaxed.
func RelaxedRisk() Finding {
	return Finding{
		ID: RelaxedFailover, Acceptable: true, Detail: "crash with relaxed syncs",
		Text: "after a crash with relaxed syncs, a server may lack confirmed rows. As a replica, it is then not " +
			"promoted, copied or backed up until you have verified or rebuilt it. " +
			"But once this risk is accepted, a failover promotes any such server as its last choice",
		Next: "set sync_binlog and innodb_flush_log_at_trx_commit to 1. If you accept the risk instead, kingbus " +
			"may promote a replica that has lost rows, while the intact source is still booting",
	}
}

func relaxedFailover(c *Case) Findings {
	f := RelaxedRisk()
	if c.Untracked != "" {
		f = Finding{Text: "after a crash with relaxed syncs, it may lack confirmed rows. " +
			"kingbus would not notice that, because " + c.Untracked}
		f.Next = "check its rows after each crash. " + c.compareAdvice("")
	}
	relaxed := Relaxed(c.State) && !c.SkipsSyncs && !(c.skipsBinlogSync() && c.Variables[redoSync] == "1")
	return when(c.Managed && (c.Relaxed.ID != "" && !c.Relaxed.Own() || relaxed), f)
}

const binlogSync, redoSync = "sync_binlog", "innodb_flush_log_at_trx_commit"

// skipsBinlogSync reports whether sync_binlog has the value that kingbus has set.
func (c *Case) skipsBinlogSync() bool { return c.OwnSyncs && c.Variables[binlogSync] == "0" }

// SyncsObstacle returns why a source is not fit for kingbus_source_syncs = innodb, or "". No accepted finding counts.
func SyncsObstacle(c Case) string {
	c.Accepted = nil
	for _, f := range Judge(c) {
		if f.Has(ClaimNoLoss|BlocksControl) || f.ID == "rewind_privileges" || f.ID == "rewind_settings" {
			return f.Line()
		}
	}
	if lacks := CloneLacks(c); len(lacks) > 0 {
		return lacks.Line()
	}
	switch {
	case c.Untracked != "":
		return "kingbus would not notice its crash, because " + c.Untracked
	case c.Off("binlog_order_commits"):
		return "its binlog_order_commits is OFF"
	case c.OwnSyncs && !c.skipsBinlogSync():
		return "its sync_binlog is no longer 0, because of a restart or a SET statement"
	}
	return ""
}
