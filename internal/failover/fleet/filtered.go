package fleet

import (
	"context"
	"crypto/rand"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// markFiltered sets roster.Filtered for the judged replicas that have a filter. A later call repeats what fails.
func (r Reader) markFiltered(ctx context.Context, list []Listed) {
	f := r.fleet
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
			if err := f.Rebuilds().UnmarkFiltered(ctx, c, l.login); err != nil || f.Now().Filtered(l.UUID).Exists() {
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
