package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// promotedEvery is the time between two looks for a server that another tool has promoted.
const promotedEvery = time.Second

// followPromoted follows the server that another tool has promoted, once it was seen twice in a row.
func (u *upkeep) followPromoted(ctx context.Context, _ uint64) (done bool) {
	last := u.seen
	choice, err := u.fleet.Promoted(ctx)
	u.seen = choice.Name
	if err != nil || u.seen == "" || u.seen != last {
		return true
	}
	if choice.Secondary {
		err = u.followSecondary(ctx, last)
	} else {
		want := roster.Switch{To: last, Promoted: true, Automatic: true, Seconds: roster.FailoverTime.Seconds()}
		_, err = NewCommands(u.fleet).Start(ctx, want, u.now())
	}
	if err != nil && ctx.Err() == nil {
		u.log.Warn("cannot follow the promoted server yet", "server", last, "error", err)
	}
	u.seen = ""
	return true
}

// followSecondary reads from a secondary until kingbus can continue at the primary. This is no switch, because the
// hook of a switch would lead applications to a read-only server.
func (u *upkeep) followSecondary(ctx context.Context, name string) error {
	s, err := u.fleet.IdleReplica(ctx, name)
	if err != nil || u.fleet.Host.Link().Stopped {
		return err
	}
	u.log.Info("the binlog of the primary begins too late; reading the missing part from a secondary", "server", name)
	return u.fleet.Host.Follow(meta.Automatic(ctx), u.fleet.Store.Keeper(), s)
}

// checkPromoted is StepCheck for a server that another tool has promoted.
func (r *Runner) checkPromoted(ctx context.Context, sw *roster.Switch, now *roster.Roster) error {
	to, err := now.Server(sw.To)
	if err != nil {
		return err
	}
	return r.promoted(ctx, sw, to)
}
