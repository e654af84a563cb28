package detect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/replication/source"
)

// LifeCheck asks a source at its managed address, during one loss of the link. The zero value is ready to
// use.
type LifeCheck struct {
	err error // of the last login
	at  time.Time
}

// errAnswers is returned for a source that kingbus cannot follow, but that answers at its managed address.
var errAnswers = errors.New("the source is not replaced")

// noteAnswer puts the result of Alive into this node's report. An answer counts until the link is back,
// and at most for fleet.SlowTime, because nothing asks the source once this node no longer leads.
func (m *Monitor) noteAnswer(source mysqlctl.Server, answers bool) {
	m.update(source.UUID, func(r *watchReport) { r.Answers, m.answered = answers, time.Now() })
}

// Alive returns an error if the source's process still runs, although kingbus cannot follow it at address.
// unheard means that this address refuses connections.
func (m *Monitor) Alive(ctx context.Context, last *LifeCheck, address string, unheard bool) error {
	s, managed := m.fleet.LastSource()
	if managed && s.Address() != address { // a proxy may have failed
		if time.Since(last.at) >= ownEvery {
			ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
			defer cancel()
			last.err, last.at = m.fleet.Dial.On(ctx, s, func(mysqlctl.Conn) error { return nil }), time.Now()
		}
		answers := !source.IsSilent(last.err)
		m.noteAnswer(s, answers)
		if answers {
			why, next := verdict.Detour(s.Address())
			return fmt.Errorf("%w, because %s. To go on: %s", errAnswers, why, next)
		}
		unheard = fleet.Refused(last.err)
	}
	if seen := m.seen(s.UUID); unheard && seen.Open && !seen.Crash {
		return errors.New("wait: the source refuses new connections, but still has sessions of kingbus")
	}
	return nil
}
