package health

import (
	"slices"
	"strings"
)

// Effect is a set of consequences of a finding.
type Effect uint32

// The effects.
const (
	// The claims: kingbus does not say that the goal is reached. A failover is still attempted.
	ClaimNoLoss Effect = 1 << iota
	ClaimFailover
	ClaimRecovery
	ClaimCDC
	// Bypass: the source can confirm commits without kingbus. Package verdict says what follows.
	Bypass
	// BlocksControl: kingbus only follows the server, and changes nothing there.
	BlocksControl
	BlocksSwitchover
	BlocksFailover
	// BlocksCopy: the server is not copied.
	BlocksCopy
	// BlocksBackup: `kingbus backup create --from` refuses the server. BlocksHandedCopy: with --from-dir, it refuses
	// a copy of the server. Only OfDonor and Gate return these two.
	BlocksBackup
	BlocksHandedCopy
	// BlocksReads: load balancers and forwarded reads do not use the server. BlocksFollowing: kingbus does not make it
	// its source at an operator's word. Only the reasons of a Distrust have these two.
	BlocksReads
	BlocksFollowing
	// Doubt: a copy of the server needs a confirmation at a terminal, and is unverified afterwards.
	Doubt
	// Avoid: a failover and a copy prefer another server.
	Avoid
	// Differs: the server is known to differ from the source, in rows or objects. Suspect: some of its tables may
	// differ, and only a comparison can tell. A doubt that the source shares has neither effect.
	Differs
	Suspect
	// Unready: the set-up of the server is incomplete, although a failover works.
	Unready
	// Warning has no consequence.
	Warning
	// Remark has no consequence either, and only `kingbus check` shows it.
	Remark

	// Claims has the claims of all goals.
	Claims = ClaimNoLoss | ClaimFailover | ClaimRecovery | ClaimCDC
	// Unfit are the effects with which a replica does not count for the claim of an automatic failover.
	Unfit = ClaimFailover | BlocksFailover
	// Lacking are the effects of what a prepared server does not have.
	Lacking = Claims | BlocksControl | BlocksSwitchover | BlocksFailover | Unready
)

// goals returns the goals that the effects concern.
func (e Effect) goals() (goals []Goal) {
	for i, of := range []Effect{ClaimNoLoss, Unfit | BlocksSwitchover | Unready, ClaimRecovery, ClaimCDC} {
		if e&of != 0 {
			goals = append(goals, Goals()[i])
		}
	}
	return goals
}

// Has reports whether the finding has one of some effects.
func (f Finding) Has(e Effect) bool { return f.Effects&e != 0 }

// Fix returns the statements, the configuration or the command of the finding in words, or "".
func (f Finding) Fix() string {
	switch {
	case len(f.SQL) > 0:
		return "run " + strings.Join(f.SQL, "; ") + " there"
	case len(f.Config) > 0:
		return "add " + strings.Join(f.Config, ", ") + " to its configuration, and restart it"
	case f.Command != "":
		return "run `" + f.Command + "`"
	}
	return ""
}

// Line returns the finding and its fix in one line.
func (f Finding) Line() string {
	line := f.Text
	if fix := f.Fix(); fix != "" {
		line += ": " + fix
	}
	if f.Next != "" {
		line += " (" + f.Next + ")"
	}
	// The Next of these findings has the command.
	named := f.Has(Differs|Suspect) ||
		slices.Contains([]string{CrashedUnsynced, CrashedRelaxed, PartialReplica, RowsDiffer, RemovedFilter}, f.ID)
	if f.Acceptable && f.Has(BlocksSwitchover|BlocksCopy) && !named {
		line += ". If that is intended, run `" + f.AcceptCommand() + "`"
	}
	return line
}

// Findings is a list of findings. Its fixes work in this order.
type Findings []Finding

// With returns the findings that have one of some effects.
func (l Findings) With(e Effect) Findings {
	return slices.DeleteFunc(slices.Clone(l), func(f Finding) bool { return !f.Has(e) })
}

// Without returns the findings that have none of some effects.
func (l Findings) Without(e Effect) Findings {
	return slices.DeleteFunc(slices.Clone(l), func(f Finding) bool { return f.Has(e) })
}

// Open returns the findings that are neither accepted nor intended.
func (l Findings) Open() Findings {
	return slices.DeleteFunc(slices.Clone(l), func(f Finding) bool { return f.Accepted || f.Intended })
}

// Contains reports whether a finding has one of some codes.
func (l Findings) Contains(ids ...string) bool {
	return slices.ContainsFunc(l, func(f Finding) bool { return slices.Contains(ids, f.ID) })
}

// Lines returns the Line of each finding.
func (l Findings) Lines() (lines []string) {
	for _, f := range l {
		lines = append(lines, f.Line())
	}
	return lines
}

// Line returns all findings and their fixes in one line.
func (l Findings) Line() string { return strings.Join(l.Lines(), "; ") }

// Refusal returns a Refused with the findings, or nil if there are none.
func (l Findings) Refusal() error {
	if len(l) == 0 {
		return nil
	}
	if i := slices.IndexFunc(l, func(f Finding) bool { return f.ID == PriorityNever }); i >= 0 {
		l = append(Findings{l[i]}, l.Open()...)
	}
	return &Refused{l}
}

// Refused is the error of a step that findings block.
type Refused struct{ Findings }

func (r *Refused) Error() string { return r.Line() }
