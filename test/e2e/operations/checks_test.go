package operations

import (
	"cmp"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/wait"
)

// checkBefore returns an error unless the verdict before the faults fits the configuration of the source.
func (r *round) checkBefore() error {
	loss, failover := verdict.LossPossible, verdict.FailoverAfterCrash
	switch {
	case r.plan.semiSync == strict:
		loss, failover = verdict.LossNothing, verdict.FailoverReady
	case r.source.proxied:
		failover = verdict.FailoverBlocked
	}
	v := r.before
	return cmp.Or(
		wait.That(v.Writes.Code == verdict.WritesFree && v.Loss.Code == loss && v.Failover.Code == failover &&
			v.Failover.To != "", "want the loss %q, the failover %q and a candidate: %+v", loss, failover, v),
		wait.That(r.source.proxied || !r.unwatched(), "no node watches the source: %s", v.Loss.Except),
	)
}

// unwatched reports whether the verdict has said that kingbus would not see a shutdown.
func (r *round) unwatched() bool { return r.before.Loss.Names(verdict.ExceptUnwatched, false) }

// hasCandidate reports whether a replica can take over while the faults last.
func (r *round) hasCandidate() bool {
	return len(r.servers) > 2 || !r.plan.has(replica, sigterm, sigkill, sigstop, stopReplica)
}

// crashed reports whether the source has ended like a crash. A MariaDB always does.
func (r *round) crashed() bool {
	return r.plan.has(source, sigkill) || r.mariaDB() && r.plan.has(source, sigterm)
}

// mustFailOver reports whether the verdict before the faults has promised a failover for them. After a shutdown
// of MySQL or a change of semi-sync, kingbus may wait for an operator instead.
func (r *round) mustFailOver() bool {
	p := r.plan
	if !r.hasCandidate() || p.has(source, semiSyncOff, semiSyncOn) || p.has(source, sigterm) && !r.mariaDB() {
		return false
	}
	switch r.before.Failover.Code {
	case verdict.FailoverReady:
		return r.crashed() || p.has(source, sigstop) || r.source.proxied && p.has(source, proxyDies, proxyHangs)
	case verdict.FailoverAfterCrash:
		return p.has(source, sigkill) || r.crashed() && !p.has(source, sigstop)
	default:
		return false
	}
}

// checkDecision checks that kingbus has not failed over by itself against its verdict.
func (r *round) checkDecision() {
	if r.current == r.source {
		return
	}
	var sw roster.Switch
	r.await("the last switch", func(api.Status) (err error) {
		sw, err = r.lastSwitch()
		return err
	})
	if !sw.Automatic {
		return
	}
	r.total.automatic++
	r.result("automatic failover")
	switch {
	case r.plan.has(source, sigterm, sigkill, sigstop, fullDisk), r.source.proxied && r.plan.losesSource():
	case r.mayLockOut():
		r.total.lockedOut++
		r.result("no session was left at the source")
	default:
		silence := r.pulse.silence(sw.Started)
		if silence < silentAfter {
			r.t.Fatalf("kingbus has replaced a healthy source at %s", clock(sw.Started))
		}
		r.total.needless++
		r.result("the machine was busy, and the source was silent for %s", silence)
	}
	code := r.before.Failover.Code
	allowed := code == verdict.FailoverReady || code == verdict.FailoverAfterCrash && (r.crashed() || r.killed)
	if !allowed && !r.plan.has(source, semiSyncOn) {
		r.t.Fatalf("kingbus has failed over by itself, although the verdict was: %s", r.before.Failover.Text)
	}
	for _, b := range r.blocks {
		if sw.Started.After(b.from) && sw.Started.Before(b.to) {
			r.t.Fatalf("kingbus has decided to fail over at %s, while the verdict was: %s", clock(sw.Started), b.text)
		}
	}
}

// checkMinority checks that strict semi-sync has confirmed no commit that began after two nodes had stopped.
// checkLedger would miss that, because the source survives. A dump request for a position that no majority
// has would confirm such a commit.
func (r *round) checkMinority(since time.Time) {
	p := r.plan
	stops := func(f fault) bool { return f.kind == sigkill || f.kind == sigstop }
	stopped := p.losesMajority() && stops(p.faults[0]) && stops(p.faults[1])
	if stopped && p.semiSync == strict && r.ledger.accepts(r.source, since) {
		r.t.Fatalf("commits were confirmed without a majority of the nodes: %v", r.ledger.Since(since))
	}
}

// checkRewinds checks that the source has no unfinished rewind, and counts the rewinds.
func (r *round) checkRewinds(s api.Status) {
	if s.Rewinds == nil {
		return
	}
	for _, w := range s.Rewinds.Unfinished {
		if w.Server == r.current.Name {
			r.t.Fatalf("the source has an unfinished rewind: %+v", w)
		}
	}
	if last := s.Rewinds.Last; last.ID > r.total.rewinds {
		r.total.rewinds = last.ID
		r.result("rewind of %s (automatic: %v)", last.Server, last.Automatic)
	}
}
