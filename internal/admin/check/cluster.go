package check

import (
	"cmp"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/placement"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/upload"
)

// Cluster is what one node knows about its cluster.
type Cluster struct {
	Facts   verdict.Facts
	Summary verdict.Summary
	// Source is the address of the source, or "" if none is configured.
	Source string
	// Servers is the result of Inspect. List does not use it.
	Servers Servers
	// Leaderless means that the node knows no leader, so all else may be outdated.
	Leaderless bool
	Members    []cluster.MemberStatus
	Voters     []Voter
	// Node is the name of this node. NotReady has the reasons why it is not ready, except a missing leader.
	Node     string
	NotReady []string
	// Corrupt means that the log of this node has corrupt entries.
	Corrupt bool
	// FullDir is the data directory of this node if its free space is below the reserve. StoresNothing means that
	// too few voters have disk space.
	FullDir       string
	StoresNothing bool
	// SwitchStep is the step of a running switchover or failover, or "". SwitchTo is its target, if it has one.
	SwitchStep, SwitchTo string
	// LinkError is why the leader does not receive the binlog, and LinkNext its next step.
	LinkError, LinkNext string
	// SemiSync is the status of the leader's link, or nil.
	SemiSync *semisync.Status
	// Acknowledges is false if semi-sync is off in the settings.
	Acknowledges bool
	// Retains means that a retention removes old binlog.
	Retains bool
	// CDCAccount means that an account may read the binlog and tables.
	CDCAccount bool
	// TableReaders means that an account, even a locked one, has table grants or a privilege for forwarded reads.
	TableReaders bool
	// OwnLogins means that such an account does not use the shared login for reads.
	OwnLogins bool
	// Stopped has a finding for each client that the filter for table grants has stopped. List does not use it.
	Stopped []health.Finding
	// Held means that the cluster keeps an older data format.
	Held bool
	// Maintenance is zero unless a member is in maintenance.
	Maintenance roster.Maintenance
	Removed     []RemovedNode
	// Notifying has the findings about notifications, and about the logs of the other nodes.
	Notifying []health.Finding
	// Comparing has the findings about the regular comparisons.
	Comparing []health.Finding
	// Rotating has the accounts at the MySQL servers whose password rotation is unfinished.
	Rotating []string
	// Exposure describes those whose password may be in the binlog.
	Exposure password.Exposure
	// Encryption has the nodes that are up, and encrypt their data.
	Encryption []Encryption
	// Placement, Kept, Upstream, Archive and Reads may be nil.
	Placement *placement.Status
	Kept      *source.Kept
	Upstream  *source.Upstream
	Archive   *upload.Status
	Reads     *readproxy.Status
	Slots     []slot.Status
}

// OfCluster returns the report for a cluster.
func OfCluster(c Cluster) Report {
	var f findings
	if c.Leaderless {
		f.nodes(c)
		return f.report(nil).withUndo(c.Servers, "")
	}
	f.collect(c, func() {
		f.source(c.Servers.Source)
		if c.Facts.Linked && c.Summary.Loss.Code == verdict.LossNothing {
			// The leader reads the settings behind this claim over a connection that needs no new login.
			f.release(health.NoLoss, func(o health.Finding) bool { return o.ID == "not_inspected" })
		}
		f.candidates(c)
		f.donors(c)
		f.grants(c.Servers)
		f.warn(c.Stopped...)
	})
	compared := f.compared(c.Servers)
	f.machines(c)
	f.setups(c)
	f.mergeVoters()
	f.agree(c.Summary)
	clients := strings.TrimSuffix(". "+f.applications(c), ". ")
	accepted := func(claim health.Effect) string {
		return strings.TrimSuffix("; "+c.Facts.Accepted.Exceptions(claim), "; ")
	}
	r := f.report(map[health.Goal]string{
		health.NoLoss:   strings.TrimSuffix("even if the source fails, "+c.Summary.Loss.Except, ", ") + clients,
		health.Failover: "to " + c.Summary.Failover.To + c.Facts.DelayText(),
		health.Recovery: recoveryMeaning(c) + accepted(health.ClaimRecovery),
		health.CDC:      cdcMeaning(c.Reads) + accepted(health.ClaimCDC),
	}).withUndo(c.Servers, accepted(health.ClaimCDC))
	own := c.Summary.Loss.Exceptions.Particular()
	for i, g := range r.Goals {
		switch {
		case g.Answer != Yes:
		case g.Goal == health.NoLoss:
			r.Goals[i].Brief = strings.TrimSuffix("even if the source fails, "+own.String(), ", ")
			r.Goals[i].KnownExceptions = len(c.Summary.Loss.Exceptions) - len(own)
		case g.Goal == health.Recovery:
			r.Goals[i].Brief = restorable(c) + accepted(health.ClaimRecovery)
		}
	}
	r.FailoverTime, r.Compared = c.Summary.Failover.Estimate, compared
	if !c.CDCAccount && !c.TableReaders && len(c.Slots) == 0 {
		return r.WithUnused(health.CDC)
	}
	return r
}

