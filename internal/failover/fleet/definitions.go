package fleet

import (
	"context"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

const (
	// definitionsTime limits a comparison of definitions, so that a check and a dry run end in time.
	definitionsTime = 5 * time.Second
	// mostComparing limits how many of them run at once, because each has the names of all tables in memory.
	mostComparing = 3
)

// MissingTables returns the findings about the tables and columns that a judged replica lacks. It can take seconds, so
// no step of a switch may call it.
func (f *Fleet) MissingTables(ctx context.Context, source mysqlctl.Server, l Listed) health.Findings {
	if l.err != nil || l.state.Channel == nil || l.Findings.Contains(health.ReplicationFilter, health.PartialReplica) {
		return nil // another finding says more
	}
	ctx, cancel := context.WithTimeout(ctx, definitionsTime+CheckTime)
	defer cancel()
	missing := instance.Missing{Unknown: "this node is comparing too many other servers"}
	select {
	case f.poller.comparing <- struct{}{}:
		missing = f.Dial.MissingAt(ctx, source, l.login, definitionsTime)
		<-f.poller.comparing
	case <-ctx.Done():
	}
	return health.OfDefinitions(l.Name, missing, f.Store.Accepted())
}
