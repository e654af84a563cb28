package detect

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
)

// MySQL confirms the commits that wait for kingbus when it is stopped normally without a link. So each
// node keeps a watchdog at a managed source, and stores a shutdown in the settings of the cluster. No
// automatic failover begins until the leader has settled it.

// Watchdog is a *mysqlctl.Watchdog.
type Watchdog interface {
	Wait(ctx context.Context) verdict.Ending
	Started() string
	Close()
}

const (
	// watchdogRetry is the longest pause after failed logins of a watchdog.
	watchdogRetry = 10 * time.Minute
	// crashAge is the age from which a link that goes on outdates the last watchdog. The report of a link can
	// be older than a crash.
	crashAge = 10 * time.Second
	// holdTime is how long a watchdog keeps its idle session in a shutdown. MySQL ends the link only after
	// its other sessions, so the link is quiet by then: see source.Status.Drained.
	holdTime = time.Second
)

// watch keeps a watchdog at the source until ctx ends. It logs in while the leader has a link. Without a
// link, it logs in once when the source has changed, and once when a watchdog has ended: KILL of both
// sessions looks like a crash. See also awaitsRestart.
func (m *Monitor) watch(ctx context.Context) {
	var last mysqlctl.Server
	var next, ended time.Time
	wait, reopen := time.Second, false
	for ; ctx.Err() == nil; notify.Pause(ctx, notify.Next(m.cfg.Every)) {
		source, wanted := m.watched()
		if source.Name == "" {
			continue
		}
		link := m.fleet.Host.Link()
		// A silent link outdates nothing. After a power loss, it can last until the machine's node has started again.
		if linked(link, m.seen(source.UUID)) && time.Since(ended) > crashAge {
			m.update(source.UUID, func(r *watchReport) { r.Crash, r.Watched = false, false })
		}
		due := link.Followed || reopen
		if m.awaitsRestart() {
			due, wait = true, time.Second
		}
		if !due { // the next link may be to a server that has restarted
			next, wait = time.Time{}, time.Second
		}
		if !wanted || source == last && (!due || time.Now().Before(next)) {
			continue
		}
		if source != last {
			last, wait = source, time.Second
		}
		began := time.Now()
		err := m.observe(ctx, source)
		if reopen = err == nil; !reopen {
			m.cfg.Log.Debug("cannot watch the source for a shutdown", "server", source.Name, "error", err)
			next, wait = time.Now().Add(wait), min(2*wait, watchdogRetry)
			continue
		}
		ended, wait = time.Now(), time.Second
		next = began.Add(wait)
	}
}

// awaitsRestart reports whether this node has seen a crash, and knows no leader. No link can outdate the crash
// then, but an operator may start and open the source for an emergency.
func (m *Monitor) awaitsRestart() bool {
	own := m.report()
	return own != nil && own.Crash && m.fleet.Stream.Status().Node.LeaderID == 0
}

// watched returns the source, and whether it needs a watchdog.
func (m *Monitor) watched() (source mysqlctl.Server, wanted bool) {
	source, managed := m.fleet.LastSource()
	source.Priority = "" // a change of it must not interrupt the watch
	return source, managed && m.needsWatchdog(source)
}

func (m *Monitor) needsWatchdog(source mysqlctl.Server) bool {
	return source.Unguarded == "" && m.fleet.Host.Variables().Failover != variable.FailoverFollow
}

// observe opens a watchdog, and reports how it ends. It returns an error if the watchdog cannot be opened.
func (m *Monitor) observe(ctx context.Context, source mysqlctl.Server) error {
	ctx, cancel := context.WithCancel(ctx)
	clock := newEpochClock(func() uint64 { return m.fleet.Stream.Status().Epoch }, m.cfg.Every)
	done := make(chan struct{})
	defer func() { cancel(); <-done }()
	go func() {
		defer close(done)
		defer cancel()
		for notify.Pause(ctx, notify.Next(m.cfg.Every)) {
			if now, wanted := m.watched(); !wanted || now != source {
				return
			}
			clock.tick()
		}
	}()
	w, direct, err := m.cfg.Watchdog(ctx, source)
	if err != nil {
		return err
	}
	m.update(source.UUID, func(r *watchReport) {
		r.Open, r.Direct, r.Crash, r.Watched = true, direct, false, false
		m.opened++
	})
	ending := w.Wait(ctx)
	epoch := clock.read()
	for ending == verdict.EndSession {
		next := m.renew(ctx, source, w)
		if next == nil {
			ending = w.Wait(ctx) // the other session decides
			break
		}
		w.Close()
		w, ending = next, next.Wait(ctx)
		epoch = clock.read()
	}
	m.update(source.UUID, func(r *watchReport) {
		r.Epoch, r.Watched = epoch, r.Watched && ctx.Err() == nil
		r.Open, r.Direct, r.Crash, r.Shutdown = false, false, ending == verdict.EndCrash, ending == verdict.EndShutdown
	})
	if ending == verdict.EndShutdown {
		m.cfg.Log.Warn("the source is shutting down, or has ended a session of kingbus", "server", source.Name)
		notify.Pause(ctx, holdTime)
	}
	w.Close()
	if ending == verdict.EndShutdown {
		m.storeShutdown(ctx, source.UUID)
	}
	return nil
}

// renew returns another watchdog at the same process of the source, or nil. A server that is shutting down
// accepts no login, so somebody has only killed a session of the old watchdog.
func (m *Monitor) renew(ctx context.Context, source mysqlctl.Server, old Watchdog) Watchdog {
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	w, direct, err := m.cfg.Watchdog(ctx, source)
	if err != nil {
		return nil
	}
	if !direct || w.Started() == "" || w.Started() != old.Started() {
		w.Close()
		return nil
	}
	m.cfg.Log.Debug("a session that watches the source was killed, and is replaced", "server", source.Name)
	return w
}
