package restorer

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
)

// measuredReplay replays the binlog, and returns the cost of the whole restore. fetch is in seconds.
func (j *restoreJob) measuredReplay(ctx context.Context, r *Restored, fetch float64) (*backups.Cost, error) {
	cost := &backups.Cost{FetchSeconds: fetch, BackupBytes: r.Plan.Size}
	if r.Plan.Left > 0 {
		cost.BinlogBytes = r.Plan.Binlog
	}
	measure := func() time.Duration {
		began := time.Now()
		cost.DiskBytes = max(cost.DiskBytes, scratch.SizeOfFiles(r.dir.Path, ""))
		return time.Since(began)
	}
	replaying, stop := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { // the relay log is gone at the end
		for took := measure(); notify.Pause(replaying, time.Second+50*took); {
			took = measure()
		}
	})
	began := time.Now()
	err := j.replay(ctx, r)
	cost.ReplaySeconds = time.Since(began).Seconds()
	stop()
	watch.Wait()
	if err != nil {
		return nil, err
	}
	measure()
	return cost, nil
}

// lastMeasured returns the last test with a cost, of the newest backup that has one. It returns nil without any.
func lastMeasured(all []backups.Backup) *backups.Result {
	for _, b := range slices.Backward(all) {
		for _, r := range slices.Backward(b.Tests) {
			if r.Cost != nil {
				return &r
			}
		}
	}
	return nil
}

// CostText says how much time and disk space the restore of a test has needed. r may be nil.
func CostText(r *backups.Result) string {
	if r == nil || r.Cost == nil {
		return "unknown until `kingbus backup test` has measured them with a recent backup"
	}
	took := func(seconds float64) time.Duration {
		return max(time.Second, time.Duration(seconds*float64(time.Second)).Round(time.Second))
	}
	c := r.Cost
	text := fmt.Sprintf("the test of %s needed %s to fetch %s", r.Ended.UTC().Format(time.DateOnly),
		took(c.FetchSeconds), config.FormatSize(c.BackupBytes))
	if c.BinlogBytes == 0 {
		return fmt.Sprintf("%s, and %s of disk; it had nothing to replay, so that time is unknown", text,
			config.FormatSize(c.DiskBytes))
	}
	return fmt.Sprintf("%s, %s to replay %s, and %s of disk", text, took(c.ReplaySeconds),
		config.FormatSize(c.BinlogBytes), config.FormatSize(c.DiskBytes))
}
