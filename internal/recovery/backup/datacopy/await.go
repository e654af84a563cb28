package datacopy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
)

// UnarchivedError means that the archive still lacks transactions of a copy after the wait.
type UnarchivedError struct {
	Waited time.Duration
	// Err is a restore.ErrUnarchived that names the transactions.
	Err error
}

func (e *UnarchivedError) Error() string {
	return fmt.Sprintf("after %s, %v. They are errant transactions, or the archive is behind: `kingbus check` shows "+
		"which. Copy another server, or give a longer --wait", e.Waited, e.Err)
}

func (e *UnarchivedError) Unwrap() error { return e.Err }

// AwaitArchive calls judge with ever newer views of the archive, while it returns restore.ErrUnarchived. After
// c.Wait, that error becomes an *UnarchivedError.
func (c *Copy) AwaitArchive(ctx context.Context, judge func(*archived.Archive) error) error {
	if err := c.CloseArchive(); err != nil {
		return err
	}
	return c.AwaitFurther(ctx, judge)
}

// AwaitFurther is AwaitArchive, but begins with the last view, because each new one loads the newest binlog file. Use
// it if judge asks only about facts from before that view.
func (c *Copy) AwaitFurther(ctx context.Context, judge func(*archived.Archive) error) (err error) {
	c.Progress("comparing with the archive", "", 0, 0)
	c.Archive, err = archived.Await(ctx, c.openOrExplain, c.Wait, c.explained(judge))
	if errors.Is(err, disaster.ErrNoFiles) {
		return fmt.Errorf("after %s, %w. `kingbus status` shows whether the cluster follows a source", c.Wait, err)
	}
	if errors.Is(err, restore.ErrUnarchived) {
		return &UnarchivedError{Waited: c.Wait, Err: err}
	}
	return err
}

// openOrExplain returns the open view, or else opens the archive. It shows why a new archive makes the command wait.
func (c *Copy) openOrExplain(ctx context.Context) (*archived.Archive, error) {
	if c.Archive != nil {
		return c.Archive, nil
	}
	a, err := c.Open(ctx)
	if errors.Is(err, disaster.ErrNoFiles) {
		c.showWait(err)
	}
	return a, err
}

// explained returns a judge that shows once why the wait is longer than the usual lag of an archive.
func (c *Copy) explained(judge func(*archived.Archive) error) func(*archived.Archive) error {
	const usualViews = 5 // Await needs about 8 s for them
	views := 0
	return func(a *archived.Archive) error {
		err := judge(a)
		views++
		if views == usualViews+1 && errors.Is(err, restore.ErrUnarchived) {
			c.showWait(err)
		}
		return err
	}
}

func (c *Copy) showWait(cause error) {
	c.Progress(fmt.Sprintf("waiting for up to %s (--wait), because %v", c.Wait, cause), "", 0, 0)
}

// CloseArchive closes c.Archive, if that is open.
func (c *Copy) CloseArchive() error {
	a := c.Archive
	c.Archive = nil
	if a == nil {
		return nil
	}
	return a.Close()
}