// restorable says which moments can be restored, and from which backups.
func restorable(c Cluster) string {
	text := c.Summary.Restorable.Text
	if c.Summary.Restorable.Code != verdict.RestorableBackups {
		text += ". kingbus cannot check a backup of your own"
	}
	if c.Archive != nil && c.Archive.Backups != nil && !c.Archive.Backups.Any() {
		text += ". The archive has no backup from `kingbus backup create`"
	}
	return text
}

// recoveryMeaning returns the limits of a yes for point-in-time recovery.
func recoveryMeaning(c Cluster) string {
	text := restorable(c)
	if c.Archive != nil && c.Archive.Backups.Any() {
		text += ". Time and disk space of a restore: " + restorer.CostText(c.Archive.Backups.Test)
	}
	if c.Archive != nil && len(c.Members) > 1 {
		text += ". Each node that is up can read the archive; writing to it was checked only on the leader"
	}
	return text
}

// cdcMeaning returns the limits of a yes for CDC.
func cdcMeaning(reads *readproxy.Status) string {
	const text = "forwarded reads were checked only on this node"
	if reads == nil || slices.Contains(reads.Readable, readproxy.Everything) {
		return text
	}
	return text + ". Their account may read only " + strings.Join(reads.Readable, ", ")
}

const prepareLogin = "the command asks for the password of root; --user names another administrator"

// candidates adds what keeps each managed server from replacing the source.
func (f *findings) candidates(c Cluster) {
	if c.Facts.AcceptLoss {
		f.release(health.Failover, aboutSemiSync)
	}
	src := c.Servers.Source
	named := input.Shell(src.Address)
	if src.Managed {
		named = input.Shell(src.Name + "=" + src.Address)
	} else {
		f.block(health.Finding{
			ID: "not_managed", Server: src.Name, Goals: goals(health.Failover), Text: "it is not a managed server",
			Command: "kingbus server prepare " + named, Next: prepareLogin + addInstead,
		})
		// After this fix, a MariaDB stays read-only until kingbus manages it.
		if i := slices.IndexFunc(
			f.obstacles,
			func(o health.Finding) bool { return o.ID == "starts_writable" },
		); i >= 0 {
			f.obstacles = slices.Concat(f.obstacles[:i], f.obstacles[i+1:], f.obstacles[i:i+1])
		}
	}
	if len(c.Servers.Replicas) == 0 {
		f.block(health.Finding{
			ID: "no_replica", Goals: goals(health.Failover), Text: "no managed server could replace the source",
			Command: "kingbus server prepare " + named + " REPLICA",
			Next:    "REPLICA is the address of a replica, or of an empty MySQL" + addInstead,
		})
	}
	f.replicas(c.Servers, health.Unfit)
}

const addInstead = ". If the server has an account for kingbus, `kingbus server add NAME HOST` is enough"

// release removes a goal from some obstacles.
func (f *findings) release(goal health.Goal, which func(health.Finding) bool) {
	for i, found := range f.obstacles {
		if which(found) {
			f.obstacles[i].Goals = slices.DeleteFunc(found.Goals, func(g health.Goal) bool { return g == goal })
		}
	}
	f.obstacles = slices.DeleteFunc(f.obstacles, func(found health.Finding) bool { return len(found.Goals) == 0 })
}

// agree adds the verdict's reason for each goal that the verdict denies, and that has no obstacle yet.
func (f *findings) agree(s verdict.Summary) {
	add := func(goal health.Goal, found health.Finding) {
		if answer := answerFor(goal, f.obstacles); answer == Yes || answer == Unknown && !found.Unknown {
			found.Goals = goals(goal)
			f.block(found)
		}
	}
	if s.Loss.Code != verdict.LossNothing {
		add(health.NoLoss, health.Finding{
			ID: "verdict_loss", Unknown: s.Loss.Code != verdict.LossPossible, Text: s.Loss.Text, Next: s.Writes.Next,
		})
	}
	if code := s.Failover.Code; code != verdict.FailoverReady && code != verdict.FailoverFollow {
		add(health.Failover, hindered(s.Failover))
	}
	if s.Restorable.Code == verdict.RestorableNothing {
		add(health.Recovery, health.Finding{
			ID: "verdict_restorable", Unknown: true, Text: s.Restorable.Text,
			Next: "check again after the first commit",
		})
	}
}

// hindered returns the finding for a failover that is not ready.
func hindered(v verdict.Failover) health.Finding {
	found := health.Finding{
		ID: "verdict_failover", About: health.AboutSource, Brief: "failover not ready", Explained: true,
		Text: "failover: " + v.Text, Next: v.Next,
	}
	if v.Code == verdict.FailoverUnknown || v.Code == verdict.FailoverSwitching {
		found.Unknown, found.Next = true, cmp.Or(v.Next, "check again in some seconds")
	}
	return found
}
