package verdict

// emergencyAdvice ends the next step of a node without a majority.
const emergencyAdvice = ". Until then, primary-listen and /primary/ of this node refuse, also for reads. If the " +
	"other nodes are stopped, `kingbus source emergency` lets applications work without protection"

const unsettledEmergency = "the source has confirmed commits without kingbus since `kingbus source emergency`"

// semiSyncAgain returns the statement that ends an emergency at the source.
func semiSyncAgain(maria bool) string {
	if maria {
		return "SET GLOBAL rpl_semi_sync_master_enabled = ON"
	}
	return "SET PERSIST rpl_semi_sync_source_enabled = ON"
}

// emergencyNext returns the step that ends Facts.Emergency.
func emergencyNext(f Facts) string {
	switch {
	case !f.Linked:
		return "start the source, which loses nothing. " + f.failover() + " replaces it without the commits " +
			"that kingbus lacks"
	case strict(f) || f.AcceptLoss || f.AcceptCrash && f.Guarantee != nil && f.Guarantee.SemiSync:
		return "wait until kingbus has these commits"
	case f.Guarantee != nil && f.Guarantee.SemiSync && len(f.Guarantee.Risks) > 0:
		return f.Guarantee.Risks[0] + ": " + bypassNext(f)
	}
	return "run `" + semiSyncAgain(f.MariaDB) + "` on the source"
}

// inEmergency returns the verdict of a node that forwards without a majority.
func inEmergency(f Facts, l *Leaderless) Verdict {
	next := "start kingbus on the other nodes. If they are lost for good, see `kingbus recover --help`"
	f.Emergency = true
	v := withoutLeader(f, l)
	v.Writes = Writes{
		Code: WritesUnknown, Next: next,
		Text: "EMERGENCY: this node leads applications to the source without a majority, and kingbus stores nothing",
	}
	if v.Failover.Next != "" {
		v.Failover.Next = next
	}
	return v
}
