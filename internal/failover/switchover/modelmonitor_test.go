package switchover

import (
	"context"
	"slices"
	"strconv"
	"time"

	"kingbus/internal/failover/binlogsync"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// monitorEvery is longer than in a node, which saves a quarter of the model's CPU time.
const monitorEvery = time.Second

// boot starts the Monitors of all members. The members forget their reports and their link, as in a
// restart of all nodes.
func (w *world) boot(ctx context.Context) {
	for _, m := range w.members {
		m.boot(ctx)
	}
}

func (m *member) boot(ctx context.Context) {
	if m.halt != nil {
		m.halt()
	}
	m.linked, m.unlinked, m.drained = nil, time.Now(), time.Time{}
	m.closed, m.heard, m.said, m.reports = false, false, detect.ReachReport{}, &meta.Reports{}
	servers := fleet.New(m, m.runner.fleet.Host, m.dialSteady)
	servers.Binlog, servers.BeforeEnd = m.w.readBinlog, m.w.beforeEnd
	monitor := detect.NewMonitor(detect.MonitorConfig{
		Fleet: servers, Attempt: m.runner.cfg.Attempt,
		Reports: m.reports, Log: m.runner.cfg.Log, ReportNow: m.report,
		Watchdog: m.watchdog, Every: monitorEvery,
	})
	life, halt := context.WithCancel(ctx)
	m.monitor, m.halt = monitor, halt
	m.w.group.Go(func() { _ = monitor.Run(life) })
	syncs := binlogsync.Keeper{
		Fleet: servers, Monitor: monitor, Archive: vault{m.w}, Voters: m.w.voters, Log: m.runner.cfg.Log,
	}
	m.w.group.Go(func() {
		defer servers.Close() // the monitor may have ended first
		_ = syncs.Run(life)
	})
}

// dialSteady connects the Monitor. It sends so many statements that lost answers would keep the
// leader cut off from the servers most of the time.
func (m *member) dialSteady(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
	c, err := m.w.dial(m, "monitor")(ctx, s)
	if l, ok := c.(*line); ok {
		l.steady = true
	}
	return c, err
}

// report sends the report of the member to the members that it reaches.
func (m *member) report() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	own := m.reports.Own()
	for _, other := range m.w.members {
		if other == m || m.cut || other.cut {
			continue
		}
		if err := other.reports.Receive(m.name, own); err != nil {
			m.w.failed("%w", err)
		}
	}
}

// objection asks the Monitor. It records the verdict if there is no objection.
func (m *member) objection() error {
	var monitor *detect.Monitor
	m.w.locked(func() { monitor = m.monitor })
	if err := monitor.Objection(); err != nil {
		return err
	}
	said := monitor.Verdict().Loss.Code
	m.w.locked(func() { m.w.said = said })
	return nil
}

// session is the watchdog of a member at a server.
type session struct {
	*line
	ended chan verdict.Ending
}

func (m *member) watchdog(ctx context.Context, server mysqlctl.Server) (detect.Watchdog, bool, error) {
	m.awake()
	c, err := m.w.dial(m, "watchdog")(ctx, server)
	if err != nil {
		return nil, false, err
	}
	s := &session{c.(*line), make(chan verdict.Ending, 1)}
	m.w.locked(func() { s.to.watchdogs = append(s.to.watchdogs, s) })
	return s, true, nil
}

// Wait implements watchdog. A server that is silent for answerTime ends the session.
func (s *session) Wait(ctx context.Context) verdict.Ending {
	defer s.from.awake()
	for heard := time.Now(); time.Since(heard) < answerTime; {
		select {
		case ending := <-s.ended:
			if ending == verdict.EndSession { // the other session stays open
				s.ended <- verdict.EndShutdown
			}
			return ending
		case <-ctx.Done():
			return verdict.EndUnknown
		case <-time.After(2 * time.Second):
		}
		s.to.w.locked(func() {
			if !s.to.cut[s.from] && slices.Contains(s.to.watchdogs, s) {
				heard = time.Now()
			}
		})
	}
	return verdict.EndUnknown
}

// Started implements watchdog.
func (s *session) Started() string { return strconv.Itoa(s.life) }

// Close implements watchdog.
func (s *session) Close() {
	s.to.w.locked(func() {
		s.to.watchdogs = slices.DeleteFunc(s.to.watchdogs, func(other *session) bool { return other == s })
	})
}

// tell ends the sessions of all watchdogs. It reports whether a member has seen the ending, and can
// tell the others.
func (m *machine) tell(ending verdict.Ending) (seen bool) {
	for _, s := range m.watchdogs {
		if !m.cut[s.from] {
			s.ended <- ending
			seen = seen || !s.from.cut
		}
	}
	if seen && ending != verdict.EndUnknown {
		m.endSeen = time.Now()
	}
	m.watchdogs = nil
	return seen
}
