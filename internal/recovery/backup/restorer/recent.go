package restorer

import (
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/storage/archive/backups"
)

// recentBackups is the age of the backups that a restore lists first. It includes a weekly one.
const recentBackups = 8 * 24 * time.Hour

// listRecent finds the recent backups that the request allows, or else all.
func (j *restoreJob) listRecent(ctx context.Context) error {
	since := time.Now().Add(-recentBackups)
	// A backup that has begun earlier may have newer data than one of a stalled replica.
	recent, err := j.from.Backups.ListSince(ctx, since.Add(-24*time.Hour))
	if err != nil {
		return err
	}
	j.offer(recent, since)
	if len(j.left) == 0 {
		return j.listOlder(ctx)
	}
	j.older = j.Backup == ""
	return nil
}

// listOlder adds the other backups when the recent ones are used up. Those of foreign servers are the last choice.
func (j *restoreJob) listOlder(ctx context.Context) error {
	j.older = false
	all, err := listAll(ctx, j.from)
	j.offer(all, time.Time{})
	foreign := slices.DeleteFunc(slices.Clone(j.left), func(b backups.Backup) bool { return !b.Foreign() })
	j.left = append(foreign, slices.DeleteFunc(j.left, backups.Backup.Foreign)...)
	return err
}

// offer adds the allowed backups that are new to the job, and whose data were current since a time.
func (j *restoreJob) offer(l backups.Listing, since time.Time) {
	takes := func(id string) bool {
		if j.Backup != "" && j.Backup != id || slices.Contains(j.offered, id) {
			return false
		}
		j.offered = append(j.offered, id)
		return true
	}
	j.listed = l.Backups
	for _, b := range l.Backups {
		if (since.IsZero() || !b.Current().Before(since) && !b.Foreign()) && takes(b.ID) {
			j.left = append(j.left, b)
		}
	}
	for _, d := range l.Damaged {
		if takes(d.ID) {
			j.pass(d.ID, d.Err)
		}
	}
}

// next returns the plan for the newest backup that is left and fits, or a noBackupError.
func (j *restoreJob) next(ctx context.Context) (Plan, error) {
	p, err := j.nextListed(ctx)
	if !j.older || !errors.As(err, new(noBackupError)) {
		return p, err
	}
	if err := j.listOlder(ctx); err != nil {
		return p, err
	}
	if err := j.preferSound(ctx); err != nil {
		return p, err
	}
	return j.nextListed(ctx)
}
