package node

import (
	"testing"
	"time"

	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/upload"
)

// TestHasTestedBackup: a test that has passed does not count after a later one has failed.
func TestHasTestedBackup(t *testing.T) {
	for failure, want := range map[string]bool{"": true, "a table differs": false} {
		n := new(Node)
		n.archiveSent.Store(&archiveReport{Status: &upload.Status{Backups: &backups.Summary{
			Proven: time.Now(), Ranges: make([]backups.Range, 1), Test: &backups.Result{Failure: failure},
		}}})
		if got := (errantArchive{n}).HasTestedBackup(); got != want {
			t.Errorf("after the failure %q, there is a tested backup: %v", failure, got)
		}
	}
}
