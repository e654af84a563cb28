package archived

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/stream"
)

// ErrUnexamined makes Await wait for that result.
var ErrUnexamined = errors.New("it has restarted with relaxed syncs, and the archive does not show yet whether it " +
	"was stopped normally")

// ShownGTIDs limits the GTIDs in a message, in bytes.
const ShownGTIDs = 200

// Await reads the archive again and again while it has no binlog, or while judge returns restore.ErrUnarchived, for
// up to wait. It returns the last view together with the error of judge. Call Close unless the view is nil.
func Await(
	ctx context.Context, open func(context.Context) (*Archive, error), wait time.Duration, judge func(*Archive) error,
) (a *Archive, err error) {
	const longestPause = 20 * time.Second // each new end loads the newest binlog file
	end := time.Now().Add(wait)
	for pause := time.Second / 2; ; pause = min(2*pause, longestPause) {
		last := !time.Now().Before(end)
		if a == nil {
			a, err = open(ctx)
		} else if err = a.refresh(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("read the archive again: %w", err), a.Close())
		}
		if errors.Is(err, disaster.ErrNoFiles) && !last && ctx.Err() == nil {
			notify.Pause(ctx, min(pause, time.Until(end)))
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := judge(a); last || (!errors.Is(err, restore.ErrUnarchived) && !errors.Is(err, ErrUnexamined)) {
			return a, err
		}
		notify.Pause(ctx, min(pause, time.Until(end)))
	}
}

// Covers returns restore.ErrUnarchived unless the archive knows all transactions of a server, or needs none.
func (a *Archive) Covers(st instance.State) error {
	if set := Unarchived(a.Status(), st); !set.IsEmpty() && !a.BackupsOnly() {
		return fmt.Errorf("%w: %s", restore.ErrUnarchived, set.Brief(ShownGTIDs))
	}
	return nil
}

// Unarchived returns the transactions of a server that a binlog lacks, also among its imports.
func Unarchived(now stream.Status, st instance.State) gtid.Set {
	known := now.Executed.Clone()
	known.AddSet(now.Imports.GTIDs())
	return st.Errant(known)
}

// AwaitServer is Await for all transactions of a server. If the archive has got some of them within wait, it asks more
// whether to wait again. more gets the error that names the others.
func AwaitServer(
	ctx context.Context, open func(context.Context) (*Archive, error), wait time.Duration, st instance.State,
	more func(error) bool,
) (*Archive, error) {
	for {
		var most, left uint64
		a, err := Await(ctx, open, wait, func(a *Archive) error {
			left = Unarchived(a.Status(), st).Count()
			most = max(most, left)
			return a.Covers(st)
		})
		if a == nil || !errors.Is(err, restore.ErrUnarchived) || left == most || !more(err) {
			return a, err
		}
		if err := a.Close(); err != nil {
			return nil, err
		}
	}
}
