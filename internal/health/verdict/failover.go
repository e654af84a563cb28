package verdict

import (
	"cmp"
	"net"
	"strings"

	"kingbus/internal/base/input"
)

// Failover says whether kingbus replaces a lost source by itself.
type Failover struct {
	Code FailoverCode `json:"code"`
	Text string       `json:"text"`
	// To is the server that would become the source. It is missing if there is none, or if that is not
	// known.
	To string `json:"to,omitempty"`
	// Next is what an operator can do if the code is "blocked" or "after_crash".
	Next string `json:"next,omitempty"`
	// Obstacle is the part of Text that says what prevents or limits a failover, in any mode.
	Obstacle string `json:"obstacle,omitempty"`
	// PauseSeconds is how long automatic failover is still paused. It is missing if there is no pause.
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
	// Waiting is set in the summary while a failover has begun, and has not succeeded yet.
	Waiting *Waiting `json:"waiting,omitempty"`
	// DespiteLoss is set in the summary if an operator's failover is refused unless it overrules the code "loss".
	DespiteLoss bool `json:"despite_loss,omitempty"`
	// Estimate is set in the summary if the source is a managed server, unless another tool replaces it.
	Estimate *Estimate `json:"estimate,omitempty"`
}

// FailoverCode is a Failover for programs.
type FailoverCode string

// The codes of a Failover.
const (
	// FailoverManual and FailoverFollow: kingbus_failover is off or follow.
	FailoverManual FailoverCode = "manual"
	FailoverFollow FailoverCode = "follow"
	// FailoverReady: kingbus replaces the source when a majority of the nodes has lost it.
	FailoverReady FailoverCode = "ready"
	// FailoverAfterCrash: kingbus replaces the source only if it sees the crash of its process.
	FailoverAfterCrash FailoverCode = "after_crash"
	// FailoverBlocked: kingbus_failover is auto, but kingbus would not act, or cannot promise success.
	FailoverBlocked FailoverCode = "blocked"
	// FailoverSwitching: a failover or a switchover is replacing the source now.
	FailoverSwitching FailoverCode = "switching"
	// FailoverUnknown: the node cannot tell, for example because it knows no leader.
	FailoverUnknown FailoverCode = "unknown"
)

// but returns the failover with an obstacle.
func (f Failover) but(obstacle string) Failover {
	f.Text, f.Obstacle = f.Text+", but "+obstacle, obstacle
	return f
}

func manual() Failover { return Failover{Code: FailoverManual, Text: "manual"} }

func cannotFollow(why string) Failover {
	return Failover{Code: FailoverFollow, Text: "by another tool"}.but("kingbus CANNOT FOLLOW: " + why)
}

func blocked(why, next string) Failover {
	return Failover{Code: FailoverBlocked, Text: "NOT AUTOMATIC: " + why, Next: next, Obstacle: why}
}

// startSource returns the next step if only the source may have some confirmed commits.
func startSource(f Facts) string {
	return "start the source, which loses nothing. " + f.failover() + " replaces it without these commits, and " +
		"`" + Rejoin(f.Source) + "` saves them later"
}

// awaitUnwatched returns the next step for Facts.Unwatched. The source may run behind a broken network.
func awaitUnwatched(f Facts) string {
	return "start the source, which loses nothing, or repair its network. If it stays away, make sure that it is " +
		"down, and run " + f.failover() + ". If it returns later, `" + Rejoin(f.Source) + "` saves these commits"
}

// Rejoin returns the command that makes a former source a replica. name is "" if it is not known.
func Rejoin(name string) string { return "kingbus server rejoin " + input.Shell(cmp.Or(name, "NAME")) }

// noneReady follows the advice to fail over.
const noneReady = ". No server is ready for that yet: `kingbus server list` shows what each one lacks"

// byHand returns the next step once the source is lost.
func byHand(f Facts) string {
	next := "start the source, or make sure that it stays down and run " + f.failover()
	if f.Short {
		next = "run " + f.forced()
	}
	if f.NoCandidate != "" {
		next += noneReady
	}
	return next
}

func failoverOf(f Facts) Failover {
	switch {
	case f.Promoting:
		return Failover{Code: FailoverSwitching, Text: "the source is being replaced now"}
	case f.Follow && f.NoCandidate != "":
		return cannotFollow(f.NoCandidate)
	case f.Follow && !f.Managed && !f.Linked && !f.Stopped:
		return cannotFollow("the source is not " +
			"a managed server. `kingbus server add NAME HOST` adds it, with the address at which kingbus follows it")
	case f.Follow:
		return Failover{Code: FailoverFollow, Text: "by another tool; kingbus follows the server that it promotes"}
	case !f.Auto && f.Candidate != "":
		return Failover{Code: FailoverManual, To: f.Candidate, Text: "manual, to " + f.Candidate}
	case !f.Auto && f.NoCandidate != "":
		return manual().but(f.NoCandidate)
	case !f.Auto:
		return manual()
	}
	if why, next := obstacle(f); why != "" {
		v := blocked(why, next)
		v.To = f.Candidate
		if why == f.NoCandidate && f.Candidate != "" {
			v.Text = "NOT ASSURED: kingbus tries " + f.Candidate + ", but " + why
		}
		return v
	}
	text := "automatic, to " + cmp.Or(f.Candidate, "the managed server with the most transactions") + f.DelayText()
	if bypass := bypassOf(f); bypass != "" && f.Linked {
		return Failover{Code: FailoverAfterCrash, To: f.Candidate, Text: text, Next: bypassNext(f)}.
			but("ONLY AFTER A CRASH of the source's process: " + bypass)
	}
	return Failover{Code: FailoverReady, To: f.Candidate, Text: text}
}

