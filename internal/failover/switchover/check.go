package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// check finds the present source among the managed servers, and checks the server that will
// replace it.
func (r *Runner) check(ctx context.Context, sw *roster.Switch, now *roster.Roster) error {
	sw.Advances, sw.OnlyLate = false, false
	from, known := r.fleet.LastSource()
	if !known {
		return r.fleet.UnmanagedError()
	}
	if sw.From = from.Name; sw.From == sw.To {
		return fmt.Errorf("%s is the source already", sw.To)
	}
	if sw.Promoted {
		return r.checkPromoted(ctx, sw, now)
	}
	var old instance.State
	var err error
	if !sw.Automatic && !sw.Force { // an automatic failover has just tried to reach the source
		old, err = r.fleet.Dial.Probe(ctx, from)
		if err := fitsSource(sw.Failover, from, err); err != nil {
			return err
		}
	}
	if sw.Failover {
		old = r.fleet.LastState(from)
	}
	sw.SemiSync = old.SemiSync
	if sw.To == "" {
		sw.AwaitsReturn = r.awaitsReturn(ctx, sw)
		if sw.To, err = r.fleet.Choose(ctx, *sw, from, r.failed); err != nil {
			return err
		}
	}
	to, err := now.Server(sw.To)
	if err != nil {
		return err
	}
	candidate, err := r.fleet.Admit(ctx, *sw, from, to)
	if err == nil && len(candidate.Warnings) > 0 {
		r.cfg.Log.Warn("the new source has findings", "server", sw.To,
			"findings", strings.Join(candidate.Warnings, "; "))
	}
	if err == nil {
		err = r.adopt(ctx, sw, &to, candidate.Read().UUID)
		candidate = candidate.WithUUID(to.UUID)
	}
	var values []health.Assignment
	if err == nil && sw.Failover {
		values, err = assignable(ctx, r.fleet, sw, candidate)
	}
	if err == nil && sw.Failover {
		r.remarks.id, r.remarks.warning = sw.ID, versionWarning(candidate)
		err = r.enlist(ctx, sw, candidate)
	}
	if err == nil && sw.Failover {
		err = r.awaitCandidate(ctx, sw, candidate)
	} else if err == nil {
		err = r.awaitMoment(ctx, sw, old, from, to)
		if err == nil && !r.fleet.Now().Same(now, formats.DistrustKey) { // the last DDL may have made tables suspect
			_, err = r.fleet.Admit(ctx, *sw, from, to)
		}
	}
	if err == nil && !sw.Failover { // as a replica, it must be durable
		err = r.fleet.Syncs().SyncBinlogNow(ctx, from)
	} else if err == nil {
		err = r.assign(ctx, sw, candidate, values)
	}
	if err != nil {
		return err
	}
	if err := r.hookBefore(ctx, sw); err != nil || sw.Failover {
		return err
	}
	if err := r.rememberWritable(ctx, sw, old); err != nil {
		return err
	}
	// The fence reuses this login, so that applications do not wait for it.
	if err := r.connector(sw).On(ctx, from, func(mysqlctl.Conn) error { return nil }); err != nil {
		return err
	}
	// The next steps reuse this login. It comes last, because it shows that kingbus can follow the server.
	return r.connector(sw).On(ctx, to, func(c mysqlctl.Conn) error {
		lacks, err := rememberOptions(ctx, r.fleet.Store, to.Name, c)
		if lacks != "" {
			r.cfg.Log.Info("cannot keep the channel options of the new source", "server", to.Name, "lacks", lacks)
		}
		return err
	})
}

// versionWarning returns what remains to be done after a failover to a newer version, or nil.
func versionWarning(candidate fleet.Listed) error {
	for _, f := range candidate.Findings {
		if f.ID == health.NewerVersion {
			return errors.New(candidate.Name + ": " + f.Line())
		}
	}
	return nil
}

// errBack ends a failover that has changed nothing yet.
var errBack = errors.New("the source answers again, and stays the source")

