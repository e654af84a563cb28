package switchover

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
)

// backlogReport is the leader's last measurement of the server that a failover would choose.
type backlogReport struct {
	// Epoch is that of the stream, so a report ends with the next link.
	Epoch uint64 `json:"epoch"`
	// These are the fields of verdict.Backlog.
	Server       string  `json:"server"`
	Transactions uint64  `json:"transactions,omitempty"`
	Rate         float64 `json:"rate,omitempty"`
}

// backlogTime limits how long measureBacklog watches an applier.
const backlogTime = time.Second

// measureBacklog measures how fast a server applies what it lacks. Only a backlog shows that: an applier without
// one is as fast as the source. So a server that lacks nothing gets no query. The result is nil after an error.
func (f *Fleet) measureBacklog(ctx context.Context, l Listed) *backlogReport {
	now := f.Stream.Status()
	report := &backlogReport{Epoch: now.Epoch, Server: l.Name}
	if l.state.Lacks(now.Executed).IsEmpty() {
		return report
	}
	lacks := func() (uint64, error) {
		st, err := f.polling().read(ctx, l.login, instance.GTIDs)
		return st.Lacks(now.Executed).Count(), err
	}
	left, err := lacks() // the survey may have waited for another server since
	report.Transactions = left
	began := time.Now()
	for at := backlogTime / 16; at <= backlogTime && left > 0 && err == nil; at *= 2 {
		notify.Pause(ctx, max(time.Millisecond, at-time.Since(began)))
		left, err = lacks()
		report.Rate = float64(report.Transactions-min(left, report.Transactions)) / time.Since(began).Seconds()
	}
	if err != nil {
		return nil
	}
	return report
}

// knownBacklog returns the leader's last measurement, or nil.
func (m *Monitor) knownBacklog(epoch uint64) *verdict.Backlog {
	b := m.backlog.Load()
	for _, other := range m.backlogs.All() {
		if b == nil || b.Epoch != epoch {
			b = other
		}
	}
	if b == nil || b.Epoch != epoch {
		return nil
	}
	return &verdict.Backlog{Server: b.Server, Transactions: b.Transactions, Rate: b.Rate}
}
