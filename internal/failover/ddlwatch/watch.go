// Package ddlwatch notices three ways in which DDL can make a replica differ from its source, and stores them in the
// table of package distrust. So a switchover needs no time to find them. The watches run on the leader, and no commit
// waits for them.
//
//   - objects.go finds the tables and other objects that a replica lacks, because their DDL was not logged.
//   - loads.go finds the tables that were created or loaded again at the source without the binlog.
//   - binlog.go finds the logged DDL that gives each server its own values, such as a new AUTO_INCREMENT column.
//     It also finds the REPLACE that costs a replica its child rows, and tells a switchover when a migration has
//     last run.
package ddlwatch

import (
	"context"
	"log/slog"
	"sync"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/storage/catalogue"
)

// Watcher has what the watches need.
type Watcher struct {
	Fleet  *fleet.Fleet
	Binlog *catalogue.Catalogue
	// Dial sets no time limit for a response, because a server can have very many tables.
	Dial mysqlctl.Dialer
	Log  *slog.Logger

	asks    chan chan<- caughtUp
	logbook *logbook
}

// New returns a Watcher.
func New(f *fleet.Fleet, binlog *catalogue.Catalogue, dial mysqlctl.Dialer, log *slog.Logger) Watcher {
	return Watcher{f, binlog, dial, log, make(chan chan<- caughtUp), new(logbook)}
}

// Run watches until ctx ends.
func (w Watcher) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, work := range []func(context.Context){w.watchObjects, w.watchLoads, w.watchBinlog} {
		group.Go(func() { fleet.WhileLeading(ctx, w.Fleet.Stream, work) })
	}
	group.Wait()
	return nil
}

// awaitReplicas waits until the cluster has several managed servers, so that other clusters have no timers for this.
// It returns false if ctx ends first.
func (w Watcher) awaitReplicas(ctx context.Context) bool {
	now, err := w.Fleet.Now(), ctx.Err()
	for err == nil && len(now.Managed()) < 2 {
		now, err = w.Fleet.Store.Await(ctx, now.Revision)
	}
	return err == nil
}
