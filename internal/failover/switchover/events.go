package switchover

import (
	"context"
	"maps"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// Replication disables every scheduled event on replicas, and does not keep whether it was enabled at
// the source. A new source must run the same events as the old one. So the leader remembers their
// state in the settings of the cluster while it follows the source.

// eventsEvery is the interval at which the leader asks the source for its events.
const eventsEvery = 2 * time.Second

// observeEvents remembers the events of the source. Errors are no reason to
// stop: the source may have just been lost.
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
		return rememberEvents(ctx, u.fleet.Store.At(revision), c)
	})
	if err != nil {
		u.log.Debug("cannot read the scheduled events of the source", "server", source.Name, "error", err)
	}
	return true
}

// rememberEvents stores which events of the source are enabled, if that has changed.
func rememberEvents(ctx context.Context, store *roster.Store, source mysqlctl.Conn) error {
	found, err := source.Events(ctx)
	if err != nil {
		return err
	}
	return store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		if known, err := now.Source.Events(); err != nil || known != nil && maps.Equal(known, found) {
			return nil, err
		}
		return roster.Change{roster.EventsKey: meta.Encode(found)}, nil
	})
}
