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
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
)

// cause is a reason why the source may have confirmed commits that kingbus has not read. Each cause lasts until
// kingbus has caught up with the source. If the source is lost before that, kingbus does not rewind it by itself.
type cause struct {
	code string
	// doubt returns the cause in words, or "" if it does not hold.
	doubt func(verdict.Facts, roster.Guarantee) string
	// settles reports whether the settings have a record of the cause, and catching up would end it. It is nil if the
	// leader does not settle the cause.
	settles func(context.Context, review) (bool, error)
	// end removes the record, unless it has changed since the review began.
	end func(context.Context, review) error
	// retry is the longest pause after failed attempts.
	retry time.Duration
}

// review is one look of the leader at the causes.
type review struct {
	m      *Monitor
	seen   *roster.Roster
	link   fleet.Link
	source mysqlctl.Server // zero if the source is not managed
}

// causes has all causes, in the order in which an operator hears of them.
var causes = []cause{
	{code: roster.DoubtShutdown, doubt: shutdownDoubt, settles: runsAgain, end: endShutdown, retry: time.Second},
	// Only the reports of the nodes have it: see unwatched.go.
	{code: roster.DoubtUnwatched, doubt: unwatchedDoubt},
	{code: roster.DoubtEmergency, doubt: emergencyDoubt, settles: waitsAgain, end: endEmergency, retry: time.Second},
	{code: roster.DoubtBypass, doubt: bypassDoubt, settles: strictAgain, end: endBypass, retry: watchdogRetry},
	// It has no record, and ends with the next link.
	{code: roster.DoubtUnseen, doubt: unseenDoubt},
}

// Former returns how the source has ended, as far as the nodes have seen that. They forget it with the next link.
func (m *Monitor) Former() roster.Former {
	source, _ := m.fleet.LastSource()
	stored, _ := m.fleet.Now().Source.Guarantee(source.UUID)
	facts := m.Facts()
	f := roster.Former{Vanished: facts.Ending == verdict.EndUnknown}
	for _, c := range causes {
		f.AddDoubt(c.code, c.doubt(facts, stored))
	}
	return f
}

// settleCauses runs on the leader. It ends each cause when kingbus has caught up with the source.
func (m *Monitor) settleCauses(ctx context.Context) {
	type backoff struct {
		pause time.Duration
		until time.Time
	}
	failed := map[string]backoff{}
	for notify.Pause(ctx, notify.Next(m.cfg.Every)) {
		for _, c := range causes {
			r := review{m: m, seen: m.fleet.Now(), link: m.fleet.Host.Link()}
			r.source, _ = m.fleet.LastSource()
			if c.settles == nil || time.Now().Before(failed[c.code].until) {
				continue
			}
			if err := c.settle(ctx, r); err == nil {
				delete(failed, c.code)
			} else {
				m.cfg.Log.Debug("cannot catch up with the source", "server", r.source.Name, "after", c.code, "error",
					err)
				pause := min(2*failed[c.code].pause+time.Second, c.retry)
				failed[c.code] = backoff{pause, time.Now().Add(pause)}
			}
		}
	}
}

func (c cause) settle(ctx context.Context, r review) error {
	if due, err := c.settles(ctx, r); err != nil || !due {
		return err
	}
	if r.source.Name != "" {
		if err := caughtUp(ctx, r.m.fleet, r.source); err != nil {
			return err
		}
	}
	return c.end(ctx, r)
}

// caughtUp returns nil when kingbus has all that the source has now. A server that is shutting down
// refuses the login.
//
// SET gtid_purged adds GTIDs that are in no binlog, and that kingbus never gets. So it is also enough
// that kingbus has read the binlog of this server up to its end.
func caughtUp(ctx context.Context, f *fleet.Fleet, s mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	st, err := stateOf(ctx, f, s)
	var end binlog.Position
	reached := func() bool {
		now := f.Stream.Status()
		return fleet.HasAll(now.Executed, st.Executed) || strings.EqualFold(mysqlctl.UUIDOf(now.Source), s.UUID) &&
			end.File != "" && end.File == now.SourceEnd.File && !end.After(now.SourceEnd)
	}
	if err == nil && !reached() {
		err = f.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
			end, err = instance.BinlogEnd(ctx, c, st.Version)
			return err
		})
	}
	for err == nil && !reached() {
		notify.Pause(ctx, fleet.LinkEvery)
		err = ctx.Err()
	}
	return err
}

// stateOf asks a server for its state.
func stateOf(ctx context.Context, f *fleet.Fleet, s mysqlctl.Server) (st instance.State, err error) {
	err = f.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		st, err = c.State(ctx)
		return err
	})
	if err == nil && !strings.EqualFold(st.UUID, s.UUID) {
		err = fmt.Errorf("another server than %s answers at %s", s.Name, s.Address())
	}
	return st, err
}
