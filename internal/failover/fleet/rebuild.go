package fleet

import (
	"context"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
)

// A rebuild ends the records that distrust a server, but only with evidence that the copy has arrived: after CLONE,
// the server has restarted, and has the donor's transactions without their binlog. A server that has them so from an
// earlier copy would look the same after a mere restart. The number of its binlog files tells both apart.

// hasCopy reports whether a server has got the copy of a rebuild. started is the start of its present process.
func hasCopy(ctx context.Context, c mysqlctl.Conn, r roster.Rebuild, started int64) (bool, error) {
	if r.Copy == "" || r.CopyStarted == started {
		return false, nil
	}
	copied, err := gtid.ParseSet(r.Copy)
	if err != nil {
		return false, err
	}
	has, err := c.HasNewCopy(ctx, copied, r.CopyFiles)
	return has && err == nil, err
}

// isRebuilt is hasCopy for the present process. It asks the server only if a rebuild has begun.
func isRebuilt(ctx context.Context, c mysqlctl.Conn, r roster.Rebuild) (bool, error) {
	if r.Copy == "" {
		return false, nil
	}
	started, err := c.StartTime(ctx)
	if err != nil {
		return false, err
	}
	return hasCopy(ctx, c, r, started)
}

// nextRebuild returns what a record must say before a copy begins. It keeps a copy that
// may be running, and one that has arrived.
func (f *Fleet) nextRebuild(
	ctx context.Context, c mysqlctl.Conn, old roster.Rebuild, copied gtid.Set,
) (roster.Rebuild, error) {
	started, err := c.StartTime(ctx)
	if err != nil || started == old.CopyStarted {
		return old, err
	}
	if arrived, err := hasCopy(ctx, c, old, started); err != nil || arrived {
		return old, err
	}
	next := roster.Rebuild{Copy: copied.Line(), CopyStarted: started}
	if f.Stream.Status().Node.Format >= formats.CopyFiles {
		next.CopyFiles, err = c.FilesSinceCopy(ctx, copied)
	}
	return next, err
}

// NoteCopy adds a rebuild to the records of its server, if that has any. copied are the transactions of the donor.
func (f *Fleet) NoteCopy(ctx context.Context, s, donor mysqlctl.Server, copied gtid.Set) error {
	return f.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if err := f.noteRelaxed(ctx, c, s, &copied); err != nil {
			return err
		}
		if err := f.unsyncedCopy(ctx, c, s, copied); err != nil {
			return err
		}
		if err := f.differenceCopy(ctx, c, s, donor, copied); err != nil {
			return err
		}
		if err := f.filteredCopy(ctx, c, s, copied); err != nil {
			return err
		}
		return f.partialCopy(ctx, c, s, copied)
	})
}

func (f *Fleet) unsyncedCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old, found := f.Now().Unsynced(s.UUID)
	if !found {
		return nil
	}
	u := old
	if u.Rebuild, err = f.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || u == old {
		return err
	}
	return f.Store.SwapUnsynced(ctx, old, u)
}

func (f *Fleet) partialCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old := f.Now().Partial(s.UUID)
	if !old.Exists() {
		return nil
	}
	p := old
	if p.Rebuild, err = f.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || p == old {
		return err
	}
	if _, err = c.Exec(ctx, "STOP REPLICA"); err != nil { // its next dump would replace the mark
		return err
	}
	return f.Store.SwapPartial(ctx, old, p)
}
