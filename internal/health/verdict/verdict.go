// Package verdict says whether applications can write, what a loss of the source would lose,
// and whether kingbus would fail over.
//
// Of does no I/O. The decision to fail over, the status, the console and the metrics all call it, so
// they cannot disagree. Summarize adds what a node knows about the cluster, for people.
package verdict

import (
	"strings"
	"time"

	"kingbus/internal/health"
)

// Facts are what a node knows about the source.
type Facts struct {
	// Auto and Follow are set for these values of kingbus_failover. AcceptLoss is
	// kingbus_failover_accept_loss = ON, and AcceptCrash its value after-crash.
	Auto, Follow, AcceptLoss, AcceptCrash bool
	// PromotedStrict means that kingbus has promoted the source with strict semi-sync. It counts only until the
	// Guarantee is known.
	PromotedStrict bool
	Ports          []Port
	// PortWindow means that a port passes quick responses unchecked: primary-accept-window is set, or a node has a
	// version before 0.11.0.
	PortWindow bool
	// Paths has each node with primary-listen. Orphans are those of the leader. No failover depends on either.
	Paths   []Path
	Orphans []Orphans
	// Linked means that the leader receives the binlog. Stopped means that replication is stopped.
	Linked, Stopped bool
	// Stalled means that the source answers, but that its commits make no progress. They do not wait for
	// kingbus.
	Stalled bool
	Stall   Stall
	// AnswersAt is the managed address of a source that answers there, although no node can follow it at
	// its address in the settings. Otherwise it is "".
	AnswersAt string
	// Answers means that the source runs, but cannot be followed, for example because its key has changed.
	Answers bool
	// Short means that such a source has lost the end of its binlog in a power loss, so that it counts as lost.
	Short bool
	// Unblock is the SQL with which the source admits blocked hosts again.
	Unblock string
	// ShutOut is why an application of the former source cannot log in to this one, or "". LeftBehind says
	// what else it lacks of a former source, or is "".
	ShutOut, LeftBehind string
	// Certificate is why the source does not match the certificates of the former one, or "".
	Certificate string
	// Unseen means that the leader cannot read the source's variables now, or has not read them yet.
	Unseen bool
	// ClosedBy is the variable that makes the source refuse writes, or "". ClosedSince is when that was
	// first seen.
	ClosedBy    string
	ClosedSince time.Time
	// Replica means that the source replicates from another server.
	Replica bool
	// Switching means that a switch has fenced the source, and has no new one yet.
	Switching bool
	// Promoting means that this switch still goes forward. It is false while a failed one is undone.
	Promoting bool
	// Unanswered names the new server of this switch if it is unknown whether its promotion has worked.
	Unanswered string
	// Managed means that the source is a managed server. Unguarded is why it could accept writes after a
	// start, or "".
	Managed   bool
	Unguarded string
	// Source is the name of the managed source, and Former that of the one before the last switch. Both may be "".
	Source, Former string
	// MariaDB means that semi-sync is no fence: see ExceptMariaCancel and ExceptMariaStop.
	MariaDB bool
	// Guarantee is nil if no leader has seen the semi-sync settings of this source.
	Guarantee *Guarantee
	// Witnessed means that a node has a direct connection, which tells a crash from a shutdown.
	Witnessed bool
	Ending    Ending
	// Ended is how long this node has known that the source's process has ended.
	Ended time.Duration
	// Unwatched means that a node has started, and that no other node has watched the source meanwhile. It lasts
	// until kingbus has caught up with the source, or until the source shows that it has only crashed.
	Unwatched bool
	// Emergency means that the source has confirmed commits without a majority, and is not protected again yet.
	// Forwarding means that this node still leads applications to it without one.
	Emergency, Forwarding bool
	// Replaced means that the automatic failovers of the last hour have reached Limit, which is
	// kingbus_failover_limit. Delay is kingbus_failover_delay.
	Replaced bool
	Limit    int
	Delay    time.Duration
	// Pause is how long automatic failover is still paused, or 0.
	Pause time.Duration
	// Awaited is why a handover has begun that pause, or "".
	Awaited string
	// Candidate is the server that would become the source. NoCandidate is why there is none. Both are
	// empty if the servers were not checked.
	Candidate, NoCandidate string
	// Backlog is nil unless the leader has measured it. Detection is how long the nodes need to agree on a crash.
	Backlog   *Backlog
	Detection time.Duration
	// Waiting is nil unless a failover has begun, and has not succeeded yet.
	Waiting *Waiting
	// Imported means that the source has rows that are in no binlog. Unimported names the managed servers
	// that are not known to have them.
	Imported   bool
	Unimported string
	// CrashedRelaxed has the servers with that finding among the source and those that a failover may promote.
	// Relaxed has the other replicas that it may promote even after such a crash.
	CrashedRelaxed, Relaxed []string
	// Differing has the source and the candidate if they are known to differ from another server. Suspect has them if
	// they have suspect tables that another server does not share. SuspectSpares has the other such replicas that a
	// failover may promote.
	Differing, Suspect, SuspectSpares []string
	// LastResort names the suspect tables of the candidate, or is "". Without a candidate, it is set if each replica
	// has such tables.
	LastResort string
	// WantsSkipping means that kingbus_source_syncs is innodb. SkipsBinlogSync means that the source has the record of
	// that state. NoSkipping is why the leader does not allow it, or "".
	WantsSkipping, SkipsBinlogSync bool
	NoSkipping                     string
	// Findings are those of the leader's last look at the managed servers, without the accepted ones.
	Findings []health.Finding
	Accepted health.Accepted
}

