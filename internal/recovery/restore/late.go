package restore

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/storage/late"
	"kingbus/internal/storage/stream"
)

// latePatience limits the wait for a leader that has not recorded the newest transactions yet. It does so every 5 s.
const latePatience = 15 * time.Second

// settleTime completes the plan for a time in the binlog of a MariaDB. The search for the place has used the list of
// late transactions, but that list may not have reached the place yet.
func (r *Restorer) settleTime(ctx context.Context, to stream.When, place stream.Place, p *Plan) (stream.Place, error) {
	t, _ := r.Binlog.Timestamp(to)
	list, err := r.awaitLate(ctx, place)
	if err != nil {
		return place, err
	}
	if s, found := list.First(t, r.Binlog.Status().Histories.Before(place.Position.File), place.Position); found {
		if place, err = r.Binlog.Find(ctx, stream.Target{Position: s.Position}); err == nil {
			p.Last, p.Next, err = r.at(place.Position).around(ctx, place)
		}
	}
	for _, s := range list.Spans {
		if p.Next != nil && s.Earliest == s.Latest && s.Position == p.Next.at {
			p.Next.Committed = time.UnixMilli(s.Latest).UTC()
		}
	}
	const doubt = "MariaDB logs only when a statement began, so the server may get a transaction that was committed " +
		"after this moment. "
	const next = ". Check the last transaction, or use --before-gtid"
	if s, unknown := list.Unknown(t, place.Position); unknown {
		p.Doubt("time", doubt+"kingbus did not see the commits at that time, until "+
			timeText(time.UnixMilli(s.Latest).Truncate(time.Second))+", because its link was behind, its leader "+
			"changed, or the binlog is older than its record"+next)
	} else if place.Position.After(list.Read) {
		p.Doubt("time", doubt+"kingbus has no record of when these transactions arrived"+next)
	}
	return place, err
}

// awaitLate returns the list of late transactions once it reaches a place, or after latePatience.
func (r *Restorer) awaitLate(ctx context.Context, place stream.Place) (late.List, error) {
	list := late.Parse(r.Binlog.Settings().Values)
	limit := time.Now().Add(latePatience)
	for len(list.Spans) > 0 && place.Position.After(list.Read) && time.Now().Before(limit) {
		if !notify.Pause(ctx, time.Second/2) {
			return list, context.Cause(ctx)
		}
		values := r.Binlog.Settings().Values
		if r.Ending.Reaches != nil { // no node updates these settings
			state, err := r.Archive.State(ctx)
			if err != nil {
				break // the plan gets a doubt
			}
			values = state.Settings
		}
		list = late.Parse(values)
	}
	return list, context.Cause(ctx)
}
