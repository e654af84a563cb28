package roster

import (
	"context"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// EndDrifts ends the finding backup_test_failed for the servers that match, and returns their drifts. The backups
// until now keep their doubt.
func (s *Store) EndDrifts(
	ctx context.Context, matches func(backups.Drift) bool, how backups.DriftEnd,
) (ended backups.Drifts, _ error) {
	err := s.Update(ctx, func(now *Roster) (Change, error) {
		values := Change{}
		ended = now.endDrifts(values, matches, how)
		return values, nil
	})
	return ended, err
}

// endDrifts adds the work of EndDrifts to a change. Each way to end a drift calls it, except for a later test, whose
// result is in the archive.
func (r *Roster) endDrifts(values Change, matches func(backups.Drift) bool, how backups.DriftEnd) backups.Drifts {
	stored, changed := values[formats.DriftsKey]
	if !changed {
		stored = r.Values[formats.DriftsKey]
	}
	list, ended := backups.ParseDrifts(stored).End(matches, how, time.Now())
	if len(ended) > 0 {
		values[formats.DriftsKey] = meta.Encode(list)
	}
	return ended
}

// endTested is endDrifts for the drift of a record.
func (r *Roster) endTested(values Change, x distrust.Record, how backups.DriftEnd) {
	r.endDrifts(values, func(d backups.Drift) bool { return d.Found.Equal(x.Found) }, how)
}
