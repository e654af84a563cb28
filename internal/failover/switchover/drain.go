package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/port/primaryproxy"
)

const (
	// writesTime limits a look at the statements of the source.
	writesTime = 2 * time.Second
	// A switchover waits up to lullTime for a moment at which no write has run for lullEvery.
	lullTime, lullEvery = 3 * time.Second, 50 * time.Millisecond
)

// awaitLull waits for a moment without a slow write. It comes before the drain, so applications notice neither the
// wait nor a refusal. waited means that a slow write may have ended, which the new source has yet to apply.
func (r *Runner) awaitLull(ctx context.Context, sw *roster.Switch, from mysqlctl.Server) (waited bool, err error) {
	var before []mysqlctl.Write
	for late := time.Now().Add(lullTime); ; {
		writes, _ := runningWrites(ctx, r.connector(sw), from) // the drain asks again if it must know
		lasts := func(w mysqlctl.Write) bool { return before == nil || slices.ContainsFunc(before, w.Same) }
		if !slices.ContainsFunc(writes, lasts) {
			return waited, nil
		}
		if time.Now().After(late) { // a source can be too busy for a lull, although the drain would succeed
			for _, w := range writes {
				if w.Outlasts(primaryproxy.PauseTime) {
					return true, tooLong(w, "nothing was changed, and no application was disconnected")
				}
			}
			return true, nil
		}
		waited, before = before != nil, writes
		if !notify.Pause(ctx, lullEvery) {
			return waited, context.Cause(ctx)
		}
	}
}

// overdue reports whether a clean-up would cancel the drain. A job that leaves autocommit off looks like a stalled
// driver until its next transaction, or for some seconds.
func (r *Runner) overdue(ctx context.Context, sw *roster.Switch) bool {
	return r.cfg.Overdue != nil && !sw.Overrules(cutOffCode) && r.cfg.Overdue(ctx)
}

// tooLong returns the error with which a write ends a switchover.
func tooLong(w mysqlctl.Write, result string) error {
	return withWriteAdvice(fmt.Errorf("a write has not finished in time, so %s: %w", result,
		mysqlctl.LongWrite{Write: w}))
}

// withWriteAdvice adds the next step to the error of a source that is busy. Only a commit that hangs can be a
// reason for a failover.
func withWriteAdvice(err error) error {
	var long mysqlctl.LongWrite
	if errors.As(err, &long) && !long.Committing {
		return fmt.Errorf("%w; try again when it has ended, or end it at the source with `KILL %d`", err, long.ID)
	}
	return fmt.Errorf("%w; try again when the source has finished its commits. %s", err, fleet.ForceAdvice)
}

// drain lets the statements at the ports finish, because the fence closes their connections and drops held
// responses. It changes no server, so an error cancels the switchover without StepUndo.
func (r *Runner) drain(ctx context.Context, sw *roster.Switch, from mysqlctl.Server, now *roster.Roster) error {
	if err := sw.Current(now); err != nil || r.cfg.Ports == nil {
		return err
	}
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group.Go(func() { // a failover must not wait for this step
		defer cancel()
		var err error
		for seen := now; err == nil && sw.Current(seen) == nil; {
			seen, err = r.fleet.Store.Await(ctx, seen.Revision)
		}
	})
	// A write can end just before a look at the source, and a stalled source can begin one just after it. So the
	// switchover only goes on without sessions that have been sealed before a look, and still run after it.
	const looks = 2
	for q, look := routing.DrainFor(now), 0; ; q.Last, look = true, look+1 {
		left, silent := r.cfg.Ports.Drain(ctx, q)
		if len(left.Sessions)+len(silent) == 0 {
			return nil
		}
		if err := unsafeCut(left, silent, q.Last); err != nil && !sw.Overrules(cutOffCode) {
			return err
		}
		if look == looks {
			r.cfg.Log.Warn("the switchover goes on without waiting for the remaining connections",
				"connections", len(left.Sessions), "open_commits", left.Commits, "silent_nodes", silent)
			return nil
		}
		writes, err := runningWrites(ctx, r.connector(sw), from)
		if err != nil {
			return fmt.Errorf("cannot find out whether applications still write, so the source was not changed: %w",
				err)
		}
		for _, w := range writes {
			if w.Long() || slices.Contains(left.Sessions, w.ID) {
				return tooLong(w, "the source was not changed")
			}
		}
	}
}

// unsafeCut returns an error if a fence could make an application repeat a committed transaction. last is that of
// the request.
func unsafeCut(left primaryproxy.Unfinished, silent []string, last bool) error {
	switch {
	case len(silent) > 0:
		return fmt.Errorf("a node that has clients does not reply (%s), so the source was not changed: try again; "+
			"a node that stays silent for %v counts as down", strings.Join(silent, ", "), routing.DownAfter)
	case left.Commits > 0:
		return fmt.Errorf("a COMMIT or the driver's clean-up after it has not finished in time (connections: %d), so "+
			"the source was not changed: try again; if this repeats, look for a stall of the source or of an "+
			"application in `kingbus status` and `kingbus source connections`", left.Commits)
	case left.Held && last:
		return errors.New("a port cannot verify that kingbus has the last commits, so the source was not changed: " +
			"see `kingbus status`, and try again")
	}
	return nil
}

func runningWrites(ctx context.Context, via mysqlctl.Connector, s mysqlctl.Server) (all []mysqlctl.Write, err error) {
	ctx, cancel := context.WithTimeout(ctx, writesTime)
	defer cancel()
	err = via.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		all, err = c.RunningWrites(ctx)
		return err
	})
	return all, err
}

// writeWarnings names the statements at the source that would probably cancel a switchover.
func (m *Commands) writeWarnings(ctx context.Context, source mysqlctl.Server) (warnings []string) {
	const most = 5
	writes, err := runningWrites(ctx, m.fleet.Dial, source)
	if err != nil {
		return []string{"it is unknown whether a long write would cancel the switchover: " + err.Error()}
	}
	for _, w := range writes {
		if (w.Long() || w.DDL()) && len(warnings) < most {
			warnings = append(warnings,
				fmt.Sprintf(roster.Conditional+"cancelled unless this write at %s ends in time: %s", source.Name, w))
		}
	}
	return warnings
}

// cutOffCode in Switch.Despite lets the drain go on despite open commits and silent nodes. Only a handover sets it,
// because its server stops anyway.
const cutOffCode = "open_commits"

// cancelledInDrain reports whether a switchover has failed in StepDrain. It has changed no server, and its cause
// usually passes.
func cancelledInDrain(sw *roster.Switch) bool {
	return sw.Step == roster.StepFailed && len(sw.Took) > 0 && sw.Took[len(sw.Took)-1].Step == roster.StepDrain
}
