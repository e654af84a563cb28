package operations

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/switchover"
	"kingbus/internal/verdict"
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
func (r *round) unwatched() bool { return strings.Contains(r.before.Loss.Except, "direct connection") }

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
	var sw switchover.Switch
	r.await("the last switch", func(admin.Status) (err error) {
		sw, err = r.lastSwitch()
		return err
	})
	if !sw.Automatic {
		return
	}
	r.total.automatic++
	r.result("automatic failover")
	if !r.plan.has(source, sigterm, sigkill, sigstop, fullDisk) && !(r.source.proxied && r.plan.losesSource()) {
		r.total.needless++ // no failure, because a source on a busy machine can be silent for seconds
		r.result("the source was healthy")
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
		r.t.Fatalf("commits were confirmed without a majority of the nodes: %v", r.ledger.since(since))
	}
}

// cause is why a confirmed commit was lost.
type cause string

const (
	announced   cause = `under the verdict "possible"`
	excepted    cause = "under the one exception"
	unnoticed   cause = "because semi-sync was turned off at the moment of the other fault"
	unannounced cause = `under the verdict "nothing"`
	splitBrain  cause = "in a split brain"
)

// checkLedger checks that the source has each confirmed commit, unless the verdict has allowed its loss. That
// also finds a second server that confirms commits, because these cannot reach the source.
func (r *round) checkLedger(db *server) {
	confirmed := r.ledger.since(r.start)
	r.total.confirmed += len(confirmed)
	lost := map[cause][]commit{}
	for _, c := range r.ledger.takeMissing(db) {
		why := r.causeOf(c, confirmed)
		lost[why] = append(lost[why], c)
	}
	for why, commits := range lost {
		r.total.lost[why] += len(commits)
		r.result("%d lost %s", len(commits), why)
		if why == unannounced || why == splitBrain {
			r.t.Errorf("%s lacks %d commits that were confirmed %s: %v", db.Name, len(commits), why,
				commits[:min(10, len(commits))])
		}
	}
}

// causeOf returns why a commit was lost. confirmed has all commits of the round.
func (r *round) causeOf(c commit, confirmed []commit) cause {
	after := func(k kind) bool {
		at, happened := r.began[fault{k, source}]
		return happened && c.by == r.source && c.confirmed.After(at)
	}
	second := slices.ContainsFunc(confirmed, func(other commit) bool {
		return other.by != c.by && other.confirmed.Before(c.confirmed)
	})
	promised := r.before.Loss.Code == verdict.LossNothing || r.promisedFor == c.by && r.promised.After(c.confirmed)
	switch {
	case after(sigterm) && !r.mariaDB() && !r.warned && (r.plan.has(source, sigstop) || r.source.proxied):
		return excepted
	case after(semiSyncOff) && r.doubted != c.by:
		return unnoticed
	case second:
		return splitBrain
	case after(semiSyncOff):
		return announced
	case promised && !r.warned || c.confirmed.Before(r.start):
		return unannounced
	}
	return announced
}
