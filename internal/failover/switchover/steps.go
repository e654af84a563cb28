package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// check finds the present source among the managed servers, and checks the server that will
// replace it.
func (r *Runner) check(ctx context.Context, sw *Switch, now *Roster) error {
	sw.advances, sw.onlyLate = false, false
	from, known := r.fleet.LastSource()
	if !known {
		return r.fleet.errUnmanaged()
	}
	if sw.From = from.Name; sw.From == sw.To {
		return fmt.Errorf("%s is the source already", sw.To)
	}
	if sw.Promoted {
		to, err := now.Server(sw.To)
		if err != nil {
			return err
		}
		return r.promoted(ctx, sw, to)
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
		old = r.fleet.lostOrigin(from).state
	}
	sw.SemiSync = old.SemiSync
	if sw.To == "" {
		if sw.To, err = r.fleet.choose(ctx, *sw, from, r.failed); err != nil {
			return err
		}
	}
	to, err := now.Server(sw.To)
	if err != nil {
		return err
	}
	candidate, err := r.fleet.admit(ctx, *sw, from, to)
	if err == nil && len(candidate.Warnings) > 0 {
		r.cfg.Log.Warn("the new source has findings", "server", sw.To,
			"findings", strings.Join(candidate.Warnings, "; "))
	}
	if err == nil {
		err = r.adopt(ctx, sw, &to, candidate.state.UUID)
		candidate.UUID, candidate.login = to.UUID, to
	}
	if err == nil && sw.Failover {
		err = r.enlist(ctx, sw, candidate)
	}
	if err == nil && sw.Failover {
		err = r.awaitCandidate(ctx, sw, candidate)
	} else if err == nil {
		err = r.approach(ctx, sw, old, from, to)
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
	// The next steps reuse this login. It comes last, because it shows that kingbus can follow the server.
	return r.connector(sw).On(ctx, to, func(c mysqlctl.Conn) error {
		lacks, err := r.fleet.Store.rememberOptions(ctx, to.Name, c)
		if lacks != "" {
			r.cfg.Log.Info("cannot keep the channel options of the new source", "server", to.Name, "lacks", lacks)
		}
		return err
	})
}

// errBack ends a failover that has changed nothing yet.
var errBack = errors.New("the source answers again, and stays the source")

// awaitCandidate waits until the new server of a failover has what kingbus has. This comes before the
// fence, so a source that restarts or resumes meanwhile accepts writes again at once.
func (r *Runner) awaitCandidate(ctx context.Context, sw *Switch, candidate Listed) error {
	to, began := candidate.login, r.fleet.Host.Link()
	// An operator may replace a source whose link works, if it does not answer at its managed address.
	wasLost := sw.Automatic || !began.hears()
	late := fmt.Errorf("%s did not catch up within %g s", to.Name, sw.Seconds)
	ctx, stop := context.WithTimeoutCause(ctx, time.Duration(sw.Seconds*float64(time.Second)), late)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	obsolete := func() error {
		link := r.fleet.Host.Link()
		back := !link.Since.IsZero() && !link.Since.Equal(began.Since) || wasLost && link.hears()
		if back && !sw.Force {
			return errBack
		}
		_, removed := r.fleet.Store.Server(to.Name)
		return cmp.Or(sw.current(r.fleet.Now()), removed, r.objection(sw))
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		for notify.Pause(ctx, reachEvery) {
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
		sw.onlyLate = sw.advances
		if !sw.Automatic {
			err = fmt.Errorf("%w. It goes on replicating: repeat the command, or give a longer --timeout", err)
		}
	} else if err == nil {
		r.report(sw, new(uint64), nil)
		_ = r.fleet.resyncNow(ctx, to) // this shortens the time without syncs; promote insists on it
	}
	return cmp.Or(obsolete(), err)
}

// objection returns why an automatic failover must not go on.
func (r *Runner) objection(sw *Switch) error {
	if !sw.Automatic || r.cfg.Objection == nil {
		return nil
	}
	return r.cfg.Objection()
}

// near is how long the new server may need for the last transactions. Writes are refused meanwhile.
const near = 500 * time.Millisecond

// approach waits until the new server has nearly everything that the source has. It returns an error
// if the server does not catch up in time. old is the state of the source.
func (r *Runner) approach(ctx context.Context, sw *Switch, old instance.State, from, to mysqlctl.Server) error {
	limit := time.Duration(sw.Seconds * float64(time.Second))
	late := fmt.Errorf("it did not catch up within %g s; the source was not changed", sw.Seconds)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, late)
	defer cancel()
	for before := limit; ; {
		began := time.Now()
		err := r.fleet.change(ctx, r.fleet.Dial, to, func(c mysqlctl.Conn) error { return c.Await(ctx, old.Executed, limit) })
		lags := errors.Is(err, mysqlctl.ErrLags) || errors.Is(err, late)
		if lags && !hasAll(r.fleet.Stream.Status().WithImported(), old.Executed) {
			return fmt.Errorf("%s: %w. The source has transactions that kingbus has not received. %s", to.Name, late,
				forceAdvice)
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
func (r *Runner) promoted(ctx context.Context, sw *Switch, to mysqlctl.Server) error {
	if err := r.fleet.Now().Gate(health.BlocksFollowing, to, Observed{}); err != nil { // a rewind can block queries
		return err
	}
	stored := r.fleet.Stream.Status().Executed // first, because the source and the server may both go on
	st, err := r.fleet.Dial.Probe(ctx, to)
	if err != nil {
		return err
	}
	ask, done := r.fleet.asking(0)
	defer done()
	crash, err := ask.crashOf(ctx, to)
	if err == nil {
		err = r.fleet.Now().Gate(health.BlocksFollowing, to, Observed{Crash: crash})
	}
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

// fence makes the old source read-only. In a failover, kingbus stops following it
// instead, and sends it no more acknowledgements. So the old source cannot confirm any more commits
// to clients.
func (r *Runner) fence(ctx context.Context, sw *Switch, from mysqlctl.Server) error {
	if !sw.Failover {
		return r.fleet.change(ctx, r.connector(sw), from, func(c mysqlctl.Conn) error {
			set, err := c.Fence(ctx, r.still(sw))
			sw.Executed = set.Line()
			if wire.Alive(err) {
				return fmt.Errorf("%w; try again when the source has finished its commits. %s", err, forceAdvice)
			}
			if err != nil {
				return err
			}
			return rememberEvents(ctx, r.fleet.Store.During(sw), c)
		})
	}
	if err := r.objection(sw); err != nil { // the hook or a change of the leader may have taken long
		return err
	}
	return r.fleet.Host.Unfollow(ctx, r.fleet.Store.During(sw).Keeper())
}

// catchUp waits until kingbus and the new server have all transactions, and ends the link to the old
// source. After that, commits at the old source wait, if it uses semi-sync: but see verdict.Exception.
//
// Some statements commit although the old source is read-only, such as XA COMMIT. So catchUp asks the
// old source for its transactions again after the end of the link. If it has new ones, kingbus follows
// it again and gets them.
func (r *Runner) catchUp(ctx context.Context, sw *Switch, from, to mysqlctl.Server) error {
	set, err := gtid.ParseAnySet(sw.Executed)
	if err != nil {
		return err
	}
	for !sw.Failover {
		if err := r.transfer(ctx, sw, set, to); err != nil {
			return err
		}
		if err := r.unfollow(ctx, sw); err != nil {
			return err
		}
		var last gtid.Set
		err := r.connector(sw).On(ctx, from, func(c mysqlctl.Conn) (err error) {
			last, err = c.Executed(ctx)
			return err
		})
		if err != nil {
			return err
		}
		stored := r.fleet.Stream.Status().WithImported()
		if hasAll(stored, last) {
			if set.ContainsSet(stored) {
				return nil
			}
			break // the new server may lack the last ones
		}
		set = last
		if err := r.fleet.Host.Refollow(ctx, r.fleet.Store.During(sw).Keeper()); err != nil {
			return err
		}
	}
	if err := r.unfollow(ctx, sw); err != nil {
		return err
	}
	set = r.fleet.Stream.Status().Executed
	sw.Executed = set.Line()
	return r.transfer(ctx, sw, set, to)
}

// unfollow ends the link to the source. Another node may have carried out the step before, while this
// node still stored transactions of the old source. So this node ends its own link, and then makes sure
// that it leads. After that, no node can store another one.
func (r *Runner) unfollow(ctx context.Context, sw *Switch) error {
	if err := r.fleet.Host.Unfollow(ctx, r.fleet.Store.During(sw).Keeper()); err != nil {
		return err
	}
	return r.still(sw)(ctx)
}

// hasAll reports whether kingbus, with the transactions in stored, has all that the source can send. A MariaDB
// that was a replica may have statements of its own between those of the old source, such as FLUSH PRIVILEGES.
// It does not send them, because kingbus already had a later transaction of their domain.
func hasAll(stored, source gtid.Set) bool {
	if !source.IsMaria() {
		return stored.ContainsSet(source)
	}
	return gtid.Progress{Logged: stored}.HasPosition(source.Position())
}

// transfer waits until kingbus and then a server have the transactions in set.
func (r *Runner) transfer(ctx context.Context, sw *Switch, set gtid.Set, to mysqlctl.Server) error {
	for {
		changed := r.fleet.Stream.Changed()
		if stored := r.fleet.Stream.Status().WithImported(); hasAll(stored, set) {
			set = set.Intersect(stored)
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("kingbus does not have all transactions of the old source: %w", context.Cause(ctx))
		}
	}
	return r.fleet.change(ctx, r.connector(sw), to, func(c mysqlctl.Conn) error {
		return r.receive(ctx, sw, c, to, set)
	})
}

// promoteTime limits how long promote waits for a server that no longer answers, to find out
// whether it was promoted.
const promoteTime = 30 * time.Second

// promote makes the new server writable. After a final error, the old source becomes writable
// again. So promote returns such an error only if the new server is certainly not promoted, or has
// not answered for too long. A lost answer proves nothing.
func (r *Runner) promote(ctx context.Context, sw *Switch, to mysqlctl.Server) error {
	err := r.fleet.change(ctx, r.connector(sw), to, func(c mysqlctl.Conn) error {
		if err := r.afterEmergency(ctx, sw, c); err != nil {
			return err
		}
		locked := r.unlockAll(ctx, sw, c)
		if locked != nil && !errors.Is(locked, mysqlctl.ErrSpared) { // not each lock prevents the promotion
			return locked
		}
		if err := r.fleet.resync(ctx, c, to); err != nil {
			return errors.Join(locked, err)
		}
		approached := func() {}
		if sw.SemiSync && !c.MariaDB() { // its first commit may block all logins
			approached = r.fleet.Host.Approach(ctx, to)
		}
		defer approached()
		allowed := func(ctx context.Context) error {
			approached()
			return r.still(sw)(ctx)
		}
		if err := c.Promote(ctx, sw.SemiSync, allowed); err != nil {
			return errors.Join(locked, err)
		}
		return nil
	})
	if err == nil {
		return nil
	}
	st, asked := r.fleet.Dial.Probe(ctx, to)
	late := r.left(sw) < -promoteTime
	switch {
	case asked == nil && (st.ReadOnly || st.Replicating):
		return err
	case late:
		return fmt.Errorf("%w; %s may accept writes when it answers again: make it read-only", err, to.Name)
	}
	return fmt.Errorf("%s may already accept writes: %w: %w", to.Name, errAgain, err)
}

// follow waits until the cluster follows the new source. From here on, the switch cannot be
// cancelled. If the wait takes too long, the switch ends, so that another switch can begin. The
// cluster still tries to follow the new source.
func (r *Runner) follow(ctx context.Context, sw *Switch, to mysqlctl.Server) error {
	named := follows(r.fleet.Stream.Status(), to) // by an earlier link, which proves nothing now
	if err := r.fleet.Host.Follow(ctx, r.fleet.Store.During(sw).Keeper(), to); err != nil {
		return fmt.Errorf("%w: %w", errAgain, err)
	}
	late := time.After(r.followTime)
	for {
		changed := r.fleet.Stream.Changed()
		if follows(r.fleet.Stream.Status(), to) && (!named || !r.fleet.Host.Link().Since.IsZero()) {
			break
		}
		select {
		case <-changed:
		case <-time.After(reachEvery): // a link that continues in the current file moves no boundary
		case <-late:
			return errUnfollowed(sw)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if sw.Promoted { // otherwise, the old source first becomes a replica
		if err := r.enableEvents(ctx, to); err != nil {
			r.cfg.Log.Error("some scheduled events of the new source are still disabled", "error", err)
		}
	}
	if err := r.fleet.Host.Hook(ctx, EventAfter, *sw); err != nil {
		r.cfg.Log.Error("the source was switched, but the hook after the switch failed", "error", err)
	}
	return nil
}

// errUnfollowed returns the error for a new source without a link.
func errUnfollowed(sw *Switch) error {
	old := input.Shell(sw.From)
	err := fmt.Errorf("%s accepts writes, but kingbus does not follow it yet: see `kingbus status`. "+
		"Once it does, `kingbus server rejoin %s` makes the old source a replica", sw.To, old)
	if !sw.SemiSync { // the new source confirms commits that another server would lack
		return err
	}
	err = fmt.Errorf("%w. Until then, its commits wait, unless it has a semi-sync replica of its own", err)
	if sw.Failover {
		return err
	}
	return fmt.Errorf("%w. Only without such a replica, `kingbus source failover %s --force` returns to the old "+
		"source without losing confirmed commits. Do not turn semi-sync off before that", err, old)
}

// enableEvents enables the scheduled events of the new source. With semi-sync, its commits wait for
// kingbus, and perhaps for a replica. So both must be connected first.
func (r *Runner) enableEvents(ctx context.Context, source mysqlctl.Server) error {
	enabled, err := r.fleet.Now().Source.Events()
	if err == nil {
		err = r.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) error { return c.EnableEvents(ctx, enabled) })
	}
	if err != nil {
		return fmt.Errorf("%s is the source now. Some of its scheduled events are still disabled: %w", source.Name, err)
	}
	return nil
}

func (r *Runner) attachOld(ctx context.Context, sw *Switch, old, source mysqlctl.Server) error {
	err := r.rejoiner.AttachServer(ctx, old, r.still(sw))
	if err != nil {
		next := "`kingbus server rejoin " + input.Shell(old.Name) + "` tries again"
		if _, awaited := r.rejoiner.awaited(old.Name); awaited {
			next = "kingbus tries again by itself, and `kingbus server list` shows the result"
		}
		err = fmt.Errorf("%s is the source now. The old source is not a replica yet: %w; %s", source.Name, err, next)
		if sw.Force && old.Maria() && errors.Is(err, ErrSurplus) {
			err = fmt.Errorf("%w. If its disk was full, MariaDB has rolled them back, but still lists their GTIDs: "+
				"kill %s (kill -9), start it, and rejoin it", err, old.Name)
		} else if sw.Failover && !errors.Is(err, mysqlctl.ErrNotReceiving) {
			err = fmt.Errorf("%w. If %s still runs, kill it (kill -9): a normal stop would confirm commits "+
				"that only %[2]s has", err, old.Name)
		}
	}
	return errors.Join(err, r.enableEvents(ctx, source))
}

// undo makes the old source writable again, and the new server a replica. Without the old source,
// no client can write. So undo is repeated until the old source answers, or until a failover
// begins.
func (r *Runner) undo(ctx context.Context, sw *Switch, from, to mysqlctl.Server) error {
	err := r.fleet.change(ctx, r.fleet.Dial, to, func(c mysqlctl.Conn) error { return r.dismiss(ctx, sw, c) })
	if refused := r.fleet.Host.Refollow(ctx, r.fleet.Store.During(sw).Keeper()); refused != nil {
		return fmt.Errorf("kingbus does not follow the old source again: %w: %w", errAgain, refused)
	}
	if sw.Failover {
		return err
	}
	wrote := r.fleet.change(ctx, r.fleet.Dial, from, func(c mysqlctl.Conn) error {
		if sw.SemiSync {
			if err := c.SemiSyncOn(ctx); err != nil {
				return err
			}
		}
		if chain := r.fleet.Now().Source.Chain; chain.Closes(from.UUID) {
			return nil // it was a read-only replica of another server
		}
		return c.Unfence(ctx, sw.SemiSync, r.still(sw))
	})
	if wrote != nil {
		return fmt.Errorf("the source is still read-only after a failed switch: %w: %w", errAgain, wrote)
	}
	return err
}

var errEmergency = errors.New("the source has confirmed commits without kingbus in an emergency: " +
	"see `kingbus status`")

// afterEmergency returns an error if an automatic failover must not promote the server. The failover may have
// passed its fence before the emergency.
func (r *Runner) afterEmergency(ctx context.Context, sw *Switch, c mysqlctl.Conn) error {
	if !sw.Automatic {
		return nil
	}
	if r.fleet.Now().Source.Emergency {
		return errEmergency
	}
	marked, err := c.HasEmergencyMark(ctx)
	if marked {
		return errors.Join(errEmergency, r.fleet.Store.storeEmergency(ctx))
	}
	return err
}
