package backup

import (
	"fmt"
	"time"

	"kingbus/internal/archive/backups"
)

// failedTest warns if the last test that has restored a backup, or has compared with it, has failed.
func failedTest(all []backups.Backup, id string) []string {
	var last backups.Result
	for _, b := range all {
		for _, r := range b.Tests {
			if (r.Backup == id || r.Restored == id) && r.Ended.After(last.Ended) {
				last = r
			}
		}
	}
	if last.Passed() {
		return nil
	}
	return []string{fmt.Sprintf("the last test with backup %s %s. The restored data may differ from those of the "+
		"source. `kingbus backup test --backup %s` shows the details", id, last.Outcome(), last.Backup)}
}

// otherZone warns if the replay runs in another time zone than the original. The binlog calls both SYSTEM.
func otherZone(p Plan, here *time.Location) []string {
	was := p.manifest.TimeZone
	winter, _ := time.Date(p.Committed.Year(), time.January, 1, 0, 0, 0, 0, here).Zone()
	summer, _ := time.Date(p.Committed.Year(), time.July, 1, 0, 0, 0, 0, here).Zone()
	if p.Left == 0 || was == "" || was == winter || was == summer { // a server may keep the name from its start
		return nil
	}
	return []string{fmt.Sprintf("the backed-up server has the time zone %.20q, and this machine has %q. A replayed "+
		"statement with NOW(), also in ALTER TABLE, stores wrong times. Run the command with the zone of the source, "+
		"like TZ=Europe/Berlin", was, winter)}
}
