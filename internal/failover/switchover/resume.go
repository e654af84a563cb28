package switchover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/raftlog/meta"
)

// A promotion begins with STOP REPLICA, and a server does not show who has stopped it. If the step undo cannot
// reverse that stop, it sets roster.Record.Interrupted, and the leader tries again until it succeeds.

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
	if st.Replicating || sw.Stopped || halted(sw, st) != nil || errant { // an older leader may still be promoting it
		return c.Bar(ctx, r.still(sw))
	}
	if st.Channel == nil {
		return r.rejoiner.Connect(ctx, c, sw.To, false, r.still(sw))
	}
	return c.Reinstate(ctx, st.Channel, r.fleet.Host.Nodes(), r.still(sw))
}

// noteInterrupted records that dismiss has failed, if the switch may have stopped its new server.
func (r *Runner) noteInterrupted(ctx context.Context, sw *roster.Switch) error {
	promoting := slices.ContainsFunc(sw.Took, func(t roster.StepTime) bool { return t.Step == roster.StepPromote })
	if !promoting || sw.Stopped || r.fleet.Stream.Status().Node.Format < formats.Interrupted {
		return nil
	}
	return r.fleet.Store.During(sw).Put(ctx, roster.InterruptedPrefix+sw.To, meta.Encode(true))
}

func (u *upkeep) checkInterrupted(ctx context.Context, revision uint64) (done bool) {
	u.resumeInterrupted(dialer.NoWait(ctx), u.unchanged(revision)) // the fence of another server may be next
	return true
}

// resumeInterrupted starts the replicas that a failed promotion has stopped. It reports whether there was one.
func (u *upkeep) resumeInterrupted(ctx context.Context, allowed func(context.Context) error) bool {
	var group sync.WaitGroup
	var resumed atomic.Bool
	seen := u.fleet.Now()
	for _, s := range u.guardedReplicas() {
		if !seen.Of(s.Name).Interrupted {
			continue
		}
		group.Go(func() {
			err := u.fleet.Change(ctx, u.fleet.Dial, s, func(c mysqlctl.Conn) error { // a pool would keep the claim
				if err := c.Claim(ctx, allowed); err != nil {
					return err
				}
				st, err := c.State(ctx)
				if err != nil || !st.ReadOnly || !st.Channel.Stopped() {
					return err
				}
				if err = c.Reinstate(ctx, st.Channel, u.fleet.Host.Nodes(), allowed); err == nil {
					u.log.Info("started a replica that a failed switch had stopped", "server", s.Name)
					resumed.Store(true)
				}
				return err
			})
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
