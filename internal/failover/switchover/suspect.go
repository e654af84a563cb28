package switchover

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// The last statements of a source can make a replica suspect, and the leader reads them only a moment later. This file
// keeps a switch from overtaking that reader. lastresort.go in package fleet has the rule for suspect replicas.

// overrulesSuspicion reports whether the operator wants a switchover although tables are suspect.
func overrulesSuspicion(sw *roster.Switch) bool {
	codes := []string{health.SuspectTables, health.UnverifiedCopy, health.CrashedTables}
	return slices.ContainsFunc(codes, sw.Overrules)
}

// leadsToSuspect reports whether the new server of a switch may have other rows than the old one.
func leadsToSuspect(now *roster.Roster, sw *roster.Switch) bool {
	to, _ := now.Server(sw.To) // an unknown server has no doubts
	from, _ := now.Server(sw.From)
	return now.Suspicion(to, from.UUID) != ""
}

// awaitsReturn returns Switch.AwaitsReturn.
func (r *Runner) awaitsReturn(ctx context.Context, sw *roster.Switch) bool {
	if !sw.Automatic || r.cfg.AwaitsReturn == nil || !r.cfg.AwaitsReturn() {
		return false
	}
	if r.cfg.DDL != nil {
		_, _ = r.RecentDDL(ctx, struct{}{}) // the reader logs its error, which must not prevent each failover
	}
	return true
}

// refuseSuspect returns an error if the statements before the fence of a switchover have made its new server suspect.
func (r *Runner) refuseSuspect(ctx context.Context, sw *roster.Switch, from, to mysqlctl.Server) error {
	if overrulesSuspicion(sw) {
		return nil
	}
	if r.cfg.DDL != nil {
		if _, err := r.cfg.DDL(ctx); err != nil && !sw.Overrules(roster.MigrationCode) {
			err = fmt.Errorf("it is unknown whether the last statements have given %s other rows; try again: the "+
				"leader has not read the end of the binlog: %w", to.Name, err)
			return sw.Offer(err, to.Name, roster.MigrationCode)
		}
	}
	why := r.fleet.Now().Suspicion(to, from.UUID)
	if why == "" {
		return nil
	}
	return sw.Offer(fmt.Errorf("%s after the last statements; try again when a comparison has ended the finding %s in "+
		"`kingbus check`", why, health.SuspectTables), to.Name, health.SuspectTables)
}

// suspectRemark names the doubts of a new source that the old one does not share, or returns "".
func suspectRemark(now *roster.Roster, source, old mysqlctl.Server) string {
	why := now.Suspicion(source, old.UUID)
	if why == "" {
		return ""
	}
	return fmt.Sprintf("%s. Keep the data of %s until `%s` finds them equal", why, old.Name,
		health.CompareCommand(old.Name))
}