// awaitCandidate waits until the new server of a failover has what kingbus has. This comes before the
// fence, so a source that restarts or resumes meanwhile accepts writes again at once.
func (r *Runner) awaitCandidate(ctx context.Context, sw *roster.Switch, candidate fleet.Listed) error {
	to, began := candidate.Login(), r.fleet.Host.Link()
	// An operator may replace a source whose link works, if it does not answer at its managed address.
	wasLost := sw.Automatic || !began.Hears()
	late := fmt.Errorf("%s did not catch up within %g s", to.Name, sw.Seconds)
	ctx, stop := context.WithTimeoutCause(ctx, time.Duration(sw.Seconds*float64(time.Second)), late)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	obsolete := func() error {
		link := r.fleet.Host.Link()
		back := !link.Since.IsZero() && !link.Since.Equal(began.Since) || wasLost && link.Hears()
		if back && !sw.Force {
			return errBack
		}
		_, removed := r.fleet.Store.Server(to.Name)
		return cmp.Or(sw.Current(r.fleet.Now()), removed, r.objection(sw))
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		for notify.Pause(ctx, fleet.LinkEvery) {
			if err := obsolete(); err != nil {
				cancel(err)
			}
		}
	})
	sw.Started = r.now().UTC() // for the time limits of transfer
	stored := r.fleet.Stream.Status().Executed
	r.skipSyncs(ctx, sw, candidate, stored)
	err := r.transfer(ctx, sw, stored, to)
	if errors.Is(err, mysqlctl.ErrLags) || errors.Is(err, late) {
		err = r.withBlock(ctx, to, late)
		sw.OnlyLate = sw.Advances
		if !sw.Automatic {
			err = fmt.Errorf("%w. It goes on replicating: repeat the command, or give a longer --timeout", err)
		}
	} else if err == nil {
		r.report(sw, new(uint64), nil)
		r.dropPartial(ctx, sw, candidate)
		_ = r.fleet.Syncs().ResyncNow(ctx, to) // this shortens the time without syncs; promote insists on it
	}
	return cmp.Or(obsolete(), err)
}

// objection returns why an automatic failover must not go on.
func (r *Runner) objection(sw *roster.Switch) error {
	if !sw.Automatic || r.cfg.Objection == nil {
		return nil
	}
	return r.cfg.Objection()
}

// awaitMoment waits until a switchover would pause the applications only briefly. old is the state of the source.
func (r *Runner) awaitMoment(ctx context.Context, sw *roster.Switch, old instance.State,
	from, to mysqlctl.Server,
) error {
	if err := r.approach(ctx, sw, old, from, to); err != nil {
		return err
	}
	waited, err := r.awaitQuiet(ctx, sw, from)
	if err != nil || !waited {
		return err
	}
	if old, err = r.fleet.Dial.Probe(ctx, from); err != nil {
		return err
	}
	return r.approach(ctx, sw, old, from, to)
}

// near is how long the new server may need for the last transactions. Writes are refused meanwhile.
const near = 500 * time.Millisecond

// approach waits until the new server has nearly everything that the source has. It returns an error
// if the server does not catch up in time. old is the state of the source.
func (r *Runner) approach(ctx context.Context, sw *roster.Switch, old instance.State, from, to mysqlctl.Server) error {
	limit := time.Duration(sw.Seconds * float64(time.Second))
	late := fmt.Errorf("it did not catch up within %g s; the source was not changed", sw.Seconds)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, late)
	defer cancel()
	for before := limit; ; {
		began := time.Now()
		err := r.fleet.Change(ctx, r.fleet.Dial, to,
			func(c mysqlctl.Conn) error { return c.Await(ctx, old.Executed, limit) })
		lags := errors.Is(err, mysqlctl.ErrLags) || errors.Is(err, late)
		if lags && !fleet.HasAll(r.fleet.Stream.Status().WithImported(), old.Executed) {
			return fmt.Errorf("%s: %w. The source has transactions that kingbus has not received. %s", to.Name, late,
				fleet.ForceAdvice)
		}
		if lags {
			return r.withBlock(ctx, to, fmt.Errorf("%s: %w", to.Name, late))
		}
		if err != nil {
			return err
		}
		took := time.Since(began)
		if took < near || took > before/2 { // the server does not come closer
			return nil
		}
		before = took
		if old, err = r.fleet.Dial.Probe(ctx, from); err != nil {
			return err
		}
	}
}

