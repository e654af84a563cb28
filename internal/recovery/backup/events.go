package backup

import (
	"context"
	"errors"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive"
)

// Replication gives each scheduled event the same status, whether the source has enabled it or not. That holds for
// the copy of a replica, and for each event that a replay creates or alters. So a backup records what the cluster
// knows about the source, and a restore follows the statements from there.

// noteEvents records which events of the copy ran at the source, unless the copy shows that.
func (c *creation) noteEvents(ctx context.Context, conn mysqlctl.Conn) error {
	unknown, _, err := conn.DisabledEvents(ctx)
	if err != nil || len(unknown) == 0 {
		return err
	}
	settings, err := c.archive.settings(ctx)
	if err == nil {
		c.details.Events, err = roster.Read(settings).Source.Events()
	}
	// Without them, a restore says that it does not know.
	if err != nil && !errors.Is(err, archive.ErrNoSettings) && !errors.Is(err, archive.ErrNoIdentity) {
		c.Warn("the backup does not record which scheduled events ran at the source: " + err.Error())
	}
	return nil
}

// ranAtSource returns which events ran at the source at the moment, as far as that is known.
func (c *choice) ranAtSource(ctx context.Context, r *Restored) (restore.Events, error) {
	d, err := c.details(ctx, r.Plan)
	if err != nil {
		return nil, err
	}
	ran := restore.Events{}
	for name, enabled := range r.events {
		if slices.Contains(r.replicated, name) {
			var known bool
			if enabled, known = d.Events[name]; !known {
				continue
			}
		}
		ran[strings.ToLower(name)] = enabled
	}
	if r.Plan.Left == 0 {
		return ran, nil
	}
	return ran, c.goal.FollowEvents(c.searching(ctx), r.Plan.Executed, ran)
}

// settleEvents keeps each event of a restored server from running, and lists those that ran at the source. The
// others get the status that they had there.
func (c *choice) settleEvents(ctx context.Context, r *Restored, conn mysqlctl.Conn, o *Outcome) error {
	replicated, _, err := conn.DisabledEvents(ctx)
	if err != nil {
		return err
	}
	if len(replicated) > 0 {
		ran, err := c.ranAtSource(ctx, r)
		if err != nil { // no reason to lose the data
			ran = nil
			o.Warnings = append(o.Warnings, "the status of the events at the source is not known: "+err.Error())
		}
		idle := slices.DeleteFunc(replicated, func(name string) bool {
			enabled, known := ran[strings.ToLower(name)]
			if !known {
				o.UnknownEvents = append(o.UnknownEvents, name)
			}
			return enabled || !known
		})
		if err := conn.KeepDisabled(ctx, idle); err != nil {
			return err
		}
	}
	if err := conn.DisableEvents(ctx); err != nil {
		return err
	}
	o.Events, _, err = conn.DisabledEvents(ctx)
	return err
}
