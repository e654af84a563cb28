package restorer

import (
	"context"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/restore"
)

// ranAtSource returns which events ran at the source at the moment, as far as that is known.
func (j *restoreJob) ranAtSource(ctx context.Context, r *Restored) (restore.Events, error) {
	d, err := j.details(ctx, r.Plan)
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
	return ran, j.goal.FollowEvents(j.searching(ctx), r.Plan.Executed, ran)
}

// settleEvents keeps each event of a restored server from running, and lists those that ran at the source. The
// others get the status that they had there.
func (j *restoreJob) settleEvents(ctx context.Context, r *Restored, conn mysqlctl.Conn, o *Outcome) error {
	replicated, _, err := conn.DisabledEvents(ctx)
	if err != nil {
		return err
	}
	if len(replicated) > 0 {
		ran, err := j.ranAtSource(ctx, r)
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
