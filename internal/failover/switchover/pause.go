package switchover

import (
	"context"
	"encoding/json"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/raftlog/meta"
)

// Automatic failover is paused while the settings have PauseKey. The value has the remaining time, and no date,
// so the clocks of the nodes may be wrong. Each node counts from the moment at which it sees a value. The first
// one that has counted pauseStep stores the rest. So restarts can make a pause longer, but never shorter.
const (
	// MaxPause is the longest pause.
	MaxPause = 7 * 24 * time.Hour

	pauseStep   = time.Minute
	pauseFormat = 7 // an older leader would ignore the pause
)

// storedPause is the value of PauseKey.
type storedPause struct {
	// ID is random, and new for each command.
	ID   string        `json:"id"`
	Left time.Duration `json:"left"`
}

// seenPause is a value of PauseKey, and when this node first saw it.
type seenPause struct {
	storedPause
	at time.Time
}

// countPause counts pauses down, and ends them. It runs on each node.
func (m *Monitor) countPause(ctx context.Context) {
	seen := &seenPause{}
	for ctx.Err() == nil {
		now := m.fleet.Now()
		pause := now.Pause
		if pause != seen.storedPause {
			seen = &seenPause{pause, time.Now()}
			m.seenPause.Store(seen)
		}
		if !now.Paused() {
			if _, err := m.fleet.Store.Await(ctx, now.Revision); err != nil {
				return // closing, or failed
			}
			continue
		}
		if passed := time.Since(seen.at); passed >= min(pause.Left, pauseStep) {
			var rest json.RawMessage
			if passed < pause.Left {
				rest = meta.Encode(storedPause{ID: pause.ID, Left: pause.Left - passed})
			}
			limited, cancel := context.WithTimeout(ctx, slowTime)
			err := m.fleet.Store.Replace(limited, now, PauseKey, rest)
			cancel()
			if err == nil {
				continue
			}
			m.cfg.Log.Debug("cannot store the rest of the failover pause", "error", err)
		}
		notify.Pause(ctx, notify.Next(reachEvery))
	}
}

// pauseLeft returns the rest of the pause in whole seconds. It is 0 only if there is no pause.
func (m *Monitor) pauseLeft(now *Roster) time.Duration {
	if !now.Paused() {
		return 0
	}
	left := now.Pause.Left
	if seen := m.seenPause.Load(); seen != nil && seen.storedPause == now.Pause {
		left -= time.Since(seen.at)
	}
	return max(time.Second, left.Round(time.Second))
}

// ReadPause decodes a value of PauseKey. id is "" if there is none.
func ReadPause(value json.RawMessage) (id string, left time.Duration) {
	var p storedPause
	lenient(value, &p)
	return p.ID, p.Left
}

// Paused reports whether automatic failover is paused.
func (r *Roster) Paused() bool { return r.Values[PauseKey] != nil }
