// Package binlogsync decides when the source skips the sync of its binlog, and sets sync_binlog at the servers.
//
// With kingbus_source_syncs = innodb, the source skips that sync while kingbus could replace it by a copy after a
// crash. Package fleet has the steps, and says why their order is safe.
package binlogsync

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
)

// Archive is the part of rejoin.Archive on which an automatic rebuild depends.
type Archive interface {
	Ready() error
	HasTestedBackup() bool
}

// Monitor is the part of a *detect.Monitor that has the verdict, and that tells the other nodes the result.
type Monitor interface {
	Facts() verdict.Facts
	NoteSyncs(uuid, why string)
	ForgetSyncs()
}

// Keeper keeps sync_binlog at the value that is safe. All fields are required.
type Keeper struct {
	Fleet   *fleet.Fleet
	Monitor Monitor
	Archive Archive
	// Voters returns their number.
	Voters func() int
	Log    *slog.Logger
}

const (
	// skippingEvery is the time between two looks at the servers while the source skips the sync.
	skippingEvery = 10 * time.Second
	// syncsEvery is the time between two looks at the servers while the source syncs its binlog against the setting.
	syncsEvery = 2 * time.Second
	// rotationRetry is the pause after a failed rotation of the source. Each one that hangs keeps a connection.
	rotationRetry = time.Minute
)

// leadership is the state of a Keeper while its node leads.
type leadership struct {
	Keeper
	servers fleet.SyncsSurvey
	// found is the last result of servers. It is from the link that began at a time, and is valid until next.
	found      string
	link, next time.Time
	// rotateAfter is the earliest time for a rotation of the source.
	rotateAfter time.Time
}

// Run works on the leader, from the first managed server on, until ctx ends. It asks no server while the setting is
// off and no server has a record.
func (k Keeper) Run(ctx context.Context) error {
	if k.Fleet.AwaitManaged(ctx) {
		fleet.WhileLeading(ctx, k.Fleet.Stream, k.keep)
	}
	return nil
}

func (k Keeper) keep(ctx context.Context) {
	l := leadership{Keeper: k, servers: fleet.SyncsSurvey{Fleet: k.Fleet}}
	defer k.Monitor.ForgetSyncs()
	for notify.Pause(ctx, notify.Next(time.Second)) {
		now := k.Fleet.Now()
		if now.Switching() { // a switchover ends the state itself, and a failover must not wait for the old source
			continue
		}
		var err error
		source, managed := k.Fleet.LastSource()
		if managed {
			err = l.keepSource(ctx, now, source)
		}
		for _, s := range now.Managed() {
			if s.Name != source.Name && !now.Of(s.Name).Unfenced { // the fence needs the old file
				err = errors.Join(err, k.Fleet.Syncs().SyncBinlogNow(ctx, s))
			}
		}
		if err != nil {
			k.Log.Debug("cannot change sync_binlog; retrying", "error", err)
		}
	}
}

// keepSource begins or ends the state at the source. It leaves it as it is while a new link is awaited.
func (l *leadership) keepSource(ctx context.Context, now *roster.Roster, source mysqlctl.Server) error {
	own, link := now.Relaxed(source.UUID).Own, l.Fleet.Host.Link()
	if !own && l.Fleet.Host.Variables().SourceSyncs != variable.SyncsInnoDB {
		l.Monitor.NoteSyncs(source.UUID, "")
		return nil
	}
	facts := l.Monitor.Facts()
	why := l.obstacle(facts, source, link)
	linked := facts.Linked && !link.Since.IsZero()
	due := !link.Since.Equal(l.link) || !time.Now().Before(l.next)
	if why == "" && linked && due {
		l.found = l.servers.Obstacle(ctx, source, l.Archive.HasTestedBackup())
		l.link, l.next = link.Since, time.Now().Add(syncsEvery)
		if own && l.found == "" {
			l.next = time.Now().Add(skippingEvery)
		}
	}
	if why == "" && linked {
		why = l.found
	}
	l.Monitor.NoteSyncs(source.UUID, why)
	switch {
	case why == "" && !own && linked && due:
		err := l.Fleet.Syncs().SkipBinlogSync(ctx, source, now.Revision)
		if err == nil {
			l.Log.Info("the source no longer syncs its binlog at each commit", "server", source.Name)
		}
		return err
	case why == "" || !own:
		return nil
	}
	l.next = time.Now().Add(syncsEvery)
	// A rotation behind a commit that waits would keep a new link out.
	if !linked || facts.Stalled || time.Now().Before(l.rotateAfter) {
		return l.Fleet.Syncs().SyncLaterCommits(ctx, source)
	}
	if err := l.Fleet.Syncs().SyncBinlogNow(ctx, source); err != nil {
		l.rotateAfter = time.Now().Add(rotationRetry)
		return err
	}
	l.Log.Info("the source syncs its binlog again", "server", source.Name, "reason", why)
	return nil
}

// obstacle returns why the source must sync its binlog, as far as that needs no query, or "".
func (k Keeper) obstacle(f verdict.Facts, source mysqlctl.Server, link fleet.Link) string {
	values, unseen := k.Fleet.Host.Variables(), health.UnseenRewind()
	switch {
	case values.SourceSyncs != variable.SyncsInnoDB:
		return "the setting source-syncs is all"
	case f.MariaDB:
		return "the setting is only for MySQL"
	case !f.Auto || values.Rejoin != variable.RejoinRebuild:
		return "it needs `kingbus config set failover=auto rejoin=rebuild`"
	case !f.Accepted.Covers(unseen):
		return "it needs `" + unseen.AcceptCommand() + "`, so that kingbus may rebuild the source after a power loss"
	case k.Voters() < 3:
		return "the cluster has fewer than three voters"
	case link.Refusal != "":
		return "kingbus cannot follow the source"
	case k.Fleet.Now().Relaxed(source.UUID).Crash.Own():
		return verdict.CrashedSource(source.Name, f.Candidate)
	}
	if err := k.Archive.Ready(); err != nil {
		return "a rebuild must first save errant transactions, but " + err.Error()
	}
	return verdict.SyncsObstacle(f)
}