// Guarantee is what the settings of the source promise for a confirmed commit.
type Guarantee struct {
	// SemiSync means that semi-sync is enabled.
	SemiSync bool
	// Risks are all reasons why a confirmed commit could be lost with the source.
	Risks []string
	// Bypasses are those risks that let the source confirm a commit without kingbus.
	Bypasses []string
	// Starved means that the source waits for semi-sync replicas of its own, and has too few.
	Starved bool
}

// Ending is how the source's process has ended.
type Ending int

// The endings.
const (
	// EndUnknown: the source runs, or is silent, or no node has seen its end.
	EndUnknown Ending = iota
	// EndCrash: the process ended without a shutdown.
	EndCrash
	// EndShutdown: the source was stopped normally, and may have confirmed commits that kingbus lacks.
	EndShutdown
	// EndRead: the source was stopped normally, and kingbus has read its binlog to the end.
	EndRead
	// EndSession: the source has closed one session of a node, at KILL or in a shutdown. The node finds out
	// which it was, so Facts never have this value.
	EndSession
)

// Verdict describes the protection of the source's commits.
type Verdict struct {
	Writes   Writes   `json:"writes"`
	Loss     Loss     `json:"loss"`
	Failover Failover `json:"failover"`
}

// Of returns the verdict.
func Of(f Facts) Verdict {
	return Verdict{writesOf(f), lossOf(f), withPause(withReturn(failoverOf(f), f), f)}
}

// Writes says whether applications can write, as far as kingbus knows.
type Writes struct {
	Code WritesCode `json:"code"`
	Text string     `json:"text"`
	// Ending is the part of Text that says how the source has ended, or "".
	Ending string `json:"-"`
	// Stalled means that commits hang in the source itself, for example because its disk is full.
	Stalled bool `json:"stalled,omitempty"`
	// Next is what an operator can do, if there is a certain step.
	Next string `json:"next,omitempty"`
	// Command is the command in Next, if it is the usual remedy and needs no further argument.
	Command string `json:"command,omitempty"`
	// Since is the earliest time at which the cause of blocked writes was seen. It is missing if that is not
	// known.
	Since time.Time `json:"since,omitzero"`
}

// WritesCode is Writes for programs.
type WritesCode string

// The codes of Writes.
const (
	WritesFree    WritesCode = "free"
	WritesBlocked WritesCode = "blocked"
	WritesUnknown WritesCode = "unknown"
)

// StalledCauses are the known causes of Facts.Stalled.
const StalledCauses = "its disk may be full or hang, or it has no free connection"

func writesOf(f Facts) Writes {
	if f.Stalled && !f.Switching {
		return Writes{
			Code: WritesBlocked, Stalled: true, Next: stalledNext(f),
			Text: "commits at the source make no progress, and do not wait for kingbus: " + StalledCauses,
		}
	}
	if f.Linked && !f.Switching && f.Guarantee != nil && f.Guarantee.Starved {
		return Writes{
			Code: WritesBlocked, Next: "start the source's semi-sync replicas",
			Text: "commits at the source wait for its own semi-sync replicas, until its timeout",
		}
	}
	if f.Ending != EndUnknown && !f.Linked && !f.Switching {
		return Writes{Code: WritesBlocked, Text: "no writes are possible: " + endingOf(f), Ending: endingOf(f)}
	}
	code, text := writesByLink(f)
	return Writes{Code: code, Text: text}
}

func endingOf(f Facts) string {
	switch {
	case f.Ending != EndCrash:
		return "the source was stopped"
	case f.MariaDB: // both look the same
		return "the source has crashed, or was stopped"
	}
	return "the source has crashed"
}

func writesByLink(f Facts) (code WritesCode, text string) {
	waits := f.Guarantee != nil && f.Guarantee.SemiSync
	switch {
	case f.Switching:
		return WritesBlocked, "writes are refused until the switch of the source has ended"
	case f.Linked:
		return WritesFree, "kingbus receives the binlog"
	case !waits:
		return WritesUnknown, "not known: there is no connection to the source"
	case len(f.Guarantee.Bypasses) > 0:
		return WritesUnknown, "commits at the source wait for kingbus, or are confirmed without it"
	case f.Stopped:
		return WritesBlocked, "commits at the source wait for kingbus until `kingbus source start`"
	}
	return WritesBlocked, "commits at the source wait until kingbus is connected again"
}

