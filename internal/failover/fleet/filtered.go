package fleet

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// This file keeps roster.Filtered.

// markFiltered marks the replicas of a judged list that have a replication filter. A later call repeats what fails.
func (r Reader) markFiltered(ctx context.Context, list []Listed) {
	f := r.fleet
	if f.Stream.Status().Node.Format < formats.Filtered {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	source, _ := f.LastSource()
	each(list, func(l *Listed) {
		old := f.Now().Filtered(l.UUID)
		unmarked := !old.Exists() && l.Findings.Contains(health.ReplicationFilter)
		// The mark of a MariaDB would also block the others with its server_id.
		if l.err != nil || !unmarked && old.Copy == "" || len(f.Now().WithUUID(l.UUID)) > 1 {
			return
		}
		_ = r.On(ctx, l.login, func(c mysqlctl.Conn) error {
			if err := f.UnmarkFiltered(ctx, c, l.login); err != nil || f.Now().Filtered(l.UUID).Exists() {
				return err
			}
			st, err := instance.Need(ctx, c, instance.Channels) // the list may be older than an acceptance or a copy
			filter := health.FilterOf(st.Channel, f.LastState(source))
			if err != nil || filter == "" {
				return err
			}
			mark := roster.Filtered{ID: rand.Text(), UUID: strings.ToLower(l.UUID), Filter: roster.Clip(filter)}
			if !strings.EqualFold(l.state.UUID, l.UUID) {
				mark.Shown = l.state.UUID
			}
			return f.Store.SwapFiltered(ctx, l.UUID, roster.Filtered{}, mark)
		})
	})
}

// UnmarkFiltered removes the mark of a server that has got the copy of a rebuild.
func (f *Fleet) UnmarkFiltered(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	old := f.Now().Filtered(s.UUID)
	if rebuilt, err := isRebuilt(ctx, c, old.Rebuild); !rebuilt {
		return err
	}
	if err := f.Store.SwapFiltered(ctx, old.UUID, old, roster.Filtered{}); !errors.Is(err, roster.ErrChanged) {
		return err
	}
	return nil // the leader was quicker, and has found a filter again
}

func (f *Fleet) filteredCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old := f.Now().Filtered(s.UUID)
	if !old.Exists() {
		return nil
	}
	x := old
	if x.Rebuild, err = f.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || x == old {
		return err
	}
	return f.Store.SwapFiltered(ctx, old.UUID, old, x)
}
