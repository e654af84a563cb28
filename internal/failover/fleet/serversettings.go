package fleet

import (
	"context"
	"time"

	"kingbus/internal/mysql/sysvar"
)

// noteSettings records the variables that a snapshot of each server lacks. The next survey repeats what fails.
func (f *Fleet) noteSettings(ctx context.Context, list []Listed) {
	now, seen := f.Stream.Status(), map[string]map[string]string{}
	for _, l := range list {
		if values := sysvar.OfSnapshot(l.state.Variables); l.err == nil && len(values) > 0 {
			seen[l.state.UUID] = values
		}
	}
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	_ = f.Store.NoteSettings(ctx, seen, time.Now().UTC().Add(time.Duration(now.Source.ClockAhead)*time.Second))
}
