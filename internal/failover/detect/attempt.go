package detect

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
)

// AttemptReport is the leader's report about a failover that has not succeeded yet.
type AttemptReport struct {
	// ID is that of the switch. Epoch is that of the stream, so a report ends with the next link.
	ID    uint64 `json:"id,string"`
	Epoch uint64 `json:"epoch"`
	// At tells the report of the leader from that of a former one.
	At time.Time `json:"at"`
	// These are the fields of verdict.Waiting.
	Server  string  `json:"server,omitempty"`
	Backlog *uint64 `json:"backlog,omitempty"`
	Error   string  `json:"error,omitempty"`
	// Unanswered means that the result of the promotion is unknown. A switchover reports only that case.
	Unanswered bool `json:"unanswered,omitempty"`
}

// Attempt has this node's report about a failover. The zero value is ready to use.
type Attempt struct{ last atomic.Pointer[AttemptReport] }

// Note replaces the report. The next attempt in the same outage keeps the last error.
func (a *Attempt) Note(now AttemptReport) {
	now.Error = strings.ToValidUTF8(now.Error[:min(len(now.Error), 2*roster.MaxText)], "")
	if last := a.last.Load(); last != nil && last.Epoch == now.Epoch {
		now.Error = cmp.Or(now.Error, last.Error)
		if last.Server == now.Server {
			now.Backlog = cmp.Or(now.Backlog, last.Backlog)
		}
	}
	a.last.Store(&now)
}

// End removes the report.
func (a *Attempt) End() { a.last.Store(nil) }

// Server returns the server that a failover has chosen, or "".
func (a *Attempt) Server(id uint64) string {
	if last := a.last.Load(); last != nil && last.ID == id {
		return last.Server
	}
	return ""
}

// waiting describes a failover that is in progress, or that has failed in the present outage.
func (m *Monitor) waiting(now *roster.Roster, epoch uint64, linked bool) *verdict.Waiting {
	last := now.Last()
	if last == nil || !last.Failover || last.Step == roster.StepAttach || last.Step == roster.StepDone ||
		last.Ended() && linked {
		return nil
	}
	newest := m.cfg.Attempt.last.Load()
	if newest != nil && newest.Epoch != epoch {
		newest = nil
	}
	for _, a := range m.attempts.All() {
		if a == nil || a.Epoch != epoch {
			continue
		}
		if newest == nil || a.ID == last.ID && newest.ID != last.ID || a.ID == newest.ID && a.At.After(newest.At) {
			newest = a
		}
	}
	w := &verdict.Waiting{Server: last.To, Error: last.Error, Failed: last.Ended() || last.Step == roster.StepUndo}
	if newest == nil { // the leader is new, or runs an older version
		if last.Ended() && time.Since(last.Started).Abs() > 2*failoverRetry {
			return nil
		}
		return w
	}
	w.Error = cmp.Or(w.Error, newest.Error)
	if newest.ID == last.ID {
		w.Server, w.Backlog = cmp.Or(w.Server, newest.Server), newest.Backlog
	}
	return w
}

// unanswered returns verdict.Facts.Unanswered.
func (m *Monitor) unanswered(last *roster.Switch) string {
	if last == nil || last.Step != roster.StepPromote {
		return ""
	}
	reports := append(slices.Collect(maps.Values(m.attempts.All())), m.cfg.Attempt.last.Load())
	waits := func(a *AttemptReport) bool { return a != nil && a.ID == last.ID && a.Unanswered }
	if slices.ContainsFunc(reports, waits) {
		return last.To
	}
	return ""
}
