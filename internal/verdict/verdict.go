// Package verdict says whether kingbus holds up the writes of applications, what a loss of the source
// would lose, and whether kingbus would fail over.
//
// Of does no I/O. The decision to fail over, the status, the console and the metrics all call it, so
// they cannot disagree.
package verdict

import "strings"

// Facts are what a node knows about the source.
type Facts struct {
	// Auto and Follow are set for these values of kingbus_failover. AcceptLoss is
	// kingbus_failover_accept_loss.
	Auto, Follow, AcceptLoss bool
	// Linked means that the leader receives the binlog. Stopped means that replication is stopped.
	Linked, Stopped bool
	// Switching means that a switch has fenced the source, and has no new one yet.
	Switching bool
	// Managed means that the source is a managed server. Unguarded is why it could accept writes after a
	// start, or "".
	Managed   bool
	Unguarded string
	// MariaDB confirms no waiting commit when it stops. MySQL confirms all.
	MariaDB bool
	// Guarantee is nil if no leader has seen the semi-sync settings of this source.
	Guarantee *Guarantee
	// Witnessed means that a node has a direct connection, which tells a crash from a shutdown.
	Witnessed bool
	Ending    Ending
	// Replaced means that kingbus has replaced a source within the last hour, and that no operator has
	// rejoined a server since.
	Replaced bool
	// Candidate is the server that would become the source. NoCandidate is why there is none. Both are
	// empty if the servers were not checked.
	Candidate, NoCandidate string
}

// Guarantee is what the settings of the source promise for a confirmed commit.
type Guarantee struct {
	// SemiSync means that semi-sync is enabled.
	SemiSync bool
	// Risks are all reasons why a confirmed commit could be lost with the source.
	Risks []string
	// Bypasses are those risks that let the source confirm a commit without kingbus.
	Bypasses []string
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
)

// Verdict describes the protection of the source's commits.
type Verdict struct {
	Writes   Writes   `json:"writes"`
	Loss     Loss     `json:"loss"`
	Failover Failover `json:"failover"`
}

// Of returns the verdict.
func Of(f Facts) Verdict { return Verdict{writesOf(f), lossOf(f), failoverOf(f)} }

// Writes says whether kingbus holds up the writes of applications.
type Writes struct {
	Code WritesCode `json:"code"`
	Text string     `json:"text"`
}

// WritesCode is Writes for programs.
type WritesCode string

// The codes of Writes.
const (
	WritesFree    WritesCode = "free"
	WritesBlocked WritesCode = "blocked"
	WritesUnknown WritesCode = "unknown"
)

func writesOf(f Facts) Writes {
	waits := f.Guarantee != nil && f.Guarantee.SemiSync
	switch {
	case f.Switching:
		return Writes{WritesBlocked, "writes are refused until the switch of the source has ended"}
	case f.Linked:
		return Writes{WritesFree, "kingbus receives the binlog"}
	case f.Ending == EndCrash && f.MariaDB: // both look the same
		return Writes{WritesBlocked, "no writes are possible: the source has crashed, or was stopped"}
	case f.Ending == EndCrash:
		return Writes{WritesBlocked, "no writes are possible: the source has crashed"}
	case f.Ending != EndUnknown:
		return Writes{WritesBlocked, "no writes are possible: the source was stopped"}
	case !waits:
		return Writes{WritesUnknown, "not known: there is no connection to the source"}
	case len(f.Guarantee.Bypasses) > 0:
		return Writes{WritesUnknown, "commits at the source wait for kingbus, or are confirmed without it"}
	case f.Stopped:
		return Writes{WritesBlocked, "commits at the source wait for kingbus until `kingbus source start`"}
	}
	return Writes{WritesBlocked, "commits at the source wait until kingbus is connected again"}
}

// Loss is what happens to confirmed commits if the source fails now.
type Loss struct {
	Code LossCode `json:"code"`
	Text string   `json:"text"`
	// Except is the case in which a failover loses commits although the code is "nothing".
	Except string `json:"except,omitempty"`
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

func lossOf(f Facts) Loss {
	possible := func(reasons ...string) Loss {
		return Loss{Code: LossPossible, Text: "CONFIRMED COMMITS CAN BE LOST: " + strings.Join(reasons, "; ")}
	}
	switch {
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
	case !f.Linked && f.Ending == EndUnknown:
		return Loss{Code: LossUnknown, Text: "not known: there is no connection to the source. Nothing is lost, " +
			"unless it was stopped normally since, or its semi-sync was turned off"}
	}
	loss := Loss{Code: LossNothing, Text: "nothing is lost: kingbus has every commit that the source has confirmed"}
	switch {
	case f.MariaDB || f.Ending != EndUnknown:
	case f.Witnessed:
		loss.Except = "except if it is stopped normally while it is frozen or no node reaches it"
	default:
		loss.Except = "except if it is stopped normally while kingbus is not connected, " +
			"which kingbus sees only over a direct connection to a managed server"
	}
	return loss
}
