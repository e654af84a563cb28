package backup

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/storage/archive/backups"
)

// definitionsTime limits the comparison of a donor's tables with those of the source.
const definitionsTime = 30 * time.Second

// compareTables warns if a replica lacks tables or columns of the source. It logs in only to servers that the operator
// has named. What stays unknown is no warning, because backups must keep working with fewer privileges.
func (c *creation) compareTables(ctx context.Context, d *donor, all []*donor) {
	i := slices.IndexFunc(all, func(other *donor) bool { return other.role(d.followed, nil) == backups.RoleSource })
	if i < 0 || all[i] == d || d.state.Channel == nil {
		return
	}
	c.Progress("comparing the tables of "+d.Name+" and "+all[i].Name, "", 0, 0)
	missing := mysqlctl.Patiently(c.Dialer).MissingAt(ctx, all[i].Server, d.Server, definitionsTime)
	for _, f := range health.OfDefinitions("NAME", missing, nil) {
		if f.Unknown {
			c.Progress(d.Name+": "+f.Text, "", 0, 0)
		} else {
			c.Warn(d.Name + ": " + f.Line() + ". This backup lacks them, too, so make one of the source")
		}
	}
}
