package fleet

import (
	"kingbus/internal/base/input"
	"kingbus/internal/replication/source"
)

// Alternatives are what the managed servers offer if the source answers, but cannot be followed. kingbus mostly only
// advises a failover then, because a deliberate restore or a changed password looks like a server that has lost its
// data.
type Alternatives struct {
	// Others means that there is a managed server beside the source. ByTool means that another tool promotes them.
	Others, ByTool bool
	// Replica is the server that a failover would promote. Member is a writable member of the source's cluster that
	// has not refused kingbus. Both may be "".
	Replica, Member string
	// Prepare is the advice for a managed source that has lost the accounts of kingbus.
	Prepare string
	// Absent names a replica that cannot be promoted, if the source has skipped the sync of its binlog for
	// kingbus_source_syncs. Otherwise, it is "".
	Absent string
	// Unready is what that replica lacks if it answers, with the fix.
	Unready string
	// Automatic and Manual are the results of verdict.ShortSource.
	Automatic bool
	Manual    string
	// Despite is verdict.Facts.DespiteFlag.
	Despite string
}

// Advise returns the next step for a problem of the link. The way that keeps the most data comes first.
func (a Alternatives) Advise(p source.Problem) string {
	if p.Denied() && a.Prepare != "" {
		p.Action += ". " + a.Prepare
	}
	if p.PowerLoss && a.Despite != "" { // package source does not know what a failover can lose
		p.Action = p.FailoverAction(a.Despite)
	}
	if p.PowerLoss && a.Automatic {
		p.Action = "wait: kingbus replaces the source by itself"
	} else if p.PowerLoss && a.Manual != "" {
		p.Action = "decide yourself: kingbus starts no failover, because " + a.Manual + ". To go on: " + p.Action
	}
	switch {
	case p.PowerLoss && a.Replica == "" && a.Unready != "":
		return "no replica is ready, so repair " + a.Absent + ": " + a.Unready + ". Then, " + p.Action
	case p.PowerLoss && a.Replica == "" && a.Absent != "":
		name := input.Shell(a.Absent)
		return "no replica is ready, so start " + a.Absent + ". If its data are lost, run " +
			"`kingbus restore into DIR --to latest --replica` on its machine, start it, and run " +
			"`kingbus server rejoin " + name + "`. Then, " + p.Action
	case !a.Others, p.PowerLoss, p.Kind == source.KindDiskFull, p.Kind == source.KindUpgrade:
		return p.Action
	case a.Member != "":
		return "first try another member of the cluster: `kingbus switchover " + input.Shell(a.Member) +
			" --promoted`. To stay at this one, " + p.Action
	case p.Kind == source.KindLostHistory:
		return "do not fail over to a replica of kingbus, which lacks these transactions too. If the binlog of " +
			"another server has them, let kingbus follow that server first. If none has, " + p.Action
	}
	failover := "it should be replaced, but no replica is ready for that: `kingbus server list` shows why"
	if a.ByTool {
		failover = "stop it, so that your failover tool or its cluster replaces it"
	} else if a.Replica != "" {
		failover = "`kingbus failover " + input.Shell(a.Replica) + " --force" + a.Despite +
			"` promotes a replica with all commits that kingbus has, but without those that only the source has"
	}
	const lost = "the source has lost its data by accident, "
	if p.Denied() || p.Diverged && (p.Kind == source.KindBehind || p.Kind == source.KindReset) {
		return "if " + lost + failover + ". To keep this source instead: " + p.Action
	}
	return p.Action + ". If " + lost + failover
}
