package archiving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Errant implements rejoin.Archive.
type Errant struct{ *Archiver }

// Ready implements rejoin.Archive.
func (a Errant) Ready() error {
	switch s := a.archiveSent.Load(); {
	case a.archive == nil:
		return errors.New("the leader has no archive: see docs/archive.md")
	case s == nil || s.Status == nil || s.Status.Error != "" && !s.Status.Upkeep:
		return errors.New("the archive does not work: see `kingbus status`")
	}
	return nil
}

// Save implements rejoin.Archive.
func (a Errant) Save(ctx context.Context, write func(io.Writer) error) (string, error) {
	return a.archive.PutErrant(ctx, time.Now(), write)
}

// Load implements rejoin.Archive.
func (a Errant) Load(ctx context.Context, object string, to io.Writer) error {
	if a.archive == nil {
		return fmt.Errorf("the transactions are in the archive as %s: ask a node that has the setting archive", object)
	}
	return a.archive.Errant(ctx, object, to)
}

// HasTestedBackup implements rejoin.Archive.
func (a Errant) HasTestedBackup() bool {
	s := a.archiveSent.Load()
	if s == nil || s.Status == nil || s.Status.Backups == nil {
		return false
	}
	b := s.Status.Backups
	passed := !b.Proven.IsZero() && !b.Failed() && !b.Settled
	return passed && !b.Untested && len(b.Ranges) > 0 && b.Limit == "" && b.Damaged == 0
}
