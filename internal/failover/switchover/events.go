package switchover

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// Replication disables every scheduled event on replicas, and does not keep whether it was enabled at
// the source. A new source must run the same events as the old one. So the leader remembers their
// state in the settings of the cluster while it follows the source.

const (
	// eventsKey is the key of the events of the source.
	eventsKey = "events"
	// eventsEvery is the interval at which the leader asks the source for its events.
	eventsEvery = 2 * time.Second
)

// SourceEvents returns the events of the last source, like mysqlctl.Conn.Events.
func SourceEvents(now meta.Settings) (out map[string]bool, err error) {
	value := now.Values[eventsKey]
	if len(value) == 0 {
		return nil, nil // the leader has not asked for them yet
	}
	if err := meta.Decode(value, &out); err != nil {
		return nil, fmt.Errorf("the events of the source in the settings of the cluster: %w", err)
	}
	return out, nil
}

// observeEvents remembers the events of the source, if it is time for that. Errors are no reason to
// stop: the source may have just been lost.
func (r *Runner) observeEvents(ctx context.Context, revision uint64) {
	if r.cfg.Host.Link().Since.IsZero() || !due(r.eventsAt, eventsEvery) {
		return
	}
	r.eventsAt = time.Now()
	source, known := r.source()
	if !known {
		return
	}
	err := r.poll().On(ctx, source, func(c mysqlctl.Conn) error {
		uuid, err := c.UUID(ctx)
		if err != nil || !strings.EqualFold(uuid, mysqlctl.UUIDOf(r.cfg.Stream.Status().Source)) {
			return err
		}
		return r.rememberEvents(ctx, r.at(revision), c)
	})
	if err != nil {
		r.cfg.Log.Debug("cannot read the scheduled events of the source", "server", source.Name, "error", err)
	}
}

// rememberEvents stores which events of the source are enabled, if that has changed.
func (r *Runner) rememberEvents(ctx context.Context, settings meta.Keeper, source mysqlctl.Conn) error {
	found, err := source.Events(ctx)
	if err != nil {
		return err
	}
	return meta.Decide(ctx, settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if known, err := SourceEvents(now); err != nil || known != nil && maps.Equal(known, found) {
			return nil, err
		}
		return map[string]json.RawMessage{eventsKey: meta.Encode(found)}, nil
	})
}
