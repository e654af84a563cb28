package restorer

import (
	"fmt"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// failedTest warns if the last test that has restored a backup, or has compared with it, has failed. A failed
// test also counts for the backups that its replay has passed.
func failedTest(all []backups.Backup, id string) []backups.RowsDoubt {
	var last backups.Result
	for _, b := range all {
		if b.Foreign() && b.ID != id { // the rows of a staging server say nothing about ours
			continue
		}
		for _, r := range b.Tests {
			between := !r.Passed() && r.Restored != "" && r.Restored < id && id < r.Backup
			if (r.Backup == id || r.Restored == id || between) && r.Ended.After(last.Ended) {
				last = r
			}
		}
	}
	if last.Passed() {
		return nil
	}
	tables := last.Scope()
	tables.More = tables.More || !last.Differs()
	text := fmt.Sprintf("the last test with backup %s %s. The restored data may differ from those of the "+
		"source. `kingbus backup test --backup %s` shows the details", id, last.Outcome(), last.Backup)
	return []backups.RowsDoubt{{Text: text, Scope: tables, To: last.Ended}}
}

// upgraded warns if a later release series than that of a plan's backup has written a file of its replay. open is
// the version of the present source, for a file that has no manifest yet.
func upgraded(p Plan, files []archive.File, open string) []string {
	for _, f := range files {
		at := binlog.Position{File: f.Name}
		if p.Left == 0 || (binlog.Position{File: p.manifest.Position.File}).After(at) || at.After(p.End) {
			continue
		}
		wrote := f.Source.Version
		if f.Open {
			wrote = open
		}
		if (backups.Server{Version: p.Version}).Before(wrote) {
			return []string{fmt.Sprintf("%s has written %s, but %s replays it. The replay can fail, or create tables "+
				"with other defaults. Use a backup from after the upgrade, or see docs/restore.md#after-an-upgrade",
				scratch.Release(wrote), f.Name, scratch.Release(p.Version))}
		}
	}
	return nil
}