// promoted checks that a server accepts writes, and has everything that kingbus has.
func (r *Runner) promoted(ctx context.Context, sw *roster.Switch, to mysqlctl.Server) error {
	// The records come first, because a rewind can block queries.
	if err := r.fleet.Now().Gate(health.BlocksFollowing, to, roster.Observed{}); err != nil {
		return err
	}
	stored := r.fleet.Stream.Status().Executed // first, because the source and the server may both go on
	ask, done := r.fleet.Asking(0)
	defer done()
	l := ask.Look(ctx, to, instance.Role|instance.GTIDs)
	st, err := l.Read(), cmp.Or(l.Err(), r.fleet.Now().Gate(health.BlocksFollowing, to, l.Observed()))
	switch lacks := st.Lacks(stored); {
	case err != nil:
		return err
	case st.ReadOnly:
		return fmt.Errorf("%s accepts no writes: it is read-only", to.Name)
	case !lacks.IsEmpty():
		return fmt.Errorf("%s lacks transactions that kingbus has: %s", to.Name, lacks.Line())
	}
	return r.adopt(ctx, sw, &to, st.UUID)
}

// adopt stores the present UUID of the new server of a switch, because kingbus recognizes its source by that. A
// restored MySQL has a new one. The UUID of another managed server is not adopted.
func (r *Runner) adopt(ctx context.Context, sw *roster.Switch, to *mysqlctl.Server, uuid string) error {
	servers, err := r.fleet.Store.Servers()
	known := func(s mysqlctl.Server) bool { return s.Name != to.Name && strings.EqualFold(s.UUID, uuid) }
	if err != nil || strings.EqualFold(to.UUID, uuid) || slices.ContainsFunc(servers, known) {
		return err
	}
	r.cfg.Log.Info("the new source has another UUID than when it was added", "server", to.Name, "uuid", uuid)
	to.UUID = uuid
	return r.fleet.Store.During(
		sw,
	).ChangeServer(
		meta.Automatic(ctx),
		to.Name,
		func(_ *roster.Roster, s *mysqlctl.Server) error {
			s.UUID = uuid
			return nil
		},
	)
}

// hookBefore runs the hook before a switch.
func (r *Runner) hookBefore(ctx context.Context, sw *roster.Switch) error {
	err := r.fleet.Host.Hook(ctx, fleet.EventBefore, *sw)
	if err != nil && !sw.Overrules(roster.HookCode) {
		return sw.Offer(err, sw.To, roster.HookCode)
	}
	if err != nil {
		r.cfg.Log.Warn("the hook has failed; going on as the operator has asked", "error", err)
	}
	return nil
}

// rememberWritable notes before a switchover that the source accepts writes, so that undo restores that.
func (r *Runner) rememberWritable(ctx context.Context, sw *roster.Switch, source instance.State) error {
	if source.ReadOnly { // it may have just restarted
		return nil
	}
	return rememberChain(ctx, r.fleet.Store.During(sw), mysqlctl.ChainOf(source, r.fleet.Host.Nodes()))
}

// checkAfterRestarts is check. If a failover cannot begin, it starts the replicas that no operator has stopped, and
// checks once more. It does not begin with that, because a replica that is down would delay every failover.
func (r *Runner) checkAfterRestarts(ctx context.Context, sw *roster.Switch, now *roster.Roster) error {
	wanted := sw.To
	err := r.check(ctx, sw, now)
	if err == nil || !sw.Failover {
		return err
	}
	resumed := r.upkeep.resumeInterrupted(ctx, r.still(sw))
	started := r.upkeep.startMarias(ctx, r.still(sw))
	if !r.upkeep.restartReceivers(ctx, r.still(sw)) && !resumed && !started {
		return err
	}
	sw.To = wanted
	return r.check(ctx, sw, now)
}

// noteFormer records in a switch how its old source has ended.
func (r *Runner) noteFormer(sw *roster.Switch) {
	now := r.fleet.Stream.Status() // first, so that the file is not from after the crash
	if sw.Promoted || r.cfg.Former == nil {
		return
	}
	sw.Former = &roster.Former{Doubt: "a switchover has replaced it, and not a crash"}
	if sw.Failover {
		sw.Former = new(r.cfg.Former())
		sw.Former.File, sw.Former.Pos = now.SourceEnd.File, now.SourceEnd.Pos
	}
}
