package verdict

import "time"

// ReturnTime is how long a failover waits for the source before it takes a replica that is only a last resort.
const ReturnTime = 5 * time.Minute

// acceptsLoss reports whether the operator would rather lose commits than wait after a crash.
func (f Facts) acceptsLoss() bool { return f.AcceptLoss || f.AcceptCrash }

// ReturnLeft returns how much longer an automatic failover must not take a suspect replica, or 0. If a node has seen
// the source's process end, its machine still runs, and the right rows are usually back within a minute. Nothing
// suggests that for a source that has vanished, or that has returned without the end of its binlog.
func (f Facts) ReturnLeft() time.Duration {
	if f.Ending == EndUnknown || f.Linked || f.Short || f.acceptsLoss() {
		return 0
	}
	return max(0, ReturnTime-f.Ended)
}

// sparesSuspect reports whether the failover waits for the source now, because it has only a suspect replica.
func (f Facts) sparesSuspect() bool {
	return f.LastResort != "" && f.ReturnLeft() > 0 && (f.Candidate != "" || f.NoCandidate == "")
}

// wouldSpareSuspect reports whether it would do so after a crash of the source.
func (f Facts) wouldSpareSuspect() bool { return f.LastResort != "" && f.Linked && !f.acceptsLoss() }

// sparedText is the obstacle for sparesSuspect. It has no time, because each new text of an obstacle is logged.
func (f Facts) sparedText() string {
	return "kingbus gives the source five minutes to return, because " + f.LastResort
}

// withReturn announces the wait for the source, or adds its rest.
func withReturn(v Failover, f Facts) Failover {
	switch {
	case v.Obstacle == f.sparedText():
		v.Text += "; the failover begins in " + max(time.Second, f.ReturnLeft().Round(time.Second)).String()
	case f.wouldSpareSuspect() && (v.Code == FailoverReady || v.Code == FailoverAfterCrash):
		v.Text += "; after a crash, " + f.sparedText()
	}
	return v
}

// awaitsReturn returns the obstacle and the next step for Facts.Awaited, or else for sparesSuspect.
func awaitsReturn(f Facts) (why, next string) {
	next = "start the source. If it stays down, run " + f.failover() + ". After five minutes, kingbus " +
		"tries that by itself. `kingbus check --goal failover` says how to repair the replica"
	if f.Awaited == "" {
		return f.sparedText(), next
	}
	return "kingbus waits for the source to return from its planned stop, because " + f.Awaited, next
}
