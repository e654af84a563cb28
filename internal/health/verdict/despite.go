package verdict

// LossRefusal is the code with which an operator accepts that a failover can lose confirmed commits.
const LossRefusal = "loss"

// UnacceptedLoss returns why an operator's failover needs LossRefusal, or "". A source that has only vanished, as in
// a power loss, needs none: with strict semi-sync, it has confirmed nothing without kingbus.
func (f Facts) UnacceptedLoss() string {
	// kingbus would do the same by itself, because the setting has accepted this loss.
	accepted := f.Auto && !f.Emergency &&
		(f.AcceptLoss || f.AcceptCrash && f.Ending == EndCrash && !f.Linked && !f.Unwatched)
	f.Differing, f.CrashedRelaxed = nil, nil // these refusals have codes of their own
	switch loss := lossOf(f); {
	case accepted:
	case loss.Code == LossPossible:
		return loss.Text
	case f.Unwatched:
		return "CONFIRMED COMMITS CAN BE LOST: " + unwatched
	}
	return ""
}

// MayHaveMore reports whether the source may have confirmed commits that kingbus lacks, so that its start is better
// than a failover. With relaxed syncs alone, it may have fewer.
func (f Facts) MayHaveMore() bool {
	return f.Ending == EndShutdown || f.Unwatched || f.Emergency || f.Guarantee != nil && len(f.Guarantee.Bypasses) > 0
}

// DespiteFlag returns what an advised failover command needs at its end, or "".
func (f Facts) DespiteFlag() string {
	if f.UnacceptedLoss() == "" {
		return ""
	}
	return " --despite " + LossRefusal
}

// failover returns the command that replaces a lost source, in backquotes.
func (f Facts) failover() string { return "`kingbus failover" + f.DespiteFlag() + "`" }

// forced is failover for a source that answers.
func (f Facts) forced() string { return "`kingbus failover --force" + f.DespiteFlag() + "`" }

// replacesAfterCrash reports whether a crash allows an automatic failover, although the source is not known to wait
// for kingbus.
func (f Facts) replacesAfterCrash() bool {
	return f.AcceptCrash || f.Guarantee == nil && f.PromotedStrict
}

// bypassNext returns the next step for a source that can confirm commits without kingbus. It never advises
// Facts.AcceptLoss, which also allows a split brain.
func bypassNext(f Facts) string {
	const change = "change that at the source"
	if f.AcceptCrash {
		return change
	}
	return change + ", or accept a loss after a crash with `kingbus config set failover-accept-loss=after-crash`"
}
