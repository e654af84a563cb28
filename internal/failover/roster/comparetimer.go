package roster

import (
	"context"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// The codes of the findings about regular comparisons.
const (
	CompareFailed  = "compare_failed"
	CompareOverdue = "compare_overdue"
)

// CompareRun is the outcome of a run of `kingbus server compare --if-older-than`.
type CompareRun struct {
	// Machine is the name of its host, and Every that flag in seconds.
	Machine string `json:"machine"`
	Every   uint32 `json:"every"`
	// Error is missing if it has compared a replica, or if none was due.
	Error string `json:"error,omitempty"`
}

// compareTimer is the value of formats.CompareTimerKey. It exists from the first run on, so a site that compares only
// by hand is never overdue.
type compareTimer struct {
	Every uint32 `json:"every"`
	// Done is the last time at which no comparison was due, or else that of the first run.
	Done time.Time `json:"done"`
	// Failure is the last one that still counts, and Failed its time.
	Failure CompareRun `json:"failure,omitzero"`
	Failed  time.Time  `json:"failed,omitzero"`
}

// compareGrace is how late a timer may be.
const compareGrace = 48 * time.Hour

func (t compareTimer) patience() time.Duration {
	return time.Duration(t.Every)*time.Second + compareGrace
}

// RecordCompareRun stores the outcome of a run. A good run on another machine hides no new failure. A maintenance
// interrupts runs on all machines, so such a run only leaves the comparison due.
func (s *Store) RecordCompareRun(ctx context.Context, run CompareRun, at time.Time) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		t := now.compareTimer
		if t.Every = run.Every; run.Error == "" || t.Done.IsZero() {
			t.Done = at
		}
		switch run.Error = Clip(run.Error); {
		case run.Error != "" && now.Maintenance().Quiet() > 0:
		case run.Error != "":
			t.Failure, t.Failed = run, at
		case run.Machine == t.Failure.Machine || at.Sub(t.Failed) > t.patience():
			t.Failure, t.Failed = CompareRun{}, time.Time{}
		}
		return Change{formats.CompareTimerKey: meta.Encode(t)}, nil
	})
}

// CompareFindings returns what is wrong with the regular comparisons at a time.
func (s *Store) CompareFindings(at time.Time) (all health.Findings) {
	now := s.Now()
	t := now.compareTimer
	const repair = "Fix the cause, and run `systemctl start kingbus-compare` there, or your own job"
	if t.Failure.Error != "" {
		all = append(all, health.Finding{
			ID: "compare_failed", Acceptable: true,
			Text: "the comparison on " + t.Failure.Machine + " has failed at " + t.Failed.UTC().Format(time.DateTime) +
				" UTC: " + t.Failure.Error,
			Next: "`journalctl -u kingbus-compare` on that machine has the details. " + repair,
		})
	}
	if !t.Done.IsZero() && at.Sub(t.Done) > t.patience() && len(now.servers) > 1 {
		all = append(all, health.Finding{
			ID: "compare_overdue", Acceptable: true,
			Text: "the regular comparison of the replicas has not succeeded since " +
				t.Done.UTC().Format(time.DateTime) + " UTC, so different rows would go unnoticed",
			Next: "see `systemctl status kingbus-backup.timer kingbus-compare` on a database machine. " + repair,
		})
	}
	return all
}
