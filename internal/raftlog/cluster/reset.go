package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/segment"
)

// Resetting the log. If no peer has the entries that follow this node's log, the node begins a new
// log, with the state of a peer. First it writes the peer's state to the file "install", in the
// format of a checkpoint. From then on, this is the only state on disk until the log is complete. A
// start that finds the file continues the reset.

// note stores the state that the log must reach.
func (c *catcher) note(job folder.Checkpoint) error {
	if err := c.whileFull(func() error { return c.n.dir.SaveInstall(job) }); err != nil {
		return fmt.Errorf("reset the log: %w", err)
	}
	return nil
}

// whileFull is like Node.whileFull. It also frees the entries that the cluster has purged.
func (c *catcher) whileFull(f func() error) error {
	return c.n.whileFull(c.n.applierEnded, func() error {
		err := f()
		if noSpace(err) {
			if _, failed := c.dropPurged(); failed != nil {
				return failed
			}
		}
		return err
	})
}

// dropPurged removes segments of a log that is being fetched anew, if the cluster has purged them
// since. It reports whether there were any. The saver does not do that, because there is no checkpoint
// yet. The state that the log has to reach may still name their files: see purged.go.
//
// Before a reset, the old log may leave no room for the file "install". If all of it is applied and purged,
// it is given up, together with its checkpoints. A start without any state takes the log for lost, and
// fetches it again.
func (c *catcher) dropPurged() (bool, error) {
	n := c.n
	if c.job == nil {
		if last := n.segments.LastIndex(); n.applied.Load() != last || n.PurgedTo() <= last {
			return false, nil
		}
		n.saver.forget()
		if err := n.saver.clear(); err != nil {
			return false, err
		}
	}
	first := n.segments.FirstIndex()
	if err := n.segments.DropBefore(n.PurgedTo()); err != nil {
		return false, fmt.Errorf("drop segments: %w", err)
	}
	return n.segments.FirstIndex() > first, nil
}

// reset empties the log, so that it begins after the given entry. It cannot be cancelled, because
// the state machine and the log must change together.
func (c *catcher) reset(job folder.Checkpoint, before entryID) error {
	n := c.n
	if err := c.note(job); err != nil {
		return err
	}
	err := n.inApplier(func(a *applier) error {
		a.beginReview(before)
		return n.machine.Replace(job.State)
	})
	if err != nil {
		return err
	}
	n.applied.set(0)
	n.saver.forget()
	err = n.whileFull(n.applierEnded, func() error { return n.segments.ResetTo(before.index, before.term) })
	if err != nil {
		return fmt.Errorf("reset the log: %w", err)
	}
	c.job, c.reindexed = &job, true
	if err := n.saver.clear(); err != nil {
		return fmt.Errorf("reset the log: %w", err)
	}
	return nil
}

// reindex passes the entries that an earlier attempt of the job has fetched to the state machine.
func (c *catcher) reindex(ctx context.Context, job folder.Checkpoint) error {
	c.job = &job
	if c.reindexed {
		return nil
	}
	n := c.n
	first, last := n.segments.FirstIndex(), n.segments.LastIndex()
	err := n.inApplier(func(a *applier) error {
		a.beginReview(entryID{first - 1, 0})
		return n.machine.Replace(job.State)
	})
	if err == nil && last >= first {
		err = c.readBack(ctx, first, last)
	}
	c.reindexed = err == nil
	return err
}

// beginReview makes the applier continue after an entry, with nothing applied.
func (a *applier) beginReview(before entryID) {
	a.disk.close()
	clear(a.batch)
	a.batch, a.bytes, a.segment, a.last, a.reindex = a.batch[:0], 0, 0, before, true
}

