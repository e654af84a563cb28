package restorer

import (
	"context"
	"fmt"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/recovery/backup/pages"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// verifyUnpacked verifies the pages of an unpacked backup. A test always does that. A restore does it only if the
// backup was made without it. It continues at a corrupt page, because most rows are still of use.
func (j *restoreJob) verifyUnpacked(ctx context.Context, r *Restored) error {
	if !j.tests && r.Plan.manifest.Pages > 0 {
		return nil
	}
	_, err := integrity.VerifyPages(ctx, r.data, r.Plan.manifest, j.Progress)
	if !pages.IsCorrupt(err) {
		return err
	}
	if j.tests {
		return fmt.Errorf("in the backup %s, %w", r.Plan.Backup, err)
	}
	r.Doubts.Add("corrupt", fmt.Sprintf("in the backup %s, %v. A server can crash when it reads that page, and "+
		"further pages may be corrupt. Restore another backup with --backup, or rebuild the table", r.Plan.Backup, err))
	return nil
}

// verifyStored reads a backup back from the archive, and verifies its pages.
func verifyStored(ctx context.Context, a *archived.Archive, m backups.Manifest, show scratch.Progress) error {
	err := a.Backups.VerifyFiles(ctx, m, integrity.NewVerifier(m).File, func(done, all uint64) {
		show("reading the newest backup", "", done, all)
	})
	if pages.IsCorrupt(err) {
		return fmt.Errorf("in the backup %s, %w", m.ID, err)
	}
	return err
}
