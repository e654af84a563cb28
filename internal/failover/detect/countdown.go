package detect

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// pauseStep is the time after which a node stores the rest of a pause.
const pauseStep = time.Minute

// countdown is the clock of one node for a pause of automatic failover.
type countdown struct {
	fleet *fleet.Fleet
	log   *slog.Logger
	seen  atomic.Pointer[seenPause]
}

// seenPause is a value of PauseKey, and when this node first saw it.
type seenPause struct {
	roster.Pause
	at time.Time
}

func (s *seenPause) is(p roster.Pause) bool { return s.ID == p.ID && s.Left == p.Left }

// countPause counts pauses down, and ends them. It runs on each node.
func (c *countdown) countPause(ctx context.Context) {
	seen := &seenPause{}
	for ctx.Err() == nil {
		now := c.fleet.Now()
		pause := now.Pause
		if !seen.is(pause) {
			seen = &seenPause{pause, time.Now()}
			c.seen.Store(seen)
		}
		if !now.Paused() {
			if _, err := c.fleet.Store.Await(ctx, now.Revision); err != nil {
				return // closing, or failed
			}
			continue
		}
		if passed := time.Since(seen.at); passed >= min(pause.Left, pauseStep) {
			var rest json.RawMessage
			if passed < pause.Left {
				pause.Left -= passed
				rest = meta.Encode(pause)
			}
			limited, cancel := context.WithTimeout(ctx, fleet.SlowTime)
			err := c.fleet.Store.Replace(limited, now, roster.PauseKey, rest)
			cancel()
			if err == nil {
				continue
			}
			c.log.Debug("cannot store the rest of the failover pause", "error", err)
		}
		notify.Pause(ctx, notify.Next(fleet.LinkEvery))
	}
}

// pauseLeft returns the rest of the pause in whole seconds. It is 0 only if there is no pause.
func (c *countdown) pauseLeft(now *roster.Roster) time.Duration {
	if !now.Paused() {
		return 0
	}
	left := now.Pause.Left
	if seen := c.seen.Load(); seen != nil && seen.is(now.Pause) {
		left -= time.Since(seen.at)
	}
	return max(time.Second, left.Round(time.Second))
}
