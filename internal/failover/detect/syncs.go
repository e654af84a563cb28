package detect

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
)

// With kingbus_source_syncs = innodb, the source skips the sync of its binlog while kingbus could replace it by a
// copy after a crash. This file decides that. Package fleet has the steps, and says why their order is safe.

// Archive is the part of rejoin.Archive on which an automatic rebuild depends.
type Archive interface {
	Ready() error
	HasTestedBackup() bool
}

const (
	// syncsEvery is the time between two looks at the servers while the source syncs its binlog against the setting.
	syncsEvery = 2 * time.Second
	// rotationRetry is the pause after a failed rotation of the source. Each one that hangs keeps a connection.
	rotationRetry = time.Minute
)

// syncsKeeper is the state of keepSyncs.
type syncsKeeper struct {
	*Monitor
	servers fleet.SyncsSurvey
	// found is the last result of servers. It is from the link that began at a time, and is valid until next.
	found      string
	link, next time.Time
	// rotateAfter is the earliest time for a rotation of the source.
	rotateAfter time.Time
}

// keepSyncs runs on the leader. It asks no server while the setting is off and no server has a record.
func (m *Monitor) keepSyncs(ctx context.Context) {
	k := syncsKeeper{Monitor: m, servers: fleet.SyncsSurvey{Fleet: m.fleet}}
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.own.Syncs = ""
	}()
	for notify.Pause(ctx, notify.Next(time.Second)) {
		now := m.fleet.Now()
		if now.Switching() { // a switchover ends the state itself, and a failover must not wait for the old source
			continue
		}
		var err error
		source, managed := m.fleet.LastSource()
		if managed {
			err = k.keepSource(ctx, now, source)
		}
		for _, s := range now.Managed() {
			if s.Name != source.Name && !now.Of(s.Name).Unfenced { // the fence needs the old file
				err = errors.Join(err, m.fleet.Syncs().SyncBinlogNow(ctx, s))
			}
		}
		if err != nil {
			m.cfg.Log.Debug("cannot change sync_binlog; retrying", "error", err)
		}
	}
}

// keepSource begins or ends the state at the source. It leaves it as it is while a new link is awaited.
func (k *syncsKeeper) keepSource(ctx context.Context, now *roster.Roster, source mysqlctl.Server) error {
	own, link := now.Relaxed(source.UUID).Own, k.fleet.Host.Link()
	if !own && k.fleet.Host.Variables().SourceSyncs != variable.SyncsInnoDB {
		k.update(source.UUID, func(r *watchReport) { r.Syncs = "" })
		return nil
	}
	facts := k.Facts()
	why := k.syncsObstacle(facts, source, link)
	linked := facts.Linked && !link.Since.IsZero()
	due := !link.Since.Equal(k.link) || !time.Now().Before(k.next)
	if why == "" && linked && due {
		k.found = k.servers.Obstacle(ctx, source, k.cfg.Archive.HasTestedBackup())
		k.link, k.next = link.Since, time.Now().Add(syncsEvery)
		if own && k.found == "" {
			k.next = time.Now().Add(surveyEvery)
		}
	}
	if why == "" && linked {
		why = k.found
	}
	k.update(source.UUID, func(r *watchReport) { r.Syncs = roster.Clip(why) })
	switch {
	case why == "" && !own && linked && due:
		err := k.fleet.Syncs().SkipBinlogSync(ctx, source, now.Revision)
		if err == nil {
			k.cfg.Log.Info("the source no longer syncs its binlog at each commit", "server", source.Name)
		}
		return err
	case why == "" || !own:
		return nil
	}
	k.next = time.Now().Add(syncsEvery)
	// A rotation behind a commit that waits would keep a new link out.
	if !linked || facts.Stalled || time.Now().Before(k.rotateAfter) {
		return k.fleet.Syncs().SyncLaterCommits(ctx, source)
	}
	if err := k.fleet.Syncs().SyncBinlogNow(ctx, source); err != nil {
		k.rotateAfter = time.Now().Add(rotationRetry)
		return err
	}
	k.cfg.Log.Info("the source syncs its binlog again", "server", source.Name, "reason", why)
	return nil
}

// syncsObstacle returns why the source must sync its binlog, as far as that needs no query, or "".
func (m *Monitor) syncsObstacle(f verdict.Facts, source mysqlctl.Server, link fleet.Link) string {
	values, unseen := m.fleet.Host.Variables(), health.UnseenRewind()
	switch {
	case values.SourceSyncs != variable.SyncsInnoDB:
		return "the setting source-syncs is all"
	case m.fleet.Stream.Status().Node.Format < formats.SourceSyncs:
		return "the cluster still has the data format of an older kingbus: " + formats.Finish
	case f.MariaDB:
		return "the setting is only for MySQL"
	case !f.Auto || values.Rejoin != variable.RejoinRebuild:
		return "it needs `kingbus config set failover=auto rejoin=rebuild`"
	case !f.Accepted.Covers(unseen):
		return "it needs `" + unseen.AcceptCommand() + "`, so that kingbus may rebuild the source after a power loss"
	case m.cfg.Voters() < 3:
		return "the cluster has fewer than three voters"
	case link.Refusal != "":
		return "kingbus cannot follow the source"
	case m.fleet.Now().Relaxed(source.UUID).Crash.Own():
		return verdict.CrashedSource(source.Name, f.Candidate)
	}
	if err := m.cfg.Archive.Ready(); err != nil {
		return "a rebuild must first save errant transactions, but " + err.Error()
	}
	return verdict.SyncsObstacle(f)
}
