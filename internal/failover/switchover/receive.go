package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/journal"
)

// This file has the wait for the new server of a switch, and what a failover does about its locks.

// enlist begins the wait of a failover. It starts a stopped replication only if the operator has asked for that.
func (r *Runner) enlist(ctx context.Context, sw *roster.Switch, l fleet.Listed) error {
	r.report(sw, new(l.Read().Lacks(r.fleet.Stream.Status().Executed).Count()), nil)
	t := l.Read().Channel.Threads()
	if t == nil || l.Read().Replicating || !sw.Overrules(health.Replication) {
		sw.Stopped = t != nil && !t.Applying
		return nil
	}
	return r.fleet.Change(ctx, r.fleet.Dial, l.Login(), func(c mysqlctl.Conn) error {
		return c.StartReplica(ctx, r.still(sw))
	})
}

// halted returns an error if an operator or an error has stopped the applier of the new server. kingbus itself
// stops both threads, and another leader may have done that in a step after the check.
func halted(sw *roster.Switch, st instance.State) error {
	switch t := st.Channel.Threads(); {
	case t == nil || t.Applying:
	case t.ApplierError != "":
		return fmt.Errorf("its applier has stopped with %s. Remove the cause that SHOW REPLICA STATUS names there, "+
			"or choose another server", t.ApplierError)
	case t.Receiving || sw.Step == roster.StepCheck || sw.Stopped:
		sw.Stopped = true
		return sw.Offer(errors.New("its applier was stopped"), sw.To, health.Replication)
	}
	return nil
}

// dismiss makes the new server of a failed switch a replica again, as far as it was one.
func (r *Runner) dismiss(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn) error {
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	errant := sw.Overrules(health.ErrantTransactions) && st.Channel == nil
	if st.Replicating || sw.Stopped || halted(sw, st) != nil || errant { // another leader may still be promoting it
		return c.Bar(ctx, r.still(sw))
	}
	if !st.Channel.Foreign() {
		return r.rejoiner.Connect(ctx, c, sw.To, false, r.still(sw))
	}
	if err := c.Bar(ctx, r.still(sw)); err != nil {
		return err
	}
	if err := c.SemiSyncOff(ctx, r.still(sw)); err != nil {
		return err
	}
	return c.StartReplica(ctx, r.still(sw))
}

// receiveTime is how long a replica may receive nothing before it must connect to another node.
const receiveTime = time.Second

// receive waits until the new server has applied all transactions in set. The server may replicate
// from a node that no longer answers, and notice this late. Then receive connects it to this node.
func (r *Runner) receive(
	ctx context.Context, sw *roster.Switch, c mysqlctl.Conn, to mysqlctl.Server, set gtid.Set,
) error {
	var locks mysqlctl.Unlocker
	var first, backlog uint64
	for last, moved := (gtid.Set{}), false; ; {
		err := c.Await(ctx, set, min(receiveTime, r.left(sw)))
		if !errors.Is(err, mysqlctl.ErrLags) || r.left(sw) <= 0 {
			return err
		}
		st, err := c.State(ctx)
		if err != nil {
			return err
		}
		left := st.Lacks(set).Count()
		first = max(first, left)
		sw.Advances, backlog = left < backlog && left <= first-first/4, left
		r.report(sw, new(backlog), nil)
		if err := halted(sw, st); err != nil {
			return err
		}
		if st.MariaDB() && st.Channel == nil && sw.Overrules(health.ErrantTransactions) {
			return fleet.ErrNoPosition
		}
		blocked, err := r.unlock(ctx, sw, c, &locks)
		if err != nil && !errors.Is(err, mysqlctl.ErrSpared) { // the session may end in time
			return err
		}
		// In a switchover, another server's replica keeps its channel: no trial runs while writes are refused.
		if moved || blocked || !sw.Failover && st.Channel.Foreign() {
			continue
		}
		received, err := c.Received(ctx, set)
		if err != nil {
			return err
		}
		moved, last = !received.ContainsSet(set) && received.Equal(last), received
		if moved {
			if err := r.feed(ctx, sw, c, to); err != nil {
				return err
			}
		}
	}
}

// feed connects the new server to this node.
func (r *Runner) feed(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn, to mysqlctl.Server) error {
	r.cfg.Log.Info("the new source receives nothing; connecting it to this node", "server", to.Name)
	return r.rejoiner.Connect(ctx, c, to.Name, true, r.still(sw))
}

// unlock ends sessions that block the new server of a failover, and reports whether it was blocked. A
// switchover ends none.
func (r *Runner) unlock(
	ctx context.Context, sw *roster.Switch, c mysqlctl.Conn, locks *mysqlctl.Unlocker,
) (blocked bool, _ error) {
	if !sw.Failover {
		return false, nil
	}
	st, err := instance.Read(ctx, c, mysqlctl.LockParts)
	if err != nil {
		return false, err
	}
	b := st.Block
	ended, err := locks.End(ctx, c, st, r.still(sw))
	if len(ended) > 0 {
		e := journal.Event{
			Kind: journal.SessionsEnded, What: "the failover has ended " + instance.Names(ended) + " at " + sw.To,
			Cause: sw.To + " was blocked by " + b.String(), Next: "if that was a backup, run it again",
		}
		if b.Lacks != "" {
			e.Next += ". To see who holds a lock, kingbus needs " + b.Lacks
		}
		r.cfg.Log.Warn("ended sessions that block the failover", "server", sw.To, "sessions", fmt.Sprint(ended),
			"lock", b.Lock, "certain", b.Certain)
		r.cfg.Note(ctx, e)
	}
	if errors.Is(err, mysqlctl.ErrSpared) {
		err = fmt.Errorf("a %s blocks it, and %w", b.Lock, err)
		r.report(sw, nil, err)
	}
	return b.Lock != "", err
}

// unlockRounds limits unlockAll. They are enough for 16,000 sessions that may hold a lock.
const unlockRounds = 16

// unlockAll calls unlock until the server is free.
func (r *Runner) unlockAll(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn) error {
	var locks mysqlctl.Unlocker
	for range unlockRounds {
		if blocked, err := r.unlock(ctx, sw, c, &locks); err != nil || !blocked {
			return err
		}
		notify.Pause(ctx, receiveTime/5)
	}
	return nil
}

// withBlock adds to the error of a server that has not caught up what blocks it, if anything does.
func (r *Runner) withBlock(ctx context.Context, to mysqlctl.Server, late error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fleet.CheckTime)
	defer cancel()
	var blocked error
	_ = r.fleet.Dial.On(ctx, to, func(c mysqlctl.Conn) error { // late is the error that matters
		st, err := instance.Read(ctx, c, instance.Channels|instance.Locks)
		if st.Block.Lock != "" {
			blocked = fmt.Errorf("%w. It is blocked by %s", late, st.Block)
		}
		return err
	})
	return cmp.Or(blocked, late)
}
