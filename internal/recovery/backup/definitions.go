package backup

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/storage/archive/backups"
)

// definitionsTime limits the comparison of a donor's tables with those of the source.
const definitionsTime = 30 * time.Second

// missingAt describes the objects of the source that a replica lacks, unless an operator has accepted that. It logs in
// only to servers that the operator has named. What stays unknown gives "", because backups must keep working with
// fewer privileges.
func (c *creation) missingAt(ctx context.Context, d *donor, all []*donor) (lacks string) {
	i := slices.IndexFunc(all, func(other *donor) bool { return other.role(d.followed, nil) == backups.RoleSource })
	if i < 0 || all[i] == d || d.state.Channel == nil {
		return ""
	}
	c.Progress("comparing the tables of "+d.Name+" and "+all[i].Name, "", 0, 0)
	missing := mysqlctl.Patiently(c.Dialer).MissingAt(ctx, all[i].Server, d.Server, definitionsTime)
	for _, f := range health.OfDefinitions("NAME", missing, nil) {
		switch {
		case f.ID == health.ProgramsNotCompared: // the account for backups never sees them, but the leader does
		case f.ID != health.MissingTables:
			c.Progress(d.Name+": "+f.Text, "", 0, 0)
		case !slices.Contains(d.intended, f.Acceptance().Digest):
			lacks = roster.Clip(f.Text)
		}
	}
	return lacks
}
