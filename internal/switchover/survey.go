package switchover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/meta"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/notify"
	"kingbus/internal/settings/variable"
)

// keepGuarantee runs on the leader. It stores the guarantee of a managed source, and tells the
// other nodes if its link is silent.
func (m *Monitor) keepGuarantee(ctx context.Context) {
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.own.Silent = false
	}()
	for asked := time.Now(); ctx.Err() == nil; notify.Pause(ctx, notify.Next(m.every)) {
		source, managed := m.manager.source()
		if !managed {
			continue
		}
		var err error
		link := m.cfg.Host.Link()
		m.update(source.UUID, func(r *watchReport) {
			r.Silent = link.silent()
			r.Answers = r.Answers && (r.Silent || !link.Followed) // see noteAnswer
		})
		switch followed := mysqlctl.UUIDOf(m.cfg.Stream.Status().Source); {
		case !link.Since.IsZero() && link.Guarantee != nil && strings.EqualFold(followed, source.UUID):
			g := link.Guarantee
			value := meta.Encode(storedGuarantee{source.UUID, g.SemiSync, g.Risks, g.Bypasses})
			linked := func(meta.Settings) bool { return m.cfg.Host.Link().Since.Equal(link.Since) }
			err, asked = m.manager.put(ctx, guaranteeKey, value, linked), time.Now()
		case !link.Followed && time.Since(asked) >= askAfter && m.seen(source.UUID).Open:
			err, asked = m.noticeSemiSyncOff(ctx, source), time.Now()
		}
		if err != nil {
			m.cfg.Log.Debug("cannot store the semi-sync settings of the source", "error", err)
		}
	}
}

// noticeSemiSyncOff asks a source that runs without a link. Its commits hang, so an operator may have
// turned semi-sync off.
func (m *Monitor) noticeSemiSyncOff(ctx context.Context, source mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	before := m.cfg.Stream.Settings()
	g, known := guaranteeOf(before, source.UUID)
	if last, err := switchOf(before); err != nil || last != nil && !last.Ended() || !known || len(g.Bypasses) > 0 {
		return err // a switch turns it off, too
	}
	st, err := m.stateOf(ctx, source)
	if err != nil || st.SemiSync {
		return err
	}
	off := "semi-sync was turned off at the source while kingbus was not connected"
	g.Risks, g.Bypasses = append(g.Risks, off), []string{off}
	unchanged := func(now meta.Settings) bool { return now.Revision == before.Revision }
	return m.manager.put(ctx, guaranteeKey, meta.Encode(g), unchanged)
}

// stateOf asks a server for its state.
func (m *Monitor) stateOf(ctx context.Context, s mysqlctl.Server) (st mysqlctl.State, err error) {
	err = m.manager.dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		st, err = c.State(ctx)
		return err
	})
	if err == nil && !strings.EqualFold(st.UUID, s.UUID) {
		err = fmt.Errorf("another server than %s answers at %s", s.Name, s.Address())
	}
	return st, err
}

// surveyEvery is the time between two checks of the servers that could replace the source. A change of
// the settings causes one within a second.
const surveyEvery = 10 * time.Second

// survey runs on the leader. It reports which server a failover would choose. With
// kingbus_failover=follow, it reports why kingbus follows none of the servers that accept writes.
func (m *Monitor) survey(ctx context.Context) {
	var source mysqlctl.Server
	var unimported string
	set := func(candidate, none string) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.own.UUID == source.UUID {
			m.own.Unimported = unimported
			m.own.Candidate, m.own.NoCandidate = candidate, strings.ToValidUTF8(none[:min(len(none), maxText)], "")
		}
	}
	defer func() {
		unimported = ""
		set("", "")
	}()
	var revision uint64
	var next time.Time
	for notify.Pause(ctx, notify.Next(time.Second)) {
		now, managed := m.cfg.Stream.Settings(), false
		if now.Revision == revision && time.Now().Before(next) {
			continue
		}
		revision, next = now.Revision, time.Now().Add(surveyEvery)
		last, _ := switchOf(now) // the Runner logs the error
		source, managed = m.manager.source()
		unimported = ""
		if !managed || last != nil && !last.Ended() {
			set("", "")
			continue
		}
		unimported = m.manager.unimported(ctx, source)
		if m.cfg.Host.Variables().Failover == variable.FailoverFollow {
			_, why, _ := m.manager.promoted(ctx) // the Runner logs the error
			set("", why)
			if why != "" || !m.cfg.Host.Link().Followed {
				next = time.Now().Add(surveyEvery / 5)
			}
			continue
		}
		if name, err := m.manager.choose(ctx, m.manager.lostState(source), source, nil); err != nil {
			set("", strings.ReplaceAll(err.Error(), "\n", "; "))
			next = time.Now().Add(surveyEvery / 5) // a new replica needs a moment to connect
		} else {
			set(name, "")
		}
	}
}
