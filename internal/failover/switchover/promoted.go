package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/roster"
)

// promotedEvery is the time between two looks for a server that another tool has promoted.
const promotedEvery = time.Second

// followPromoted follows the server that another tool has promoted, once it was seen twice in a row.
func (u *upkeep) followPromoted(ctx context.Context, _ uint64) (done bool) {
	last := u.seen
	var err error
	if u.seen, err = u.fleet.Promoted(ctx); err != nil || u.seen == "" || u.seen != last {
		return true
	}
	want := roster.Switch{To: last, Promoted: true, Automatic: true, Seconds: roster.FailoverTime.Seconds()}
	if _, err := NewCommands(u.fleet).Start(ctx, want, u.now()); err != nil && ctx.Err() == nil {
		u.log.Warn("cannot follow the promoted server yet", "server", last, "error", err)
	}
	u.seen = ""
	return true
}
