package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// ErrNoDonor is returned if each other server has an obstacle to a copy.
var ErrNoDonor = errors.New("no managed server can be copied")

// Donor returns the server whose data is copied. Among those with the fewest doubts, it prefers a replica,
// to avoid load on the source.
func (r Reader) Donor(ctx context.Context, to Listed, servers []mysqlctl.Server) (Listed, error) {
	var fit []Listed
	var obstacles []error
	uncloned := false
	for _, s := range servers {
		if s.Name == to.Name {
			continue
		}
		l := r.Look(ctx, s, health.Parts|instance.Tables)
		if l.err != nil {
			obstacles = append(obstacles, l.err)
		} else if err := r.judgeDonor(ctx, &l, to); err != nil {
			obstacles = append(obstacles, fmt.Errorf("%s: %w", l.Name, err))
		} else {
			fit = append(fit, l)
		}
		uncloned = uncloned || l.Findings.With(health.BlocksCopy).Contains("not_innodb")
	}
	if uncloned { // a server that hides its tables most likely has the same ones
		fit = slices.DeleteFunc(fit, func(l Listed) bool { return !l.state.Knows(instance.Tables) })
	}
	if _, managed := r.fleet.LastSource(); !managed {
		obstacles = append(obstacles, errors.New("the source is not a managed server: `kingbus server add` adds it"))
	}
	if len(fit) == 0 { // the obstacles are those of other servers, so they must not decide the code of the answer
		return Listed{}, fmt.Errorf("%w: %s", ErrNoDonor, fmt.Sprint(errors.Join(obstacles...)))
	}
	differs := len(r.fleet.Differing(to.login)) > 0
	rank := func(l Listed) int {
		doubts := 2 * len(l.Findings.With(health.Doubt|health.Avoid))
		if l.Source && doubts == 0 && differs {
			return -1 // the copy ends that finding, and another replica may have the same wrong rows
		}
		if l.Source {
			doubts++
		}
		return doubts
	}
	return slices.MinFunc(fit, func(a, b Listed) int { return rank(a) - rank(b) }), nil
}

// judgeDonor adds the findings of a server, and returns why it cannot be copied to another one.
func (r Reader) judgeDonor(ctx context.Context, l *Listed, to Listed) error {
	if err := r.fleet.Stream.CatchUp(ctx); err != nil {
		return err
	}
	c, now := r.fleet.caseOf(l), r.fleet.Stream.Status()
	c.Recipient = &to.state
	if !l.Source {
		source, _ := r.fleet.LastSource()
		c.Source, c.Surplus = new(r.fleet.lostOrigin(source).state), l.state.Errant(now.WithImported())
	}
	if !c.Surplus.IsEmpty() { // even harmless ones: a copy has no binlog in which kingbus could read them
		c.Harm = errors.New("a copy would have them, too")
	}
	l.Findings = health.Judge(c)
	switch refused := l.Findings.With(health.BlocksCopy).Refusal(); {
	case refused != nil:
		return refused
	case NeedsCopy(now, l.state.Executed) && l.Source:
		return errors.New("the nodes would refuse a copy of it, because it lacks imported transactions, or has " +
			"reused GTIDs and none of its own yet: commit a transaction on it first")
	case NeedsCopy(now, l.state.Executed):
		return roster.ErrNeedsCopy
	case l.User != to.User || l.login.Password != to.login.Password:
		return errors.New("its managing account has another name or password, so kingbus could not log in " +
			"after the copy; `kingbus server rotate-password` gives all servers the same password")
	}
	return nil
}
