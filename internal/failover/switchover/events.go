package switchover

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// Replication disables every scheduled event on replicas, and does not keep whether it was enabled at
// the source. A new source must run the same events as the old one. So the leader remembers their
// state in the settings of the cluster while it follows the source. It also remembers whether the event
// scheduler runs them, because that is often off at replicas.

// eventsEvery is the interval at which the leader asks the source for its events.
const eventsEvery = 2 * time.Second

// observeEvents remembers the events of the source, and starts its scheduler again after a restart. Errors are no
// reason to stop: the source may have just been lost.
func (u *upkeep) observeEvents(ctx context.Context, revision uint64) (done bool) {
	source, known := u.fleet.LastSource()
	if !known {
		return true
	}
	err := u.fleet.Polling().On(ctx, source, func(c mysqlctl.Conn) error {
		uuid, err := c.UUID(ctx)
		if err != nil || !strings.EqualFold(uuid, mysqlctl.UUIDOf(u.fleet.Stream.Status().Source)) {
			return err
		}
		due, err := rememberEvents(ctx, u.fleet, u.fleet.Store.At(revision), c, source.UUID)
		if err != nil || !due || u.fleet.Host.Variables().Failover == variable.FailoverFollow {
			return err
		}
		if err := u.unchanged(revision)(ctx); err != nil {
			return err
		}
		if err := c.StartScheduler(ctx); err != nil {
			return err
		}
		u.log.Info("started the event scheduler of the source again", "server", source.Name)
		return nil
	})
	if err != nil {
		u.log.Debug("cannot read or start the scheduled events of the source", "server", source.Name, "error", err)
	}
	return true
}

// rememberEvents stores which events of the source are enabled, and whether they run. due is that of schedulerOf.
func rememberEvents(
	ctx context.Context, f *fleet.Fleet, store *roster.Store, source mysqlctl.Conn, uuid string,
) (due bool, _ error) {
	found, err := source.Events(ctx)
	var scheduler json.RawMessage
	if err == nil && slices.Contains(slices.Collect(maps.Values(found)), true) {
		scheduler, due, err = schedulerOf(ctx, source, uuid, store.Now().Source.Scheduler)
	}
	before := store.Now()
	var lacks []health.Lack
	if err == nil { // the new record no longer says which events should run
		lacks, err = f.LacksWithEvents(ctx, before, source, found)
	}
	if err != nil {
		return false, err
	}
	return due, store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		change := roster.Change{roster.EventsKey: meta.Encode(found)}
		if !slices.Equal(lacks, before.Lacks) {
			change[formats.LacksKey] = roster.EncodeLacks(lacks)
		}
		if !bytes.Equal(now.Values[roster.SchedulerKey], scheduler) {
			change[roster.SchedulerKey] = scheduler
		}
		known, err := now.Source.Events()
		if len(change) == 1 && (err != nil || known != nil && maps.Equal(known, found)) {
			return nil, err
		}
		return change, nil
	})
}

// schedulerOf returns the next value of roster.SchedulerKey. due means that a restart, and no operator, has stopped a
// scheduler that kingbus starts.
func schedulerOf(
	ctx context.Context, source mysqlctl.Conn, uuid string, last *roster.Scheduler,
) (value json.RawMessage, due bool, _ error) {
	var next roster.Scheduler
	if last != nil && last.Starts == uuid {
		next = *last
	}
	runs, err := source.SchedulerRuns(ctx)
	if err == nil && !runs && next.Starts != "" {
		var decided bool
		decided, err = source.SchedulerWasSet(ctx)
		due = !decided
	}
	if err != nil || !runs && !due {
		return nil, false, err
	}
	return meta.Encode(next), due, nil
}

// moveScheduler starts the event scheduler of a new source if that of the old one ran. old has the events of the old
// source.
func moveScheduler(ctx context.Context, store *roster.Store, c mysqlctl.Conn, uuid string, old map[string]bool) error {
	if store.Now().Source.Scheduler == nil {
		return nil
	}
	runs, err := c.SchedulerRuns(ctx)
	if err != nil {
		return err
	}
	if set, err := c.SchedulerWasSet(ctx); err != nil || runs && !set { // its configuration starts the scheduler
		return err
	}
	events, err := c.Events(ctx)
	if err != nil {
		return err
	}
	for name, enabled := range events {
		if enabled && !old[name] && !runs {
			return fmt.Errorf("it would run %s, which the old source did not run", name)
		}
	}
	if err := store.Put(ctx, roster.SchedulerKey, meta.Encode(roster.Scheduler{Starts: uuid})); err != nil {
		return err
	}
	return c.StartScheduler(ctx)
}
