package roster

import (
	"context"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// EndDrifts ends the finding backup_test_failed for the servers that match, and returns their drifts. Each way to end
// it calls this method, except for a later test, whose result is in the archive. The backups until now keep their
// doubt.
func (s *Store) EndDrifts(
	ctx context.Context, matches func(backups.Drift) bool, how backups.DriftEnd,
) (ended backups.Drifts, _ error) {
	err := s.Update(ctx, func(now *Roster) (Change, error) {
		var list backups.Drifts
		list, ended = backups.ParseDrifts(now.Values[formats.DriftsKey]).End(matches, how, time.Now())
		if len(ended) == 0 {
			return nil, nil
		}
		return Change{formats.DriftsKey: meta.Encode(list)}, nil
	})
	return ended, err
}
