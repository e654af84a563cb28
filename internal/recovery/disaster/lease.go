package disaster

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/storage/archive"
)

// A recovery ends the archiving of the former cluster for good. So it first watches whether that
// cluster still writes into the archive.
const (
	// leaseTime is how long it watches. That covers two renewals, and a change of the leader.
	leaseTime = archive.LeaseRenewal * 5 / 2
	// watchEvery is the pause between two listings.
	watchEvery = 2 * time.Second
	// maxSkew is the largest difference between this clock and that of the store. S3 refuses requests
	// beyond it.
	maxSkew = 15 * time.Minute
)

// ErrRunning is returned if a cluster has written into the archive since Look.
var ErrRunning = errors.New("a cluster still writes into this archive, and a recovery would end that for good")

// awaitLease returns when the former cluster has written nothing for leaseTime. It returns at once
// if the last write is old by any clock.
func (r *Recovery) awaitLease(ctx context.Context, from Archived) error {
	if r.TakeOver || time.Since(from.Activity.Last) > leaseTime+maxSkew {
		return nil
	}
	if left := leaseTime - time.Since(from.looked); left > 0 && r.Waiting != nil {
		r.Waiting(left)
	}
	for {
		over := time.Since(from.looked) >= leaseTime
		if err := r.checkSilent(ctx, from); err != nil || over {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(watchEvery):
		}
	}
}

// checkSilent returns ErrRunning if a cluster has written since Look.
func (r *Recovery) checkSilent(ctx context.Context, from Archived) error {
	if r.TakeOver {
		return nil
	}
	now, err := r.Archive.Activity(ctx)
	if err == nil && now.Since(from.Activity) {
		return ErrRunning
	}
	return err
}
