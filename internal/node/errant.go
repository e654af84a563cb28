package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// errantArchive implements rejoin.Archive.
type errantArchive struct{ n *Node }

func (a errantArchive) Ready() error {
	switch s := a.n.archiveSent.Load(); {
	case a.n.archive == nil:
		return errors.New("the leader has no archive: see docs/archive.md")
	case s == nil || s.Status == nil || s.Status.Error != "" && !s.Status.Upkeep:
		return errors.New("the archive does not work: see `kingbus status`")
	}
	return nil
}

func (a errantArchive) Save(ctx context.Context, write func(io.Writer) error) (string, error) {
	return a.n.archive.PutErrant(ctx, time.Now(), write)
}

func (a errantArchive) Load(ctx context.Context, object string, to io.Writer) error {
	if a.n.archive == nil {
		return fmt.Errorf("the transactions are in the archive as %s: ask a node that has the setting archive", object)
	}
	return a.n.archive.Errant(ctx, object, to)
}

func (a errantArchive) HasTestedBackup() bool {
	s := a.n.archiveSent.Load()
	if s == nil || s.Status == nil || s.Status.Backups == nil {
		return false
	}
	b := s.Status.Backups
	return !b.Proven.IsZero() && !b.Failed() && !b.Untested && len(b.Ranges) > 0 && b.Limit == "" && b.Damaged == 0
}
