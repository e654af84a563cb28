package admin

import "kingbus/internal/storage/archive/backups"

// backups sends the metrics of the backups in the archive. Without backups, only their number is there.
func (m *scrape) backups() {
	var s backups.Summary
	listed := m.Archive != nil && m.Archive.Backups != nil
	if listed {
		s = *m.Archive.Backups
	}
	each := func(known bool, name, help string, value float64) {
		m.gauges(name, help, nil, func(give giver) {
			if known {
				give(value)
			}
		})
	}
	var from, took float64
	if s.Last().Present() {
		from = unix(s.Last().From)
	}
	passed := s.Test != nil && s.Test.Passed()
	if passed {
		took = s.Test.RestoreSeconds
	}
	each(listed, "backups", "Backups in the archive.", float64(s.Count))
	each(s.Any(), "backup_bytes", "Size of the backups, as stored.", float64(s.Bytes))
	each(s.Any(), "backup_newest_timestamp_seconds",
		"When the newest intact backup began. For a copy of a lagging replica, the time of its data.", unix(s.Newest))
	each(s.Any(), "backup_restorable_from_timestamp_seconds",
		"Time from which the backups restore each moment up to the end of the archive; 0 if none reaches it.", from)
	each(s.Any(), "backup_proven_timestamp_seconds",
		"End of the last test of a backup that has passed; 0 if there is none.", unix(s.Proven))
	each(s.Any(), "backup_test_failed", "1 while the cluster has the finding backup_test_failed.", truth(s.Failed()))
	each(passed, "backup_test_restore_seconds", "Duration of the restore in the last test, if it has passed.", took)
}