// Loss is what happens to confirmed commits if the source fails now.
type Loss struct {
	Code LossCode `json:"code"`
	Text string   `json:"text"`
	// Except names the cases in which a failover loses commits although the code is "nothing".
	Except string `json:"except,omitempty"`
	// Exceptions are these cases for programs. They are also set if the code is "unknown" only because there
	// is no connection to the source, or was none, or because a port does not check responses.
	Exceptions Exceptions `json:"exceptions,omitempty"`
}

// LossCode is a Loss for programs.
type LossCode string

// The codes of a Loss.
const (
	LossNothing  LossCode = "nothing"
	LossPossible LossCode = "possible"
	LossUnknown  LossCode = "unknown"
)

const unreadShutdown = "the source was stopped normally while kingbus could not read its binlog, " +
	"and MySQL then confirms the commits that wait"

// unsettledShutdown is EndShutdown while the link works.
const unsettledShutdown = "the source is shutting down, has restarted, or has ended a session of kingbus, " +
	"and kingbus has not read its binlog to the end yet"

// unwatched describes Facts.Unwatched.
const unwatched = "no node has watched the source while kingbus was down. In a normal stop or an emergency, " +
	"the source may have confirmed commits that kingbus has not read"

// MayLackRows describes the loss through servers with health.CrashedRelaxed.
func MayLackRows(servers ...string) string {
	return strings.Join(servers, " and ") + " may lack confirmed rows after a crash with relaxed syncs"
}

func lossOf(f Facts) Loss {
	possible := func(reasons ...string) Loss {
		if len(f.Differing) > 0 {
			reasons = append([]string{"kingbus has found different rows or objects at " + list(f.Differing) +
				": see " + health.RowsDiffer + " and " + health.MissingTables + " in `kingbus check`"}, reasons...)
		}
		if len(f.CrashedRelaxed) > 0 { // no other reason may hide a loss that can have happened already
			reasons = append([]string{MayLackRows(f.CrashedRelaxed...)}, reasons...)
		}
		return Loss{Code: LossPossible, Text: "CONFIRMED COMMITS CAN BE LOST: " + strings.Join(reasons, "; ")}
	}
	switch {
	case f.Emergency && f.Linked && !f.Auto: // otherwise, the failover has the next step
		return possible(unsettledEmergency, emergencyNext(f))
	case f.Emergency:
		return possible(unsettledEmergency)
	case f.Ending == EndShutdown && f.Linked:
		return possible(unsettledShutdown)
	case f.Ending == EndShutdown:
		return possible(unreadShutdown)
	case f.Guarantee == nil && f.Linked:
		return Loss{Code: LossUnknown, Text: "not known: kingbus has not seen the state of semi-sync yet"}
	case f.Guarantee == nil:
		return Loss{Code: LossUnknown, Text: "not known: there is no connection to the source"}
	case len(f.Guarantee.Risks) > 0:
		return possible(f.Guarantee.Risks...)
	case f.Unimported != "":
		return possible(
			"the source has imported rows without a binlog, and these servers are not known to have them: " +
				f.Unimported + ". Load the same dump on them",
		)
	case len(f.CrashedRelaxed) > 0, len(f.Differing) > 0:
		return possible()
	case len(f.Relaxed) > 0 && (!f.Linked || f.Stalled || f.Switching || f.Ending != EndUnknown):
		// The same fault may have hit them, and only the failover itself finds that out.
		return Loss{
			Code: LossUnknown, Exceptions: exceptionsOf(f),
			Text: "not known: the failover may promote " + strings.Join(f.Relaxed, " or ") +
				" even after a crash with relaxed syncs",
		}
	case f.Unwatched:
		f.Witnessed, f.Ending = false, EndUnknown
		return Loss{Code: LossUnknown, Text: "not known: " + unwatched, Exceptions: exceptionsOf(f)}
	case len(f.Suspect) > 0:
		return Loss{
			Code: LossUnknown, Exceptions: exceptionsOf(f),
			Text: "not known: some tables of " + list(f.Suspect) + " may have wrong rows, until a comparison shows " +
				"that they do not: see `kingbus check`",
		}
	case !f.Linked && f.Ending == EndUnknown:
		unless := "it was stopped normally since, or its semi-sync was turned off"
		if f.MariaDB {
			unless = "a waiting commit was killed or cancelled, " + unless
		}
		return Loss{
			Code: LossUnknown, Exceptions: exceptionsOf(f),
			Text: "not known: there is no connection to the source. Nothing is lost, unless " + unless,
		}
	}
	except := exceptionsOf(f)
	if doubt := portDoubt(f); doubt != "" {
		return Loss{Code: LossUnknown, Text: "not known: " + doubt, Exceptions: except}
	}
	return Loss{
		Code: LossNothing, Text: "nothing is lost: kingbus has every commit that the source has confirmed",
		Except: except.String(), Exceptions: except,
	}
}
