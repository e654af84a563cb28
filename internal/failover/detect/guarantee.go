package detect

import (
	"context"
	"errors"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// keepGuarantee runs on the leader. It stores the guarantee and some variables of a managed source, and tells the
// other nodes if its link is silent.
func (m *Monitor) keepGuarantee(ctx context.Context) {
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.own.Silent = false
	}()
	for asked := time.Now(); ctx.Err() == nil; notify.Pause(ctx, notify.Next(m.cfg.Every)) {
		source, managed := m.fleet.LastSource()
		if !managed {
			continue
		}
		var err error
		link := m.fleet.Host.Link()
		m.update(source.UUID, func(r *watchReport) {
			r.Silent = link.Silent()
			r.Answers = r.Answers && (r.Silent || !link.Followed) // see noteAnswer
		})
		switch followed := mysqlctl.UUIDOf(m.fleet.Stream.Status().Source); {
		case !link.Since.IsZero() && link.Guarantee != nil && strings.EqualFold(followed, source.UUID):
			g := link.Guarantee
			value := meta.Encode(roster.Guarantee{
				UUID: source.UUID, SemiSync: g.SemiSync, Risks: g.Risks, Bypasses: g.Bypasses,
				Unread: m.bypassed(source.UUID, g),
			})
			linked := func(*roster.Roster) bool { return m.fleet.Host.Link().Since.Equal(link.Since) }
			err, asked = m.fleet.Store.PutIf(ctx, roster.GuaranteeKey, value, linked), time.Now()
			err = errors.Join(err, m.fleet.KeepValues(ctx, source, linked))
		case !link.Followed && time.Since(asked) >= fleet.MaxSilence && m.seen(source.UUID).Open:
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
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	before := m.fleet.Now()
	g, known := before.Source.Guarantee(source.UUID)
	if last, err := before.Switch(); err != nil || last != nil && !last.Ended() || !known || len(g.Bypasses) > 0 {
		return err // a switch turns it off, too
	}
	st, err := stateOf(ctx, m.fleet, source)
	if err != nil || st.SemiSync {
		return err
	}
	off := "semi-sync was turned off at the source while kingbus was not connected"
	g.Risks, g.Bypasses = append(g.Risks, off), []string{off}
	unchanged := func(now *roster.Roster) bool { return now.Unchanged(before.Revision) }
	return m.fleet.Store.PutIf(ctx, roster.GuaranteeKey, meta.Encode(g), unchanged)
}

// bypassed returns roster.Guarantee.Unread for what the link shows now. A promoted server is strict from its first
// commit, but the first source may have a backlog.
func (m *Monitor) bypassed(uuid string, live *verdict.Guarantee) bool {
	now := m.fleet.Now()
	old, known := now.Source.Guarantee(uuid)
	unread := len(live.Bypasses) > 0 || known && (old.Unread || len(old.Bypasses) > 0)
	if !known {
		source, _ := m.fleet.LastSource()
		unread = unread || !promotedStrict(now, source)
	}
	return unread
}

// promotedStrict reports whether kingbus has made a server the source with strict semi-sync.
func promotedStrict(now *roster.Roster, source mysqlctl.Server) bool {
	sw := now.Last()
	return sw != nil && !sw.Promoted && sw.SemiSync && sw.To == source.Name
}

func bypassDoubt(f verdict.Facts, stored roster.Guarantee) string {
	switch g := f.Guarantee; {
	case g == nil:
		return "kingbus has not seen whether its commits waited for semi-sync"
	case len(g.Risks) > 0 && g.SemiSync && len(g.Bypasses) == 0:
		return roster.Clip("it may have confirmed commits that kingbus lacks: " + strings.Join(g.Risks, "; "))
	case len(g.Risks) > 0:
		return roster.Clip("its semi-sync was not strict: " + strings.Join(g.Risks, "; "))
	case stored.Unread || !g.SemiSync || len(g.Bypasses) > 0:
		return "it could confirm commits without kingbus, and kingbus had not caught up since"
	}
	return ""
}

func strictAgain(_ context.Context, r review) (bool, error) {
	g, known := r.seen.Source.Guarantee(r.source.UUID)
	return known && g.Unread && len(g.Bypasses) == 0 && !r.link.Since.IsZero(), nil
}

// endBypass compares revisions, because a bypass that has come and gone leaves the same value.
func endBypass(ctx context.Context, r review) error {
	g, _ := r.seen.Source.Guarantee(r.source.UUID)
	g.Unread = false
	unchanged := func(now *roster.Roster) bool { return now.Unchanged(r.seen.Revision) }
	return r.m.fleet.Store.PutIf(ctx, roster.GuaranteeKey, meta.Encode(g), unchanged)
}
