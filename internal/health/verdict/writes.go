package verdict

import (
	"fmt"
)

// FreeSpace is the next step for a node whose disk is full.
const FreeSpace = "free space there, or remove old binlog with `kingbus binlog purge --to FILE`; " +
	"`kingbus binlog list` shows the files"

// WantOne is the next step for a source that wants more acknowledgements than it gets.
const WantOne = "run `SET GLOBAL rpl_semi_sync_source_wait_for_replica_count = 1` on the source (the old plugin " +
	"calls it rpl_semi_sync_master_wait_for_slave_count). To wait for a replica of kingbus too, run " +
	"`kingbus config set acknowledge=quorum+1`"

// StartLagging is the next step while acknowledgements wait for replicas that take too long.
const StartLagging = "start the replicas that lag, or run `" + quorumOnly + "`"

// AfterLeaving is a next step for a stopped link to a source that is not managed. The cluster does not record
// which command has stopped the link.
const AfterLeaving = "after `kingbus server leave`, remove the nodes, or come back with `kingbus server prepare HOST`"

const quorumOnly = "kingbus config set acknowledge=quorum"

// writesIn returns the Writes of a node that knows a leader.
func writesIn(v Verdict, f Facts, s Situation) Writes {
	w := v.Writes
	switch {
	case f.Promoting && f.Unanswered != "":
		w.Text = f.Unanswered + " has stopped answering during its promotion, and may already accept writes. " +
			"So kingbus makes no other server writable yet"
		w.Next = "start " + f.Unanswered + ", or repair the network. Otherwise, wait: kingbus gives that server up " +
			"30 s after the time limit of the switch"
	case f.Promoting:
		w.Next = "wait: kingbus ends the switch by itself"
	case f.Switching || w.Next != "":
	case f.Stopped && !f.Managed && f.Guarantee == nil:
		w = Writes{
			Code: WritesUnknown, Next: AfterLeaving + ". Otherwise, run `kingbus source start`",
			Text: "replication from the source is stopped, and kingbus does not manage the source. " +
				"Its commits need kingbus only if semi-sync is on",
		}
	case f.Stopped:
		w = unacknowledged(f, "replication from the source is stopped", "run `kingbus source start`")
		w.Command = "kingbus source start"
	case f.Ending != EndUnknown && !f.Linked && !f.runsAgain():
		w.Text, w.Next = w.Ending, replacement(v.Failover, f)
		w.Command = failoverCommand(v.Failover, f)
	case len(s.Full) > 0:
		w = unacknowledged(f, "kingbus stores nothing, because there is no disk space on "+list(s.Full), FreeSpace)
		if w.Code == WritesBlocked {
			w.Since = s.FullSince
		}
	case !f.Linked:
		cause := "kingbus has no connection to the source"
		if s.LinkError != "" {
			cause += " (" + Plain(s.LinkError) + ")"
		}
		w = unacknowledged(f, cause, s.LinkNext)
		if s.Lost {
			w.Command = failoverCommand(v.Failover, f)
		}
	default:
		w = writesWithLink(f, s)
	}
	return w
}

// runsAgain reports whether the source answers without a link. Then its last ending is in the past.
func (f Facts) runsAgain() bool { return !f.Linked && (f.Answers || f.AnswersAt != "") }

// writesWithLink returns the Writes while kingbus receives and stores the binlog.
func writesWithLink(f Facts, s Situation) Writes {
	switch {
	case s.Held:
		return Writes{
			Code: WritesBlocked, Text: "commits at the source wait for replicas of kingbus that take too long",
			Next: StartLagging, Command: quorumOnly,
		}
	case s.Deferred:
		return unacknowledged(f, "kingbus acknowledges nothing until its replicas have all stored transactions",
			"start the replicas that lag")
	case f.ClosedBy != "":
		return closed(f)
	case s.Wanted > max(s.Acknowledging, 1):
		return Writes{
			Code: WritesBlocked, Next: WantOne,
			Text: fmt.Sprintf("commits at the source wait for %d semi-sync replicas until its timeout, and it has %d: "+
				"kingbus counts as one", s.Wanted, max(s.Acknowledging, 1)),
		}
	case f.Ending != EndUnknown: // MySQL ends the link after all other sessions
		return Writes{
			Code: WritesUnknown, Text: "the source is shutting down, has restarted, or has ended a session of kingbus",
		}
	case f.Unseen:
		return Writes{
			Code: WritesUnknown,
			Text: "kingbus receives the binlog, but cannot see now whether the source is read-only",
			Next: "if this lasts, check that the source is not shutting down, and that it allows the account of " +
				"kingbus a second connection",
		}
	}
	return Writes{Code: WritesFree, Text: "kingbus receives the binlog, and sees nothing that blocks commits"}
}

// closed returns the Writes of a source with a variable that refuses them.
func closed(f Facts) Writes {
	state := "read-only"
	if f.ClosedBy == "offline_mode" {
		state = "offline"
	}
	if f.Replica {
		return Writes{
			Code: WritesUnknown, Text: "the source is " + state + ", and replicates from another server. " +
				"kingbus does not see the server to which applications write",
		}
	}
	next := "run `SET GLOBAL " + f.ClosedBy + " = OFF` on the source"
	if f.ClosedBy == "innodb_read_only" {
		next = "restart the source without innodb_read_only"
	}
	return Writes{
		Code: WritesBlocked, Text: "the source is " + state + " (" + f.ClosedBy + ")", Since: f.ClosedSince,
		Next: "if that is not intended, and if no other server has taken over its writes, " + next,
	}
}
