package verdict

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Summary is what an operator needs to know first. `kingbus status` and the console begin with it.
type Summary struct {
	// Headline says in a few words whether applications can write. Writes has the reason.
	Headline string `json:"headline"`
	Verdict
	LastFailover LastFailover `json:"last_failover"`
	Restorable   Restorable   `json:"restorable"`
	// Syncs is missing unless the setting source-syncs is innodb, or still has an effect.
	Syncs *Syncs `json:"source_syncs,omitempty"`
}

// Situation is what a node knows in addition to the Facts about the source. No decision depends on it.
type Situation struct {
	// NoSource means that no source is configured.
	NoSource bool
	// Unaccepted is why the node's primary-listen forwards nothing to the source, or "".
	Unaccepted string
	// Leaderless is nil while the node knows a leader.
	Leaderless *Leaderless
	// Full names the voters without disk space, if the cluster stores nothing because of them.
	// FullSince is when that began, or zero.
	Full      []string
	FullSince time.Time
	// Held means that acknowledgements wait for replicas that take too long. Deferred means that kingbus
	// sends none until its replicas have caught up.
	Held, Deferred bool
	// Wanted is how many acknowledgements a commit at the source waits for, or 0. Acknowledging counts the
	// source's semi-sync replicas, including kingbus.
	Wanted, Acknowledging int
	// LinkError is why the leader has no link, and LinkNext its next step.
	LinkError, LinkNext string
	// BlockedPorts names the nodes with primary-listen whose connections the source refuses.
	BlockedPorts []string
	// Lost means that other voters cannot follow the source either.
	Lost bool
	// Since is when the present trouble began, or zero.
	Since time.Time
	// Failover is the last one. It is nil if none is recorded.
	Failover *LastFailover
	Binlog   Binlog
}

// Leaderless describes a node that knows no leader.
type Leaderless struct {
	// Voters is 0 if the node belongs to no cluster.
	Voters int
	// Down names the voters that do not answer. Ended counts those of them that refuse connections, which
	// shows that their process does not run. The others may work behind a broken network.
	Down  []string
	Ended int
}

// minority reports whether the node reaches no majority.
func (l *Leaderless) minority() bool { return l.Voters-len(l.Down) <= l.Voters/2 }

// certain reports whether no node can have a majority.
func (l *Leaderless) certain() bool { return l.Voters > 0 && l.Voters-l.Ended <= l.Voters/2 }

// LastFailover describes the last failover that has ended.
type LastFailover struct {
	// At is missing if no failover is recorded.
	At     time.Time `json:"at,omitzero"`
	Failed bool      `json:"failed,omitempty"`
	Text   string    `json:"text"`
}

// Summarize returns the summary. It corrects the verdict where the situation says more than the facts.
func Summarize(f Facts, s Situation) Summary {
	out := Summary{
		Verdict: verdictIn(f, s), Restorable: restorableOf(s.Binlog), Syncs: syncsOf(f),
		LastFailover: LastFailover{Text: "none is recorded"},
	}
	out.Failover.Estimate = estimateOf(f, out.Failover)
	out.Failover.DespiteLoss = f.Managed && f.UnacceptedLoss() != ""
	if last := s.Failover; last != nil {
		out.LastFailover = *last
		out.LastFailover.Text = moment(last.At) + " UTC: " + last.Text
	}
	switch out.Writes.Code {
	case WritesFree:
		out.Headline = "applications can write to the source"
	case WritesBlocked:
		out.Headline, out.Writes.Since = "applications cannot write", cmp.Or(out.Writes.Since, s.Since)
	default:
		out.Headline = unknownHeadline
	}
	out = withStarting(out, f, s)
	return withShutOut(withPaths(withBlockedPorts(out, f, s), f, s), f)
}

const unknownHeadline = "not known whether applications can write"

// unseenLoss is for a link that outlives the leader's queries. The guarantee can then have any age.
const unseenLoss = "not known: kingbus cannot read the settings of the source now. Nothing is lost, " +
	"unless they have changed"

func unknown(writes, rest string) Verdict {
	return Verdict{
		Writes{Code: WritesUnknown, Text: writes}, Loss{Code: LossUnknown, Text: rest},
		Failover{Code: FailoverUnknown, Text: rest},
	}
}

