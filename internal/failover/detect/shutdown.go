package detect

import (
	"context"
	"crypto/rand"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// storeShutdown tries until the settings have the shutdown, or until ctx ends.
func (m *Monitor) storeShutdown(ctx context.Context, uuid string) {
	value := meta.Encode(roster.Shutdown{UUID: uuid, ID: rand.Text()})
	isSource := func(*roster.Roster) bool {
		source, _ := m.fleet.LastSource()
		return source.UUID == uuid
	}
	for m.fleet.Store.PutIf(ctx, roster.ShutdownKey, value, isSource) != nil && notify.Pause(ctx, fleet.LinkEvery) {
	}
	m.update(uuid, func(r *watchReport) { r.Shutdown = false })
}

// noteDrained runs on the leader. It marks a shutdown as read if the link has outlived it. A failover waits for that.
func (m *Monitor) noteDrained(ctx context.Context) {
	var began time.Time // when this node learned of the shutdown
	for notify.Pause(ctx, notify.Next(m.cfg.Every)) {
		source, managed := m.fleet.LastSource()
		if !managed {
			continue
		}
		reported, seen := m.seen(source.UUID).Shutdown, m.fleet.Now()
		stop, stored := seen.Source.Shutdown(source.UUID)
		if !reported && !stored {
			began = time.Time{}
		} else if began.IsZero() {
			began = time.Now()
		}
		if !stored || !m.fleet.Host.Link().Drained.After(began) {
			continue
		}
		stop.Read = true
		if err := m.fleet.Store.Replace(ctx, seen, roster.ShutdownKey, meta.Encode(stop)); err != nil {
			m.cfg.Log.Debug("cannot store that kingbus has read the whole binlog", "server", source.Name, "error", err)
		}
	}
}

func shutdownDoubt(f verdict.Facts, _ roster.Guarantee) string {
	if f.Ending == verdict.EndShutdown || f.Ending == verdict.EndRead {
		return "it was stopped normally"
	}
	return ""
}

func unseenDoubt(f verdict.Facts, _ roster.Guarantee) string {
	if f.Ending == verdict.EndUnknown {
		return "no node has seen it crash"
	}
	return ""
}

func runsAgain(_ context.Context, r review) (bool, error) {
	_, stored := r.seen.Source.Shutdown(r.source.UUID)
	return stored && !r.link.Since.IsZero(), nil
}

func endShutdown(ctx context.Context, r review) error {
	return r.m.fleet.Store.Replace(ctx, r.seen, roster.ShutdownKey, nil)
}
