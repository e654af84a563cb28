package detect

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
)

// endedAt is when this node has first known that the process of the source with a UUID has ended.
type endedAt struct {
	uuid string
	at   time.Time
}

// endingOf returns how the source with a UUID has ended. seen must be older than now, because a shutdown leaves the
// reports when it is stored.
func endingOf(seen watchReport, now *roster.Roster, uuid string) verdict.Ending {
	switch stop, stopped := now.Source.Shutdown(uuid); {
	case seen.Shutdown, stopped && !stop.Read:
		return verdict.EndShutdown
	case stopped:
		return verdict.EndRead
	case seen.Crash:
		return verdict.EndCrash
	}
	return verdict.EndUnknown
}

// timeEnding keeps the clock of verdict.Facts.Ended. It runs on each node, so a change of the leader does not prolong
// the wait for the source. Only a link resets the clock, so neither does a server that crashes again at each start.
func (m *Monitor) timeEnding(ctx context.Context) {
	for notify.Pause(ctx, notify.Next(m.cfg.Every)) {
		source, _ := m.fleet.LastSource()
		seen := m.seen(source.UUID)
		switch last := m.ended.Load(); {
		case last != nil && (last.uuid != source.UUID || linked(m.fleet.Host.Link(), seen)):
			m.ended.Store(nil)
		case last == nil && endingOf(seen, m.fleet.Now(), source.UUID) != verdict.EndUnknown:
			m.ended.Store(&endedAt{source.UUID, time.Now()})
		}
	}
}

// endedFor returns verdict.Facts.Ended.
func (m *Monitor) endedFor(uuid string) time.Duration {
	if last := m.ended.Load(); last != nil && last.uuid == uuid {
		return time.Since(last.at)
	}
	return 0
}

// AwaitsReturn reports whether an automatic failover must not take a suspect replica yet.
func (m *Monitor) AwaitsReturn() bool {
	f := m.Facts()
	f.Linked = false // the failover knows better
	return f.ReturnLeft() > 0
}
