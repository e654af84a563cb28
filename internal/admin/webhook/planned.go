package webhook

import (
	"slices"
	"time"

	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
)

// restartTime is how long critical notifications wait for a source that an operator restarts on purpose.
const restartTime = 2 * time.Minute

// restarts reports whether the source was stopped normally a moment ago, while an operator has paused the failover.
func (v View) restarts() bool {
	f := v.Facts
	stopped := f.Ending == verdict.EndShutdown || f.Ending == verdict.EndRead
	return stopped && f.Pause > 0 && f.Awaited == "" && f.Ended < restartTime
}

// expects reports whether planned work explains a condition.
func (v View) expects(c condition) bool {
	ofSource := c.Code == "writes_blocked" || c.Code == "writes_unknown" || c.Code == "not_connected"
	return v.Expects(c.Code, c.Server, c.Name) || ofSource && v.restarts()
}

// restart is the last planned restart of the source.
type restart struct {
	began, seen time.Time
	// inTime means that the source was back within restartTime.
	inTime bool
}

func (r *restart) look(v View) {
	switch now := time.Now(); {
	case v.restarts():
		*r = restart{began: now.Add(-v.Facts.Ended - lookEvery), seen: now}
	case v.Facts.Linked && now.Sub(r.began) < restartTime+2*lookEvery:
		r.inTime = true
	}
}

// without returns a View in which a restart that has ended in time has not declined a failover.
func (r restart) without(v View) View {
	v.Events = slices.Clone(v.Events)
	for i, e := range v.Events {
		during := !e.Time.Before(r.began) && e.Time.Before(r.seen.Add(lookEvery))
		if r.inTime && during && e.Kind == journal.FailoverDeclined {
			v.Events[i].Kind = journal.SourceLost // which is not sent
		}
	}
	return v
}
