package switchover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/raftlog/meta"
)

// A promotion stops replication, persists semi-sync, and removes the channel. A server does not show who has done
// that. If the step undo cannot reverse it, it sets roster.Record.Interrupted, and the leader tries again until it
// succeeds.

// dismiss makes the new server of a failed switch a replica again, as far as it was one.
func (r *Runner) dismiss(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn) error {
	if err := c.Claim(ctx, r.still(sw)); err != nil {
		return errors.Join(err, c.Bar(ctx, r.still(sw)))
	}
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	errant := sw.Overrules(health.ErrantTransactions) && st.Channel == nil
	switch {
	case st.Replicating && st.SemiSync && sw.SemiSync && promoting(sw): // it has restarted within the promotion
	case st.Replicating || sw.Stopped || halted(sw, st) != nil || errant: // an older leader may still be promoting it
		err := c.Bar(ctx, r.still(sw))
		if err == nil && sw.SemiSync && promoting(sw) {
			err = c.SemiSyncOff(ctx, r.still(sw))
		}
		return err
	case st.Channel == nil:
		return r.rejoiner.Connect(ctx, c, sw.To, false, r.still(sw))
	}
	return c.Reinstate(ctx, st.Channel, r.fleet.Host.Nodes(), r.still(sw))
}

// promoting reports whether a failed switch has begun its promotion.
func promoting(sw *roster.Switch) bool {
	return slices.ContainsFunc(sw.Took, func(t roster.StepTime) bool { return t.Step == roster.StepPromote })
}

// noteInterrupted records that dismiss has failed, if the switch may have stopped its new server.
func (r *Runner) noteInterrupted(ctx context.Context, sw *roster.Switch) error {
	if !promoting(sw) || sw.Stopped {
		return nil
	}
	return r.fleet.Store.During(sw).Put(ctx, roster.InterruptedPrefix+sw.To, meta.Encode(true))
}

func (u *upkeep) checkInterrupted(ctx context.Context, revision uint64) (done bool) {
	u.resumeInterrupted(dialer.NoWait(ctx), u.unchanged(revision)) // the fence of another server may be next
	return true
}

// resumeInterrupted calls resume for each server with the record. It reports whether it has changed one.
func (u *upkeep) resumeInterrupted(ctx context.Context, allowed func(context.Context) error) bool {
	var group sync.WaitGroup
	var resumed atomic.Bool
	seen := u.fleet.Now()
	for _, s := range u.guardedReplicas() {
		if !seen.Of(s.Name).Interrupted {
			continue
		}
		group.Go(func() {
			changed, err := u.resume(ctx, s, allowed)
			if changed && err == nil {
				u.log.Info("a server replicates again after its failed promotion", "server", s.Name)
				resumed.Store(true)
			}
			if err == nil {
				err = u.fleet.Store.PutIf(ctx, roster.InterruptedPrefix+s.Name, nil,
					func(now *roster.Roster) bool { return now.Same(seen, roster.SwitchKey) })
			}
			if err != nil {
				u.log.Debug("cannot start a replica after a failed switch; retrying", "server", s.Name, "error", err)
			}
		})
	}
	group.Wait()
	return resumed.Load()
}

// resume reverses what a failed promotion has left at a server. A restart starts its channel, if it still has one, but
// the applier then waits for semi-sync. resume returns no error for a server that it leaves to an operator.
func (u *upkeep) resume(
	ctx context.Context, s mysqlctl.Server, allowed func(context.Context) error,
) (changed bool, _ error) {
	err := u.fleet.Change(ctx, u.fleet.Dial, s, func(c mysqlctl.Conn) error { // a pool would keep the claim
		if err := c.Claim(ctx, allowed); err != nil {
			return err
		}
		st, err := c.State(ctx)
		switch {
		case err == nil && !st.ReadOnly && u.fleet.Now().Of(s.Name).Unfenced:
			return errors.New("it is not fenced yet")
		case err != nil || !st.ReadOnly:
			return err
		case st.Channel == nil && (st.UUID != s.UUID || st.Executed.IsEmpty()): // an operator is replacing its data
			return nil
		case st.Channel == nil: // it may have been writable, so it needs the checks of a rejoin
			changed = true
			return u.rejoiner.AttachServer(ctx, s, false, func(ctx context.Context) error {
				err := allowed(ctx)
				if errors.Is(err, roster.ErrChanged) { // its new account also changes the settings
					_, err = u.fleet.IdleReplica(ctx, s.Name)
				}
				return err
			})
		case st.Channel.Stopped(), st.Replicating && st.SemiSync:
			changed = true
			return c.Reinstate(ctx, st.Channel, u.fleet.Host.Nodes(), allowed)
		}
		return c.SemiSyncOff(ctx, allowed)
	})
	if rejoin.NeedsOperator(err) {
		u.log.Warn("cannot make a server a replica after its failed promotion", "server", s.Name, "error", err)
		return false, nil
	}
	return changed, err
}
