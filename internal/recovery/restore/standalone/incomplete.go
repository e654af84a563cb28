package standalone

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/history"
)

// upTo is a store that lists no objects of the binlog files after last.
type upTo struct {
	store.Store
	last binlog.Position
}

// List implements store.Store.
func (s upTo) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after) {
			file := archive.FileOf(o.Name)
			hidden := file != "" && (binlog.Position{File: file}).After(s.last)
			if !hidden && !yield(o, err) {
				return
			}
		}
	}
}

// ending says how the binlog of an archive ends. end is Config.End. It returns an error if a replay
// could apply abandoned transactions.
func ending(found archive.Audit, end string) (e restore.Ending, err error) {
	if l, lacks := found.First(archive.LacksHistory); lacks {
		return e, fmt.Errorf("the archive is incomplete: %s. Copy these directories again. A restore with "+
			"`--archive-end %s` reads the archive up to there", l.Text, l.File)
	}
	l, lacks := found.First(archive.LacksEnd)
	switch {
	case end != "" && end != found.End.File:
		return e, fmt.Errorf("--archive-end: the archive has no file %.64q. `kingbus archive list` shows them", end)
	case found.NoOwner != nil:
		e.Warnings = append(e.Warnings, fmt.Sprintf("the archive is read only up to %s. It lacks its objects in "+
			"cluster/ and state/, so nothing says where the binlog has ended", found.End))
	case end != "":
		e.Warnings = append(e.Warnings, fmt.Sprintf("the archive is read only up to %s", found.End))
	case lacks:
		e.Early = &restore.Refusal{
			Err: fmt.Errorf("the archive is incomplete, and ends at %s: %s", found.End, l.Text),
			Next: "copy the archive again, as docs/archive.md describes. To restore what this copy has, add " +
				"--archive-end " + found.End.File,
		}
		e.Warnings = append(e.Warnings, e.Early.Error())
	case found.Doubt != "":
		e.Warnings = append(e.Warnings, found.Doubt)
	}
	list, err := found.State.Histories()
	if n := list.Of(found.End.File); !list.AbandonedAfter(n).IsEmpty() {
		e.Warnings = append(e.Warnings, fmt.Sprintf("the archive ends in history %d. It has transactions that a later "+
			"history has abandoned: %s", n, history.Brief(list.AbandonedAfter(n))))
	}
	return e, err
}

// withoutTail adds the way on to an error with which the last files were read.
func withoutTail(err error, a *archive.Archive) error {
	head, open := a.Split()
	if len(open) == 0 {
		head = head[:max(0, len(head)-1)]
	}
	if len(head) == 0 || !errors.Is(err, store.ErrNotFound) && !errors.As(err, new(*archive.DamagedError)) {
		return err
	}
	return fmt.Errorf("%w. Copy the object again. A restore with `--archive-end %s` reads only the files before it",
		err, head[len(head)-1].Name)
}