func verdictIn(f Facts, s Situation) Verdict {
	switch {
	case s.Leaderless != nil && s.Leaderless.Voters == 0:
		return unknown("this node belongs to no cluster yet", "not known: this node belongs to no cluster yet")
	case s.NoSource:
		return unknown("no source is configured", "not known: no source is configured")
	case s.Leaderless != nil && f.Forwarding:
		return inEmergency(f, s.Leaderless)
	case s.Leaderless != nil:
		v := withoutLeader(f, s.Leaderless)
		if s.Leaderless.minority() && !f.Switching {
			v.Writes.Next += emergencyAdvice
			if v.Failover.Next != "" {
				v.Failover.Next = v.Writes.Next
			}
		}
		return v
	}
	if f.runsAgain() && f.Ending != EndShutdown { // an unread shutdown still matters for the loss
		f.Ending = EndUnknown
	}
	v := Of(f)
	v.Failover = unchecked(v.Failover)
	v.Writes = writesIn(v, f, s)
	if s.Unaccepted != "" && !f.Linked && !f.Switching {
		v.Writes.Code = WritesBlocked
		v.Writes.Text = "primary-listen is closed, because " + s.Unaccepted + "; " + v.Writes.Text
	}
	if f.Linked && f.Unseen && f.Ending == EndUnknown && v.Loss.Code == LossNothing {
		v.Loss.Code, v.Loss.Text = LossUnknown, unseenLoss
	}
	return withWaiting(v, f)
}

// strict reports whether commits at the source wait for kingbus without a limit.
func strict(f Facts) bool {
	return f.Guarantee != nil && f.Guarantee.SemiSync && len(f.Guarantee.Bypasses) == 0
}

// unacknowledged returns the Writes while kingbus acknowledges nothing for a cause.
func unacknowledged(f Facts, cause, next string) Writes {
	w := Writes{Code: WritesUnknown, Next: next}
	switch {
	case strict(f):
		w.Code, w.Text = WritesBlocked, "commits at the source wait for an acknowledgement, and "+cause
	case f.Guarantee == nil:
		w.Text = cause + ". With semi-sync, commits at the source wait"
	case f.Guarantee.SemiSync:
		w.Text = cause + ". Commits at the source wait for kingbus, or are confirmed without it"
	case f.Linked:
		w.Text = cause + ". Commits at the source do not wait for kingbus"
	default: // the source may have restarted with other settings
		w.Text = cause + ". It is unknown whether commits at the source wait: the last connection had no " +
			"semi-sync, but it may have been turned on since"
	}
	return w
}

// needsSource reports whether the start of a lost source is better than a failover.
func (f Facts) needsSource() bool {
	return f.Ending == EndShutdown || f.Unwatched || f.Awaited != "" || f.sparesSuspect()
}

// failoverCommand returns the command that replaces a lost source, if that is up to an operator, and if nothing
// speaks against it.
func failoverCommand(v Failover, f Facts) string {
	if v.Code != FailoverManual && v.Code != FailoverBlocked || !f.Managed || f.NoCandidate != "" ||
		f.needsSource() || f.Emergency || f.runsAgain() || f.UnacceptedLoss() != "" {
		return ""
	}
	return "kingbus failover"
}

// replacement returns the next step for a source whose process has ended.
func replacement(v Failover, f Facts) string {
	switch {
	case v.Code == FailoverReady:
		return "wait: kingbus replaces the source by itself" + f.DelayText()
	case v.Code == FailoverUnknown:
		return "wait: kingbus checks which server can replace the source. If that lasts, run `kingbus server list`"
	case v.Code == FailoverFollow:
		return "start the source, or let the other tool promote a server"
	case f.Emergency:
		return emergencyNext(f)
	case v.Code == FailoverBlocked && f.needsSource():
		return v.Next
	}
	return byHand(f)
}

// withoutLeader returns the verdict of a node that knows no leader. Its facts are old: other nodes may
// have a majority, and may have replaced the source.
func withoutLeader(f Facts, l *Leaderless) Verdict {
	f.Linked, f.Stalled = false, false
	v := Of(f)
	if !l.certain() {
		last := v.Loss
		v = unknown("this node knows no leader; the nodes may be electing one", "not known: this node knows no leader")
		if last.Code == LossPossible {
			v.Loss = last
		}
		if l.minority() {
			v.Writes.Text = fmt.Sprintf("this node does not reach %s, so it has no majority. If no other node has "+
				"one, commits with semi-sync wait", list(l.Down))
			v.Writes.Next = "run `kingbus status` on " + list(l.Down) + ". Start kingbus there, or repair the network"
		}
		return v
	}
	ended := v.Writes
	cause := "kingbus has no majority without " + list(l.Down)
	v.Writes = unacknowledged(f, cause, "start kingbus on "+list(l.Down)+", for example with "+
		"`systemctl start kingbus`. If they are lost for good, see `kingbus recover --help`")
	v.Writes.Command = "systemctl start kingbus"
	if f.Ending != EndUnknown || f.Switching {
		v.Writes.Code, v.Writes.Text = WritesBlocked, cmp.Or(ended.Ending, ended.Text)+", and "+cause
	}
	const why = "not possible without a majority"
	switch {
	case f.Auto:
		v.Failover = blocked(why, v.Writes.Next)
	case f.Follow:
		v.Failover = cannotFollow(why)
	default:
		v.Failover = manual().but(why)
	}
	return v
}

// list returns names as a part of a sentence.
func list(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

func moment(t time.Time) string { return t.UTC().Format(time.DateTime) }
