package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

// fence makes the old source read-only. In a failover, kingbus stops following it
// instead, and sends it no more acknowledgements. So the old source cannot confirm any more commits
// to clients.
func (r *Runner) fence(ctx context.Context, sw *roster.Switch, from mysqlctl.Server) error {
	if !sw.Failover {
		return r.fleet.Change(ctx, r.connector(sw), from, func(c mysqlctl.Conn) error {
			set, err := c.Fence(ctx, r.still(sw))
			sw.Executed = set.Line()
			if wire.Alive(err) {
				return withWriteAdvice(err)
			}
			if err != nil {
				return err
			}
			_, err = rememberEvents(ctx, r.fleet, r.fleet.Store.During(sw), c, from.UUID)
			return err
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
func (r *Runner) catchUp(ctx context.Context, sw *roster.Switch, from, to mysqlctl.Server) error {
	set, err := gtid.ParseAnySet(sw.Executed)
	if err != nil {
		return err
	}
	for !sw.Failover {
		if err := r.transfer(ctx, sw, set, to); err != nil {
			return err
		}
		if err := r.refuseSuspect(ctx, sw, from, to); err != nil {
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
		if fleet.HasAll(stored, last) {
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
func (r *Runner) unfollow(ctx context.Context, sw *roster.Switch) error {
	if err := r.fleet.Host.Unfollow(ctx, r.fleet.Store.During(sw).Keeper()); err != nil {
		return err
	}
	return r.still(sw)(ctx)
}

// transfer waits until kingbus and then a server have the transactions in set.
func (r *Runner) transfer(ctx context.Context, sw *roster.Switch, set gtid.Set, to mysqlctl.Server) error {
	for {
		changed := r.fleet.Stream.Changed()
		if stored := r.fleet.Stream.Status().WithImported(); fleet.HasAll(stored, set) {
			set = set.Intersect(stored)
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("kingbus does not have all transactions of the old source: %w", context.Cause(ctx))
		}
	}
	return r.fleet.Change(ctx, r.connector(sw), to, func(c mysqlctl.Conn) error {
		return r.receive(ctx, sw, c, set)
	})
}

// promoteTime limits how long promote waits for a server that no longer answers, to find out
// whether it was promoted.
const promoteTime = 30 * time.Second

// promote makes the new server writable. After a final error, the old source becomes writable
// again. So promote returns such an error only if the new server is certainly not promoted, or has
// not answered for too long. A lost answer proves nothing, and neither does a refused connection.
//
// The server is certainly not promoted if it answers as a read-only server or a replica, or if no leader has sent
// the statement that makes it writable. Only the first attempt knows the latter, and only while its node still leads.
func (r *Runner) promote(ctx context.Context, sw *roster.Switch, to mysqlctl.Server) error {
	unsent := sw.FirstAttempt
	err := r.fleet.Change(ctx, r.connector(sw), to, func(c mysqlctl.Conn) error {
		if err := r.afterEmergency(ctx, sw, c); err != nil {
			return err
		}
		locked := r.unlockAll(ctx, sw, c)
		if locked != nil && !errors.Is(locked, mysqlctl.ErrSpared) { // not each lock prevents the promotion
			return locked
		}
		if err := r.fleet.Syncs().Resync(ctx, c, to); err != nil {
			return errors.Join(locked, err)
		}
		crash, err := r.fleet.Syncs().NoteRestarts(ctx, c, to) // it can have crashed since StepCheck
		if err == nil && crash.ID != "" && !r.fleet.Now().RisksRelaxed(sw) {
			err = health.Findings{crash.Finding(to.Name, c.MariaDB())}.Refusal()
		}
		if err != nil {
			return errors.Join(locked, err)
		}
		approached := func() {}
		if sw.SemiSync && !c.MariaDB() { // its first commit may block all logins
			approached = r.fleet.Host.Approach(ctx, to)
		}
		defer approached()
		allowed := func(ctx context.Context) error {
			approached()
			err := r.still(sw)(ctx)
			unsent = unsent && err != nil
			return err
		}
		if err := c.Claim(ctx, r.still(sw)); err != nil {
			return errors.Join(locked, err)
		}
		c.Stored = r.fleet.Stream.Status().WithImported()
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
	case asked != nil && unsent && r.still(sw)(ctx) == nil:
		return fmt.Errorf("%w; %s does not answer, and has not been made writable", err, to.Name)
	case late:
		return fmt.Errorf("%w; %s may accept writes when it answers again: make it read-only", err, to.Name)
	}
	return fmt.Errorf("%s may already accept writes: %w: %w", to.Name, roster.ErrAgain, err)
}

// follow waits until the cluster follows the new source. From here on, the switch cannot be
// cancelled. If the wait takes too long, the switch ends, so that another switch can begin. The
// cluster still tries to follow the new source.
func (r *Runner) follow(ctx context.Context, sw *roster.Switch, to mysqlctl.Server) error {
	named := follows(r.fleet.Stream.Status(), to) // by an earlier link, which proves nothing now
	if err := r.fleet.Host.Follow(ctx, r.fleet.Store.During(sw).Keeper(), to); err != nil {
		return fmt.Errorf("%w: %w", roster.ErrAgain, err)
	}
	late := time.After(r.followTime)
	for {
		changed := r.fleet.Stream.Changed()
		if follows(r.fleet.Stream.Status(), to) && (!named || !r.fleet.Host.Link().Since.IsZero()) {
			break
		}
		link := r.fleet.Host.Link()
		if sw.Promoted && link.Address == to.Address() && link.Refusal == source.KindLostHistory {
			return errUnfollowed(sw) // waiting does not help, and would delay the attempt at another member
		}
		select {
		case <-changed:
		case <-time.After(fleet.LinkEvery): // a link that continues in the current file moves no boundary
		case <-late:
			return errUnfollowed(sw)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if sw.Promoted { // otherwise, the old source first becomes a replica
		if err := r.enableEvents(ctx, sw, to); err != nil {
			r.cfg.Log.Error("some scheduled events have not moved to the new source", "error", err)
		}
	}
	if err := r.fleet.Host.Hook(ctx, fleet.EventAfter, *sw); err != nil {
		r.cfg.Log.Error("the source was switched, but the hook after the switch failed", "error", err)
	}
	return nil
}

// errUnfollowed returns the error for a new source without a link.
func errUnfollowed(sw *roster.Switch) error {
	old := input.Shell(sw.From)
	err := fmt.Errorf("%s accepts writes, but kingbus does not follow it yet: see `kingbus status`", sw.To)
	if sw.Promoted { // the other tool, or the cluster, looks after the old source
		return err
	}
	err = fmt.Errorf("%w. Once it does, `kingbus server rejoin %s` makes the old source a replica", err, old)
	if !sw.SemiSync { // the new source confirms commits that another server would lack
		return err
	}
	err = fmt.Errorf("%w. Until then, its commits wait, unless it has a semi-sync replica of its own", err)
	if sw.Failover {
		return err
	}
	return fmt.Errorf("%w. Only without such a replica, `kingbus failover %s --force` returns to the old "+
		"source without losing confirmed commits. Do not turn semi-sync off before that", err, old)
}

// enableEvents enables the scheduled events of the new source. With semi-sync, its commits wait for
// kingbus, and perhaps for a replica. So both must be connected first.
func (r *Runner) enableEvents(ctx context.Context, sw *roster.Switch, source mysqlctl.Server) error {
	enabled, err := r.fleet.Now().Source.Events()
	if err == nil {
		err = r.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) error {
			if err := moveScheduler(ctx, r.fleet.Store.During(sw), c, source.UUID, enabled); err != nil {
				r.cfg.Log.Error("cannot start the event scheduler", "server", source.Name, "error", err)
			}
			return c.EnableEvents(ctx, enabled)
		})
	}
	if err != nil {
		return fmt.Errorf("%s is the source now. Some scheduled events have not moved to it: %w", source.Name, err)
	}
	return nil
}

func (r *Runner) attachOld(ctx context.Context, sw *roster.Switch, old, source mysqlctl.Server) error {
	err := r.rejoiner.AttachServer(ctx, old, false, r.still(sw))
	_, awaited := r.rejoiner.Awaited(old.Name)
	needsCopy := awaited && errors.Is(err, rejoin.ErrCrashed)
	if awaited && sw.Automatic && errors.Is(err, rejoin.ErrSurplus) { // it is fenced, and may need no operator
		err = fmt.Errorf("%s is the source now. The old source is read-only, but not a replica yet: %w; "+
			"`kingbus server list` shows whether kingbus rejoins it by itself", source.Name, rejoin.ErrSurplus)
	} else if needsCopy {
		err = fmt.Errorf("%s is the source now. The old source is read-only, and needs a copy: %w; "+
			"`kingbus server list` shows whether kingbus rebuilds it by itself", source.Name, rejoin.ErrCrashed)
	} else if err != nil {
		next := "`kingbus server rejoin " + input.Shell(old.Name) + "` tries again"
		if awaited {
			next = "kingbus tries again by itself, and `kingbus server list` shows the result"
		}
		if wire.LoginDenied(err) || wire.IsCode(err, wire.ErHostNotPrivileged) {
			next += ". " + health.PrepareAgain(source.Name+"="+source.Address(), old.Name+"="+old.Address())
		}
		err = fmt.Errorf("%s is the source now. The old source is not a replica yet: %w; %s", source.Name, err, next)
		if sw.Force && old.Maria() && errors.Is(err, rejoin.ErrSurplus) {
			err = fmt.Errorf("%w. If its disk was full, MariaDB has rolled them back, but still lists their GTIDs: "+
				"kill %s (kill -9), start it, and rejoin it", err, old.Name)
		} else if sw.Failover && !errors.Is(err, mysqlctl.ErrNotReceiving) {
			err = fmt.Errorf("%w. If %s still runs, kill it (kill -9): a normal stop would confirm commits "+
				"that only %[2]s has", err, old.Name)
		}
	}
	var others error // they concern the new source
	if crash := r.fleet.Now().Relaxed(source.UUID).Crash; crash.ID != "" {
		others = fmt.Errorf("%s: %s: see `kingbus check`", source.Name, crash.Finding(source.Name, source.Maria()).Text)
	}
	unaccepted := sw.Failover || !sw.Promoted && !overrulesSuspicion(sw)
	if remark := suspectRemark(r.fleet.Now(), source, old); remark != "" && unaccepted {
		others = errors.Join(others, errors.New(remark))
	}
	if found := r.fleet.Differing(source); len(found) > 0 && (sw.Failover || !sw.Overrules(health.RowsDiffer)) {
		others = errors.Join(others, fmt.Errorf("%s: %s: see `kingbus check`", source.Name, found[0].Text()))
	}
	if r.remarks.id == sw.ID {
		others = errors.Join(others, r.remarks.warning)
	}
	others = errors.Join(others, r.enableEvents(ctx, sw, source))
	sw.AwaitsCopy = needsCopy && others == nil
	return errors.Join(err, others)
}

// undo makes the old source writable again, and the new server a replica. Without the old source,
// no client can write. So undo is repeated until the old source answers, or until a failover
// begins.
func (r *Runner) undo(ctx context.Context, sw *roster.Switch, from, to mysqlctl.Server) error {
	err := r.fleet.Change(ctx, r.fleet.Dial, to, func(c mysqlctl.Conn) error { return r.dismiss(ctx, sw, c) })
	if err != nil {
		err = errors.Join(err, r.noteInterrupted(ctx, sw))
	}
	if refused := r.fleet.Host.Refollow(ctx, r.fleet.Store.During(sw).Keeper()); refused != nil {
		return fmt.Errorf("kingbus does not follow the old source again: %w: %w", roster.ErrAgain, refused)
	}
	if sw.Failover {
		return err
	}
	wrote := r.fleet.Change(ctx, r.fleet.Dial, from, func(c mysqlctl.Conn) error {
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
		return fmt.Errorf("the source is still read-only after a failed switch: %w: %w", roster.ErrAgain, wrote)
	}
	return err
}

var errEmergency = errors.New("the source has confirmed commits without kingbus in an emergency: " +
	"see `kingbus status`")

// afterEmergency returns an error if an automatic failover must not promote the server. The failover may have
// passed its fence before the emergency.
func (r *Runner) afterEmergency(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn) error {
	if !sw.Automatic {
		return nil
	}
	if r.fleet.Now().Source.Emergency {
		return errEmergency
	}
	marked, err := c.HasEmergencyMark(ctx)
	if marked {
		return errors.Join(errEmergency, r.fleet.Store.StoreEmergency(ctx))
	}
	return err
}

// stillWanted returns an error if the new server of a switch got the priority never during StepCheck. After that
// step, SetPriority refuses.
func stillWanted(to mysqlctl.Server) error {
	if to.Priority == mysqlctl.Never {
		return fmt.Errorf("the priority of %s was set to never", to.Name)
	}
	return nil
}

// follows reports whether a stream has stored something of a server. The previous source may have had the
// same server_id, so the address of a MariaDB counts, too.
func follows(st stream.Status, s mysqlctl.Server) bool {
	if source.NodeFollowed(st.Source).ID != "" && (st.Source.Host != s.Host || st.Source.Port != s.Port) {
		return false
	}
	return strings.EqualFold(mysqlctl.UUIDOf(st.Source), s.UUID) && st.SourceEnd.File != ""
}
