package detect

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
)

// A leader learns of an emergency from the node that had it, or from the marks at the managed servers. Either
// may be missing: the node may be down, and a server may have been.

// findEmergencies runs on the leader. It looks for a mark once at each server, and again after an emergency.
func (m *Monitor) findEmergencies(ctx context.Context) {
	var clean []string // the servers that have shown no mark
	var searched time.Time
	for ; ctx.Err() == nil; notify.Pause(ctx, notify.Next(time.Second)) {
		if m.marked.Swap(false) {
			clean = nil
		}
		if !m.fleet.Now().Source.Emergency && fleet.Due(searched, surveyEvery) {
			clean, searched = m.searchMarks(ctx, clean), time.Now()
		}
	}
}

// searchMarks stores an emergency if a server has its mark. It adds the servers without one to clean.
func (m *Monitor) searchMarks(ctx context.Context, clean []string) []string {
	for _, s := range m.fleet.Now().Managed() {
		if s.Unguarded != "" || slices.Contains(clean, s.Name) {
			continue
		}
		marked := false
		err := m.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
			marked, err = c.HasEmergencyMark(ctx)
			return err
		})
		if marked && m.fleet.Store.StoreEmergency(ctx) == nil {
			break
		}
		if err == nil && !marked {
			clean = append(clean, s.Name)
		}
	}
	return clean
}

func emergencyDoubt(f verdict.Facts, _ roster.Guarantee) string {
	if f.Emergency {
		return roster.InEmergency
	}
	return ""
}

// waitsAgain reports whether the source's semi-sync is as strict after an emergency as the failover needs it.
func waitsAgain(ctx context.Context, r review) (bool, error) {
	if !r.seen.Source.Emergency {
		return false, nil
	}
	switch g, values := r.link.Guarantee, r.m.fleet.Host.Variables(); {
	case r.source.Name == "":
		return true, nil
	case r.link.Since.IsZero():
		return false, nil
	case values.FailoverAcceptLoss:
		return true, nil
	case g == nil || !g.SemiSync,
		values.Failover == variable.FailoverAuto && len(g.Bypasses) > 0 && !values.FailoverAfterCrash:
		return false, nil
	}
	st, err := stateOf(ctx, r.m.fleet, r.source) // the link's view is seconds old
	return st.SemiSync, err
}

// endEmergency also has the marks removed. findEmergencies finds one that stays.
func endEmergency(ctx context.Context, r review) error {
	r.m.fleet.RemoveEmergencyMarks(ctx, r.seen.Managed())
	r.m.marked.Store(true)
	return r.m.fleet.Store.Replace(ctx, r.seen, roster.EmergencyKey, nil)
}
