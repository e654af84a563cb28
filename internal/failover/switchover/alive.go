package switchover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
)

// lifeCheck asks a source at its managed address, during one loss of the link. The zero value is ready to
// use.
type lifeCheck struct {
	err error // of the last login
	at  time.Time
}

// errAnswers is returned for a source that kingbus cannot follow, but that answers at its managed address.
var errAnswers = errors.New("the source is not replaced")

// noteAnswer puts the result of alive into this node's report. An answer counts until the link is back,
// and at most for slowTime, because nothing asks the source once this node no longer leads.
func (m *Monitor) noteAnswer(source mysqlctl.Server, answers bool) {
	m.update(source.UUID, func(r *watchReport) { r.Answers, m.answered = answers, time.Now() })
}

// alive returns an error if the source's process still runs, although kingbus cannot follow it at address.
// unheard means that this address refuses connections.
func (m *Monitor) alive(ctx context.Context, last *lifeCheck, address string, unheard bool) error {
	source, managed := m.fleet.LastSource()
	if managed && source.Address() != address { // a proxy may have failed
		if time.Since(last.at) >= ownEvery {
			ctx, cancel := context.WithTimeout(ctx, checkTime)
			defer cancel()
			last.err, last.at = m.fleet.Dial.On(ctx, source, func(mysqlctl.Conn) error { return nil }), time.Now()
		}
		answers := !silent(last.err)
		m.noteAnswer(source, answers)
		if answers {
			why, next := verdict.Detour(source.Address())
			return fmt.Errorf("%w, because %s. To go on: %s", errAnswers, why, next)
		}
		unheard = refused(last.err)
	}
	if seen := m.seen(source.UUID); unheard && seen.Open && !seen.Crash {
		return errors.New("wait: the source refuses new connections, but still has sessions of kingbus")
	}
	return nil
}
