package backup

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
func (c *choice) listRecent(ctx context.Context) error {
	since := time.Now().Add(-recentBackups)
	// A backup that has begun earlier may have newer data than one of a stalled replica.
	recent, err := c.from.backups.ListSince(ctx, since.Add(-24*time.Hour))
	if err != nil {
		return err
	}
	c.offer(recent, since)
	if len(c.left) == 0 {
		return c.listOlder(ctx)
	}
	c.older = c.Backup == ""
	return nil
}

// listOlder adds the other backups when the recent ones are used up. Those of foreign servers are the last choice.
func (c *choice) listOlder(ctx context.Context) error {
	c.older = false
	all, err := c.from.list(ctx)
	c.offer(all, time.Time{})
	foreign := slices.DeleteFunc(slices.Clone(c.left), func(b backups.Backup) bool { return !b.Foreign() })
	c.left = append(foreign, slices.DeleteFunc(c.left, backups.Backup.Foreign)...)
	return err
}

// offer adds the allowed backups that are new to the choice, and whose data were current since a time.
func (c *choice) offer(l backups.Listing, since time.Time) {
	takes := func(id string) bool {
		if c.Backup != "" && c.Backup != id || slices.Contains(c.offered, id) {
			return false
		}
		c.offered = append(c.offered, id)
		return true
	}
	c.listed = l.Backups
	for _, b := range l.Backups {
		if (since.IsZero() || !b.Current().Before(since) && !b.Foreign()) && takes(b.ID) {
			c.left = append(c.left, b)
		}
	}
	for _, d := range l.Damaged {
		if takes(d.ID) {
			c.pass(d.ID, d.Err)
		}
	}
}

// next returns the plan for the newest backup that is left and fits, or an unfit error.
func (c *choice) next(ctx context.Context) (Plan, error) {
	p, err := c.nextListed(ctx)
	if !c.older || !errors.As(err, new(unfit)) {
		return p, err
	}
	if err := c.listOlder(ctx); err != nil {
		return p, err
	}
	if err := c.preferSound(ctx); err != nil {
		return p, err
	}
	return c.nextListed(ctx)
}
