package detect

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
)

// A node that starts has not watched the source, however it has ended. Meanwhile, the source may have confirmed
// commits in a shutdown, and it may still confirm them in an emergency. So each node begins with watchReport.Paused.
// No automatic failover begins then, unless some node reports watchReport.Watched, as the others do in a rolling
// restart, or after the loss of one machine.

// resumeUnmanaged ends the pause if the cluster has no managed server, so that the first one begins without a doubt.
func (m *Monitor) resumeUnmanaged(ctx context.Context) {
	for m.fleet.Stream.CatchUp(ctx) != nil { // the settings of a node that starts may be old
		if !notify.Pause(ctx, time.Second) {
			return
		}
	}
	if servers, err := m.fleet.Now().Servers(); err == nil && len(servers) == 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.own.Paused = false
	}
}

// resumeWatch sets watchReport.Watched for each new watchdog, and ends the pause. Both need evidence that the source
// has confirmed nothing unseen: another node has watched, or kingbus has caught up.
func (m *Monitor) resumeWatch(ctx context.Context) {
	var next time.Time
	var tried uint64
	for wait := time.Second; notify.Pause(ctx, notify.Next(m.cfg.Every)); {
		m.mu.Lock()
		own, opened := m.own, m.opened
		m.mu.Unlock()
		if !own.Paused && (own.Watched || !own.Open) {
			continue
		}
		source, managed := m.fleet.LastSource()
		if !managed {
			continue
		}
		followed := m.fleet.Host.Link().Followed
		if !followed || opened != tried {
			next, wait, tried = time.Time{}, time.Second, opened
		}
		switch seen := m.seen(source.UUID); {
		case seen.Watched && seen.Crash && !own.Open, m.othersWatch(source.UUID):
			m.resume(source, opened)
		case followed && !time.Now().Before(next):
			if err := m.hasAllOf(ctx, source); err != nil {
				m.cfg.Log.Debug("cannot compare the binlog with the source", "server", source.Name, "error", err)
				next, wait = time.Now().Add(wait), min(2*wait, watchdogRetry)
				continue
			}
			m.resume(source, opened)
		}
	}
}

// resumeCrashed runs on the leader. It ends the doubt about a source that has returned, and that kingbus cannot
// follow, for example because its binlog is short. The result counts until the next link.
//
// A MariaDB forgets the mark of an emergency when it restarts, so only a link ends that doubt.
func (m *Monitor) resumeCrashed(ctx context.Context) {
	for wait := time.Second; notify.Pause(ctx, notify.Next(wait)); {
		source, wanted := m.watched()
		if !wanted || source.Maria() || m.fleet.Host.Link().Refusal == "" || !m.seen(source.UUID).unwatched() {
			wait = time.Second
			continue
		}
		epoch := m.fleet.Stream.Status().Epoch
		if crashed, err := m.hasOnlyCrashed(ctx, source); err != nil || !crashed {
			m.cfg.Log.Debug("the source does not show that it has only crashed", "server", source.Name, "error", err)
			wait = min(2*wait, fleet.SlowTime)
			continue
		}
		m.update(source.UUID, func(r *watchReport) { r.Paused, r.Watched, r.Epoch = false, true, epoch })
	}
}

// hasOnlyCrashed reports whether a source shows that it has confirmed nothing since the last link: it is read-only,
// has no mark of an emergency, and its binlog has a crash, but no normal stop.
func (m *Monitor) hasOnlyCrashed(ctx context.Context, source mysqlctl.Server) (crashed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	read := m.fleet.Stream.Status()
	if !strings.EqualFold(mysqlctl.UUIDOf(read.Source), source.UUID) || read.SourceEnd.File == "" {
		return false, nil
	}
	err = m.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) error { // one connection sees one process
		st, err := instance.Need(ctx, c, instance.Role|instance.Settings)
		if err != nil || !strings.EqualFold(st.UUID, source.UUID) || !st.ReadOnly || mysqlctl.ShowsEmergency(st) {
			return err
		}
		crashed, err = c.OnlyCrashedSince(ctx, read.SourceEnd.File)
		return err
	})
	return crashed, err
}

// unwatched reports whether the combined reports leave the doubt.
func (r watchReport) unwatched() bool { return r.Paused && !r.Watched }

// othersWatch reports whether another node has watched a source up to now.
func (m *Monitor) othersWatch(uuid string) bool {
	for _, r := range m.others.All() {
		if r != nil && r.UUID == uuid && r.Watched && r.Open {
			return true
		}
	}
	return false
}

// hasAllOf is caughtUp for a node whose settings may be old, and may name a former source.
func (m *Monitor) hasAllOf(ctx context.Context, source mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	if err := m.fleet.Stream.CatchUp(ctx); err != nil {
		return err
	}
	if now, _ := m.fleet.LastSource(); now != source {
		return fmt.Errorf("%s is no longer the source", source.Name)
	}
	return caughtUp(ctx, m.fleet, source)
}

// resume ends the pause of the watch. opened is Monitor.opened from before the evidence.
func (m *Monitor) resume(source mysqlctl.Server, opened uint64) {
	m.update(source.UUID, func(r *watchReport) { r.Paused, r.Watched = false, r.Open && m.opened == opened })
}

func unwatchedDoubt(f verdict.Facts, _ roster.Guarantee) string {
	if f.Unwatched {
		return "no node has watched it while kingbus was down"
	}
	return ""
}