// unchecked returns what people are told if the policy allows a failover, but no server is known to be fit.
func unchecked(v Failover) Failover {
	if v.To != "" || v.Code != FailoverReady && v.Code != FailoverAfterCrash {
		return v
	}
	v.Code, v.Text = FailoverUnknown, "not known yet: the leader has not checked which server can take over"
	if v.Obstacle != "" {
		v.Text += ". If one can, the failover is automatic, but " + v.Obstacle
	}
	return v
}

// obstacle returns why kingbus must not fail over by itself, and the next step.
func obstacle(f Facts) (why, next string) {
	// beforehand is the next step while the source still works.
	beforehand := func(next string) string {
		if f.Linked {
			return next
		}
		return byHand(f)
	}
	bypass := bypassOf(f)
	switch {
	case !f.Managed:
		return "the source is not a managed server",
			"add it and a replica with `kingbus server add NAME HOST`; both need GTIDs"
	case f.Stopped && !f.Switching:
		return "replication from the source is stopped", "run `kingbus source start`"
	case f.Emergency:
		return unsettledEmergency, emergencyNext(f)
	case f.Stalled && stallObstacle(f) != "":
		return stallObstacle(f), stalledNext(f)
	case f.AnswersAt != "" && !f.Linked:
		why, next = Detour(f.AnswersAt)
		return "the source is not lost, because " + why, next
	case f.Unguarded != "":
		return "the source could accept writes when it starts again: " + f.Unguarded,
			beforehand("change that at the source")
	case f.Replaced:
		return f.LimitText(),
			beforehand("find out why, and run `" + Rejoin(f.Former) + "` for the old source. " + LimitAdvice)
	case f.Ending == EndShutdown && !f.AcceptLoss && f.Linked:
		return unsettledShutdown, "wait until kingbus has read it"
	case f.Ending == EndShutdown && !f.AcceptLoss:
		return unreadShutdown, startSource(f)
	case f.Answers && !f.Linked && !f.Short:
		return "the source answers, but kingbus cannot follow it",
			"`kingbus source show` says why, and what to do"
	case f.Unwatched && !f.AcceptLoss && f.Linked:
		return unwatched, "wait until kingbus has caught up. If this lasts, run `kingbus server list`"
	case f.Unwatched && !f.AcceptLoss:
		return unwatched, awaitUnwatched(f)
	case bypass != "" && f.Linked && f.Guarantee == nil && !f.replacesAfterCrash():
		return bypass, "check again in some seconds"
	case bypass != "" && f.Linked && !f.Witnessed:
		return bypass + ". No node has a direct connection that would show a crash", "change that at the source"
	case bypass != "" && f.Linked && !f.replacesAfterCrash():
		return bypass, bypassNext(f)
	case bypass != "" && !f.Linked && f.Ending != EndCrash:
		return "no node has seen a crash, and " + bypass, byHand(f)
	case bypass != "" && !f.Linked && !f.replacesAfterCrash():
		return "the source may have confirmed commits that kingbus lacks, because " + bypass, startSource(f)
	case f.Awaited != "":
		return awaitsReturn(f)
	case f.Pause > 0 && f.Linked:
		return paused, "wait, or end the pause with `kingbus source resume-failover`"
	case f.Pause > 0:
		return paused, byHand(f) + ". When the pause ends, kingbus tries a failover by itself"
	case f.sparesSuspect():
		return awaitsReturn(f)
	case f.NoCandidate != "":
		return f.NoCandidate, "`kingbus server list` shows what each server lacks"
	}
	return "", ""
}

// Detour returns why kingbus does not replace a source that answers at its managed address, and the next
// step.
func Detour(address string) (why, next string) {
	host, port, _ := net.SplitHostPort(address) // a managed server has both
	return "it answers at " + address + ", its address in `kingbus server list`",
		"repair the proxy or the network. Or follow that address: `kingbus source stop`, `kingbus source change " +
			"--host " + host + " --port " + port + " --password-file FILE`, `kingbus source start`"
}

// Forced returns a warning for a failover that replaces a source which still runs. It returns "" if that
// source confirms no commit once kingbus stops its acknowledgements.
func Forced(g *Guarantee, maria bool) string {
	bypass := bypassOf(Facts{Guarantee: g})
	if bypass == "" && maria {
		bypass = "MariaDB confirms a waiting commit at KILL QUERY or a driver's query timeout"
	}
	if bypass == "" {
		return ""
	}
	return "TWO SERVERS CAN CONFIRM WRITES until the old source is read-only, because " + bypass +
		". To prevent that, kill the old source (kill -9)"
}

// bypassOf returns why a source that kingbus has lost could go on confirming commits. It returns "" if it
// cannot, or if the operator accepts that.
func bypassOf(f Facts) string {
	switch {
	case f.AcceptLoss:
		return ""
	case f.Guarantee == nil:
		return "kingbus has not seen whether the source waits for it"
	case len(f.Guarantee.Bypasses) > 0:
		return "the source can confirm commits without kingbus: " + strings.Join(f.Guarantee.Bypasses, "; ")
	}
	return ""
}
