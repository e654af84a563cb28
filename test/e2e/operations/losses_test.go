package operations

import (
	"maps"
	"slices"
	"time"

	"kingbus/internal/health/verdict"
)

// cause is why a confirmed commit was lost.
type cause string

const (
	announced   cause = `under the verdict "possible"`
	unannounced cause = `under the verdict "nothing"`
	splitBrain  cause = "in a split brain"
)

// loss is a kind of lost commits.
type loss struct {
	route route
	cause cause
}

func (l loss) String() string { return string(l.route) + " " + string(l.cause) }

// checkLedger checks that the source has each confirmed commit, unless the verdict has allowed its loss. That
// also finds a second server that confirms commits, because these cannot reach the source.
func (r *round) checkLedger(db *server) {
	confirmed := r.ledger.Since(r.start)
	for _, c := range confirmed {
		r.total.confirmed[c.By.route()]++
	}
	lost := map[loss][]commit{}
	for _, c := range r.ledger.takeMissing(db) {
		l := loss{c.By.route(), r.causeOf(c, confirmed)}
		lost[l] = append(lost[l], c)
	}
	for l, commits := range lost {
		why := l.cause
		r.total.lose(r.plan, l, len(commits))
		r.result("%d lost by %s", len(commits), l)
		if why == unannounced || why == splitBrain {
			r.t.Errorf("%s lacks %d commits that were confirmed %s: %v", db.Name, len(commits), why,
				commits[:min(10, len(commits))])
		}
	}
}

// causeOf returns why a commit was lost. confirmed has all commits of the round.
func (r *round) causeOf(c commit, confirmed []commit) cause {
	for _, id := range r.exceptionsFor(c) {
		if r.promise.Names(id, c.By.route() == forwarded) {
			return cause("under the exception " + id)
		}
	}
	second := slices.ContainsFunc(confirmed, func(other commit) bool {
		return other.By.server != c.By.server && other.Confirmed.Before(c.Confirmed)
	})
	promised := r.before.Loss.Code == verdict.LossNothing ||
		r.promisedFor == c.By.server && r.promised.After(c.Confirmed)
	// The warning of a failover comes too late for primary-listen, which must not have passed the confirmation.
	// Only a full source can refuse the session for that check.
	warned := r.warned && (c.By.route() == direct || r.plan.semiSync != strict || r.plan.has(source, fullPool))
	switch {
	case second:
		return splitBrain
	case r.after(semiSyncOff, c):
		return announced
	case promised && !warned || c.Confirmed.Before(r.start):
		return unannounced
	}
	return announced
}

// after reports whether a commit was confirmed after a fault had hit its server.
func (r *round) after(k kind, c commit) bool {
	for f, at := range r.began {
		if f.kind == k && r.serverAs(f.at) == c.By.server && c.Confirmed.After(at) {
			return true
		}
	}
	return false
}

// exceptionsFor returns the exceptions whose conditions a commit meets. They count only if the verdict has
// named them beforehand.
func (r *round) exceptionsFor(c commit) (ids []verdict.ExceptionID) {
	add := func(id verdict.ExceptionID, applies bool) {
		if applies && c.Confirmed.After(r.start) {
			ids = append(ids, id)
		}
	}
	p := r.plan
	stopped := r.after(sigterm, c)
	// kingbus knows of the risk if it has warned, or if all nodes have stopped first.
	unknown := stopped && !r.warned && !r.nodesFirst
	cancelled := r.mariaDB() && p.does(timeouts, slowKiller) && r.faultBefore(c.Confirmed)
	add(verdict.ExceptSemiSyncOff, r.after(semiSyncOff, c) && r.doubted != c.By.server)
	add(verdict.ExceptUnseenStop, unknown && p.has(source, sigstop))
	add(verdict.ExceptUnwatched, unknown && c.By.server.proxied)
	add(verdict.ExceptMariaStop, unknown && r.mariaDB())
	add(verdict.ExceptMariaCancel, cancelled)
	return ids
}

// faultBefore reports whether a fault had begun at a time.
func (r *round) faultBefore(t time.Time) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.began)), t.After)
}