// readBack applies committed entries of this node's log. If an entry is damaged, it first fetches
// the entry from a peer.
func (c *catcher) readBack(ctx context.Context, from, to uint64) error {
	for next := from; next <= to; {
		err := c.readOn(&next, to)
		var corrupt *segment.CorruptError
		if errors.As(err, &corrupt) && corrupt.Index != 0 {
			if err = c.n.repairer.repair(ctx, corrupt); err == nil ||
				errors.Is(err, segment.ErrRange) { // the entry has been repaired
				continue
			}
			if errors.Is(err, segment.ErrPoisoned) {
				return err
			}
			if answer := (*fetchError)(nil); c.job != nil && errors.As(err, &answer) {
				// The peers may have purged it. Nothing in this log was acknowledged, so fetch the rest again.
				c.n.log.Warn("a corrupted entry cannot be repaired; fetching the log again from there",
					"entry", corrupt.Index, "path", corrupt.File, "offset", corrupt.Offset, "error", err)
				return c.n.segments.EndBefore(corrupt.Index)
			}
			c.n.log.Error("a corrupted entry of the log cannot be repaired yet; trying again",
				"entry", corrupt.Index, "path", corrupt.File, "offset", corrupt.Offset, "error", err)
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(catchUpRetry):
				continue
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readOn is readBack up to the first damaged entry. It sets next to the entry after the last
// applied one.
func (c *catcher) readOn(next *uint64, to uint64) error {
	n := c.n
	r, err := n.readFrom(*next)
	if err != nil {
		return err
	}
	defer r.Close()
	for *next <= to {
		var batch []fetched
		var failed error
		for bytes := 0; *next+uint64(len(batch)) <= to && bytes < catchUpBatch; {
			e, at, err := r.Next()
			if errors.Is(err, io.EOF) {
				err = errors.New("the log ends before it")
			}
			if err != nil {
				failed = fmt.Errorf("read entry %d: %w", *next+uint64(len(batch)), err)
				break
			}
			e.Data, e.Payload = append([]byte(nil), e.Data...), append([]byte(nil), e.Payload...)
			batch = append(batch, fetched{e, at})
			bytes += len(e.Payload) + 100
		}
		if err := c.apply(batch); err != nil {
			return err
		}
		*next += uint64(len(batch))
		if failed != nil {
			return failed
		}
	}
	return nil
}

// fetched is an entry with its location on disk.
type fetched struct {
	segment.Entry
	at segment.Location
}

// apply applies entries that are committed and on disk.
func (c *catcher) apply(batch []fetched) error {
	if len(batch) == 0 {
		return nil
	}
	n := c.n
	return n.inApplier(func(a *applier) error {
		for _, f := range batch {
			if err := a.addStored(f.Entry, f.at); err != nil {
				return err
			}
		}
		if err := a.flush(); err != nil {
			return err
		}
		if !a.reindex {
			n.applied.set(a.last.index)
		}
		return nil
	})
}

// finish compares this node's state with the job's state. If the log was reset, it adopts the job's
// state instead. It cannot be cancelled.
func (c *catcher) finish(job folder.Checkpoint) error {
	n := c.n
	if term, err := n.segments.Term(job.Index); err != nil || term != job.Term {
		return errors.Join(fmt.Errorf("%w: entry %d has term %d here, and term %d on a peer", ErrDiverged, job.Index,
			term, job.Term), err)
	}
	if err := n.hard.saveCommitTo(job.Index); err != nil {
		return err
	}
	if c.job == nil {
		return n.inApplier(func(*applier) error {
			state, err := n.machine.Snapshot()
			if err == nil && string(state) != string(job.State) {
				err = fmt.Errorf(
					"%w: the state after entry %d differs from that of a peer; "+folder.AddAgain,
					ErrDiverged,
					job.Index,
				)
			}
			return err
		})
	}
	err := n.inApplier(func(a *applier) error {
		if err := n.machine.Adopt(job.Index, job.State); err != nil {
			return err
		}
		a.reindex, a.group, a.last = false, job.Group, entryID{job.Index, job.Term}
		n.setGroup(job.Group)
		return nil
	})
	if err == nil {
		err = c.whileFull(func() error {
			return n.inApplier(func(a *applier) error { return a.saveState(job) })
		})
	}
	if err != nil {
		return err
	}
	if err := n.dir.RemoveInstall(); err != nil {
		return fmt.Errorf("reset the log: %w", err)
	}
	c.job, c.reindexed = nil, false
	n.applied.set(job.Index)
	return nil
}

// saveState makes the current state durable, even in the middle of a segment.
func (a *applier) saveState(c folder.Checkpoint) error {
	if a.segment != 0 {
		if _, err := a.n.machine.Checkpoint(a.segment, a.n.segments.FirstIndex()); err != nil {
			return fmt.Errorf("checkpoint at entry %d: %w", c.Index, err)
		}
	}
	return a.n.dir.SaveCheckpoint(c)
}
