package disaster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/archive"
)

// A recovery ends the archiving of the former cluster for good. So it first watches whether that
// cluster still writes into the archive. A cluster that has no leader, or cannot reach the store, writes
// nothing, so the recovery also looks for its nodes.
const (
	// leaseTime is how long it watches. That covers two renewals, and a change of the leader.
	leaseTime = archive.LeaseRenewal * 5 / 2
	// watchEvery is the pause between two listings.
	watchEvery = 2 * time.Second
	// maxSkew is the largest difference between this clock and that of the store. S3 refuses requests
	// beyond it.
	maxSkew = 15 * time.Minute
	// answerTime is how long it waits for the nodes.
	answerTime = 3 * time.Second
)

// ErrRunning is returned if a cluster has written into the archive since Look.
var ErrRunning = errors.New("a cluster still writes into this archive, and a recovery would end that for good")

// ErrNodesRun is returned if nodes answer at the addresses of the former cluster.
var ErrNodesRun = errors.New("the former cluster seems to run, and a recovery would end its archiving for good")

// awaitStop returns when nothing shows that the former cluster runs.
// The nodes come last, because one of them can start during the wait for the lease.
func (r *Recovery) awaitStop(ctx context.Context, from Archived) error {
	if err := r.awaitLease(ctx, from); err != nil {
		return err
	}
	return r.checkNodesGone(ctx, from)
}

// checkNodesGone returns ErrNodesRun, with the nodes that answer.
func (r *Recovery) checkNodesGone(ctx context.Context, from Archived) error {
	if r.TakeOver {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	var group sync.WaitGroup
	var mu sync.Mutex
	var running []string
	for name, address := range from.State.Nodes {
		group.Go(func() {
			if cluster.Answers(limited, address, from.Owner.ClusterID) {
				mu.Lock()
				defer mu.Unlock()
				running = append(running, fmt.Sprintf("%q at %q", name, address))
			}
		})
	}
	group.Wait()
	if len(running) == 0 {
		return ctx.Err()
	}
	slices.Sort(running)
	return fmt.Errorf("%w. These nodes answer: %s", ErrNodesRun, strings.Join(running, ", "))
}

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
