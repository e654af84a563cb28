package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// failoverFilterTime limits the query for a binlog filter in a failover, which no filter blocks.
const failoverFilterTime = 250 * time.Millisecond

// Choose logs in to the replicas, and returns the best one that can replace a lost source.
func (f *Fleet) Choose(
	ctx context.Context, sw roster.Switch, from mysqlctl.Server, failed map[string]time.Time,
) (string, error) {
	r, done := f.Asking(failoverFilterTime)
	defer done()
	parts := failoverParts
	servers, err := f.Store.Servers()
	if err != nil {
		return "", err
	}
	if len(servers) > 2 { // otherwise, there is no choice
		parts |= instance.LockTrial
	}
	var list []Listed
	for _, s := range servers {
		if s.Name != from.Name {
			list = append(list, Listed{login: s})
		}
	}
	lost := f.lostOrigin(from)
	each(list, func(l *Listed) {
		if l.login.Priority == mysqlctl.Never { // it may be far away or down, and must not delay the failover
			l.err = fmt.Errorf("%s: %s", l.login.Name, health.Excluded(l.login.Name).Line())
			return
		}
		if err := f.Now().Barred(l.login); err != nil { // a rewind can block queries
			l.err = fmt.Errorf("%s: %w", l.login.Name, err)
			return
		}
		*l = r.Look(ctx, l.login, parts)
		if l.err != nil {
			return
		}
		r.judge(ctx, l, lost)
		if err := r.failoverRefusal(ctx, l, sw); err != nil {
			l.err = fmt.Errorf("%s: %w", l.Name, err)
		} else if why := f.suspicion(*l); why != "" && sw.AwaitsReturn {
			l.err = fmt.Errorf("%s, so the source first gets five minutes to return; `kingbus failover` does not wait",
				why)
		}
		l.overruled = len(l.Findings.With(health.BlocksFailover)) > 0
	})
	fit, err := r.fittest(list, health.BlocksFailover, failed)
	if err != nil {
		return "", err
	}
	return r.favourite(ctx, fit), nil
}

// best returns the replica that a failover would promote.
func (r Reader) best(replicas []Listed, unfit health.Effect) (string, error) {
	fit, err := r.fittest(replicas, unfit, nil)
	if err != nil {
		return "", err
	}
	return r.likelyFavourite(fit), nil
}

// fittest returns the replicas that a failover considers. A finding with an effect in unfit rules one out. failed has
// the time of the last failed switch to each server. It prefers servers without one within roster.FailoverWindow,
// and then the one for which it was longest ago. Then come suspect tables, the imported rows, the other findings
// about the data, and the locks. A server that needs an operator's word, or that has crashed with relaxed syncs, comes
// after all others.
func (r Reader) fittest(replicas []Listed, unfit health.Effect, failed map[string]time.Time) ([]Listed, error) {
	var fit []Listed
	var obstacles []error
	for _, l := range replicas {
		switch refused := l.Findings.With(unfit).Refusal(); {
		case l.err != nil:
			obstacles = append(obstacles, l.err)
		case l.stopping:
			obstacles = append(obstacles, fmt.Errorf("%s: %w", l.Name, errStopping))
		case refused != nil && !l.overruled:
			obstacles = append(obstacles, fmt.Errorf("%s: %w", l.Name, refused))
		case !l.state.ReadOnly && r.fleet.Now().Of(l.Name).Unfenced: // its fence could arrive after the promotion
			obstacles = append(obstacles, errors.New(l.Name+": it still accepts writes after an earlier switch; "+
				"kingbus makes it read-only, so try again in a moment"))
		default:
			fit = append(fit, l)
		}
	}
	if len(replicas) == 0 {
		obstacles = append(obstacles, errors.New("there is no other one; add a replica with `kingbus server add`"))
	}
	if len(fit) == 0 {
		return nil, fmt.Errorf("%w: %w", ErrNoSuccessor, errors.Join(obstacles...))
	}
	now := r.fleet.Stream.Status()
	rank := func(l Listed) []uint64 {
		var last uint64
		if time.Since(failed[l.Name]) < roster.FailoverWindow {
			last = uint64(failed[l.Name].UnixNano())
		}
		var overruled, crashed, suspect, avoided, locked uint64
		if l.overruled {
			overruled = 1
		}
		if l.Findings.Contains(health.CrashedRelaxed) {
			crashed = 1
		}
		if r.fleet.suspicion(l) != "" {
			suspect = 1
		}
		for _, f := range l.Findings.With(health.Avoid) {
			if f.ID != health.ApplierBlocked {
				avoided++
			}
		}
		if l.state.Block.Lock != "" {
			locked = 1
		}
		return []uint64{
			overruled, crashed, last, suspect, l.state.Lacks(now.Imported).Count(),
			uint64(len(l.Findings.With(health.Unfit))), avoided, locked,
		}
	}
	first := rank(slices.MinFunc(fit, func(a, b Listed) int { return slices.Compare(rank(a), rank(b)) }))
	return slices.DeleteFunc(fit, func(l Listed) bool { return slices.Compare(rank(l), first) > 0 }), nil
}

// unimported names the replicas that lack GTIDs which the source has imported, or that do not answer.
func (r Reader) unimported(replicas []Listed) string {
	var names []string
	for _, l := range replicas {
		if l.Priority == mysqlctl.Never {
			continue
		}
		if l.Findings.Contains(health.NotImported) || l.err != nil && !r.fleet.Stream.Status().Imported.IsEmpty() {
			names = append(names, l.Name)
		}
	}
	return strings.Join(names, ", ")
}

// Admit logs in to the new server of a switch, and to a source that is not lost. It returns that server,
// and why it cannot replace the source.
func (f *Fleet) Admit(ctx context.Context, sw roster.Switch, from, to mysqlctl.Server) (Listed, error) {
	filterTime, parts := time.Duration(0), replicaParts|instance.Definers|instance.LockTrial|instance.Installed
	if sw.Failover {
		filterTime, parts = failoverFilterTime, failoverParts
	}
	r, done := f.Asking(filterTime)
	defer done()
	l := r.Look(ctx, to, parts)
	if l.err != nil {
		return l, fmt.Errorf("%s %s: %w", to.Name, l.Failure(), l.err)
	}
	old := f.lostOrigin(from)
	if !sw.Failover {
		source := r.Look(ctx, from, sourceParts|instance.Installed)
		if source.err != nil {
			return l, source.err
		}
		r.addClients(ctx, &source, []Listed{l})
		old = f.liveOrigin(&source)
	}
	r.judge(ctx, &l, old)
	err := offer(refusal(&l, old, sw), &l, sw)
	if sw.Failover {
		err = r.failoverRefusal(ctx, &l, sw)
	}
	if err != nil {
		return l, fmt.Errorf("%s cannot become the source: %w", to.Name, err)
	}
	return l, nil
}
