package switchover

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/variable"
)

// A leader learns of an emergency from the node that had it, or from the marks at the managed servers. Either
// may be missing: the node may be down, and a server may have been.

var errEmergency = errors.New("the source has confirmed commits without kingbus in an emergency: " +
	"see `kingbus status`")

// afterEmergency returns an error if an automatic failover must not promote the server. The failover may have
// passed its fence before the emergency.
func (r *Runner) afterEmergency(ctx context.Context, sw *Switch, c mysqlctl.Conn) error {
	if !sw.Automatic {
		return nil
	}
	if r.store.Now().Source.Emergency {
		return errEmergency
	}
	marked, err := c.HasEmergencyMark(ctx)
	if marked {
		return errors.Join(errEmergency, r.store.storeEmergency(ctx))
	}
	return err
}

// settleEmergencies runs on the leader. It looks for a mark once at each server, and ends an emergency.
func (m *Monitor) settleEmergencies(ctx context.Context) {
	var clean []string // the servers that have shown no mark
	var searched time.Time
	for ; ctx.Err() == nil; notify.Pause(ctx, notify.Next(time.Second)) {
		if id := m.manager.Now().Values[emergencyKey]; id != nil {
			clean = nil
			if err := m.endEmergency(ctx, id); err != nil {
				m.cfg.Log.Debug("cannot end the emergency", "error", err)
			}
		} else if due(searched, surveyEvery) {
			clean, searched = m.searchMarks(ctx, clean), time.Now()
		}
	}
}

// searchMarks stores an emergency if a server has its mark. It adds the servers without one to clean.
func (m *Monitor) searchMarks(ctx context.Context, clean []string) []string {
	for _, s := range m.manager.Now().Managed() {
		if s.Unguarded != "" || slices.Contains(clean, s.Name) {
			continue
		}
		marked := false
		err := m.manager.polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
			marked, err = c.HasEmergencyMark(ctx)
			return err
		})
		if marked && m.manager.storeEmergency(ctx) == nil {
			break
		}
		if err == nil && !marked {
			clean = append(clean, s.Name)
		}
	}
	return clean
}

// endEmergency removes the emergency if the source waits for kingbus, and kingbus has its earlier commits.
func (m *Monitor) endEmergency(ctx context.Context, id []byte) error {
	if source, managed := m.manager.source(); managed {
		if waits, err := m.waitsAgain(ctx, source); err != nil || !waits {
			return err
		}
		if err := m.caughtUp(ctx, source); err != nil {
			return err
		}
	}
	for _, s := range m.manager.Now().Managed() {
		// searchMarks finds a mark that stays.
		_ = m.manager.dial.On(ctx, s, func(c mysqlctl.Conn) error {
			if err := m.cfg.Stream.CatchUp(ctx); err != nil { // the next emergency may have begun
				return err
			}
			return c.SetEmergencyMark(ctx, false)
		})
	}
	unchanged := func(now *Roster) bool { return bytes.Equal(now.Values[emergencyKey], id) }
	return m.manager.PutIf(ctx, emergencyKey, nil, unchanged)
}

// waitsAgain reports whether the source's semi-sync is as strict as the failover needs it.
func (m *Monitor) waitsAgain(ctx context.Context, source mysqlctl.Server) (bool, error) {
	link, values := m.cfg.Host.Link(), m.cfg.Host.Variables()
	switch g := link.Guarantee; {
	case link.Since.IsZero():
		return false, nil
	case values.FailoverAcceptLoss:
		return true, nil
	case g == nil || !g.SemiSync || values.Failover == variable.FailoverAuto && len(g.Bypasses) > 0:
		return false, nil
	}
	st, err := m.stateOf(ctx, source) // the link's view is seconds old
	return st.SemiSync, err
}
