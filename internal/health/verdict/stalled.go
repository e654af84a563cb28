package verdict

import "time"

// Stall has the facts for the failover of a source whose commits hang.
type Stall struct {
	// Limit is how long a commit must hang: kingbus_failover_stalled, or a longer Facts.Delay. It is 0 if such
	// failovers are off.
	Limit time.Duration
	// Seen means that two voters see a commit hang, and that the binlog stands still.
	Seen bool
	// Repeated means that no operator has looked after the last automatic failover, which has either replaced a
	// stalled source or is less than an hour old.
	Repeated bool
}

// stallObstacle returns why kingbus must not replace a source with Facts.Stalled, or "". Such a source may resume
// at any time. Only strict semi-sync keeps it from confirming commits then, so Facts.AcceptLoss changes nothing.
func stallObstacle(f Facts) string {
	const answers = "the source still answers"
	switch {
	case f.Stall.Limit == 0:
		return answers
	case f.MariaDB:
		return answers + ", and failover-stalled does not apply to MariaDB, whose semi-sync is no fence"
	case !strict(f):
		return answers + ", and failover-stalled needs strict semi-sync"
	case len(f.Guarantee.Risks) > 0:
		return answers + ", and a failover could lose confirmed commits: " + f.Guarantee.Risks[0]
	case !f.Linked || f.Ending != EndUnknown || f.Unwatched:
		return answers + ", and kingbus cannot tell whether it has all confirmed commits"
	case !f.Stall.Seen:
		return answers + ", and failover-stalled needs two voters that see a commit hang"
	case f.Stall.Repeated:
		return "kingbus has already replaced the previous source, and the next disk may be full, too"
	case f.Waiting != nil && !f.Waiting.Failed: // the failover has begun, and checks its server itself
	case f.Backlog == nil || f.Backlog.Transactions > 0:
		return answers + ", and failover-stalled needs a replica that has applied everything"
	}
	return ""
}

// stalledNext returns the next step for a source with Facts.Stalled.
func stalledNext(f Facts) string {
	next := "check the disk of the source and its max_connections, and free space there. " +
		"Or replace the source with " + f.forced()
	if f.Candidate == "" && f.NoCandidate != "" && !f.Follow {
		next += noneReady
	}
	return next
}
