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
		sw.Stopped = t != nil && !t.Applying && !r.fleet.Now().Of(l.Name).Interrupted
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

// receiveTime is how long a replica may receive nothing before it must connect to another node.
const receiveTime = time.Second

// receive waits until the new server has applied all transactions in set. The server may replicate
// from a node that no longer answers, and notice this late. Then receive connects it to this node.
func (r *Runner) receive(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn, set gtid.Set) error {
	var locks mysqlctl.Unlocker
	var first, backlog uint64
	for supply := (intake{}); ; {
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
		if blocked || !sw.Failover && st.Channel.Foreign() {
			continue
		}
		starves, err := supply.starves(st, set)
		if starves {
			err = r.feed(ctx, sw, c, st)
		}
		if err != nil {
			return err
		}
	}
}

// intake watches the receiver of the new server.
type intake struct {
	position string // at the last look
	moves    int
}

// starves reports whether the server must move to this node now. It moves a second time only for a new password,
// or to do without a CA that fails.
func (i *intake) starves(st instance.State, set gtid.Set) (bool, error) {
	missing, err := st.Unreceived(set)
	last := i.position
	i.position = st.Channel.ReadPosition()
	refused := st.Channel.Denied() || mysqlctl.FailsTLS(st.Channel)
	switch {
	case err != nil, missing.IsEmpty(), i.position != last, i.moves > 1, i.moves == 1 && !refused:
		return false, err
	case st.MariaDB() && st.Replicating && !missing.Equal(st.Lacks(set)): // a move would drop its relay log
		return false, nil
	}
	i.moves++
	return true, nil
}

// feed connects the new server to this node.
func (r *Runner) feed(ctx context.Context, sw *roster.Switch, c mysqlctl.Conn, st instance.State) error {
	r.cfg.Log.Info("the new source receives nothing; connecting it to this node", "server", sw.To)
	if mysqlctl.Movable(st) {
		return c.Move(ctx, r.fleet.Host.Here(), r.fleet.Host.Nodes(), r.still(sw))
	}
	return r.rejoiner.Connect(ctx, c, sw.To, true, r.still(sw))
}

// rollbackTime limits the wait of dropPartial.
const rollbackTime = 10 * time.Second

// dropPartial feeds a MySQL that has got a part of a transaction from the lost source itself. The rest never comes, so
// its promotion would wait a minute. A new connection rolls the part back. The failover goes on if that fails.
func (r *Runner) dropPartial(ctx context.Context, sw *roster.Switch, to fleet.Listed) {
	if to.Read().MariaDB() || !to.Read().Channel.Foreign() || sw.Stopped {
		return
	}
	err := r.fleet.Dial.On(ctx, to.Login(), func(c mysqlctl.Conn) error {
		if partial, err := c.InTransaction(ctx); err != nil || !partial {
			return err
		}
		if err := r.feed(ctx, sw, c, to.Read()); err != nil {
			return err
		}
		for end := time.Now().Add(rollbackTime); time.Now().Before(end); {
			if partial, err := c.InTransaction(ctx); err != nil || !partial {
				return err
			}
		}
		return errors.New("it has not rolled back in time")
	})
	if err != nil && ctx.Err() == nil {
		r.cfg.Log.Warn("cannot end a partial transaction of the new source", "server", sw.To, "error", err)
	}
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
			Servers: []string{sw.To},
			Cause:   sw.To + " was blocked by " + b.String(), Next: "if that was a backup, run it again",
		}
		if b.Lacks != "" {
			e.Next += ". To see which session has a lock, kingbus needs " + b.Lacks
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
