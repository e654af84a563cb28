package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

// A migration is a series of DDL statements. Each one may be short enough for the drain, but none can be rolled back.
// So a migration that loses its connection between two of them usually cannot be repeated.

// A migration counts as running until quietTime after its last statement.
const quietTime, quietEvery = 3 * time.Second, 200 * time.Millisecond

// migrationError is the error of a switchover that could cut a migration.
type migrationError struct{ error }

// awaitQuiet is awaitLull, and also waits for the end of a migration and for overdue clean-ups, for as long as the
// switch allows for a replica. The drain judges a clean-up that is still overdue then.
func (r *Runner) awaitQuiet(ctx context.Context, sw *roster.Switch, from mysqlctl.Server) (bool, error) {
	late := time.Now().Add(time.Duration(sw.Seconds*float64(time.Second)) + quietTime)
	for waited := false; ; waited = true {
		lulled, err := r.awaitLull(ctx, sw, from)
		if err != nil {
			return true, err
		}
		err = r.migration(ctx, sw, r.runningDDL(ctx, sw, from), "nothing was changed")
		if err == nil && !r.overdue(ctx, sw) || time.Now().After(late) || !notify.Pause(ctx, quietEvery) {
			return waited || lulled, err
		}
		if err := sw.Current(r.fleet.Now()); err != nil { // a failover must not wait for this step
			return true, err
		}
	}
}

// drainWithoutDDL is drain, but cancels the switchover for a migration that has begun since StepCheck. The second look
// saves the migration of a direct client, which only the fence would cut. Applications wait for it, so it asks no
// server.
func (r *Runner) drainWithoutDDL(ctx context.Context, sw *roster.Switch, from mysqlctl.Server, now *roster.Roster,
) error {
	if err := r.migration(ctx, sw, r.runningDDL(ctx, sw, from), "the source was not changed"); err != nil {
		return err
	}
	if err := r.drain(ctx, sw, from, now); err != nil {
		return err
	}
	return r.migration(ctx, sw, "", "the source was not changed, although the ports have closed their connections")
}

// runningDDL describes a step of a migration that has not reached the binlog yet, or returns "".
func (r *Runner) runningDDL(ctx context.Context, sw *roster.Switch, from mysqlctl.Server) string {
	if r.cfg.DDL == nil {
		return ""
	}
	writes, _ := runningWrites(ctx, r.connector(sw), from) // the fence fails at a source that does not respond
	if i := slices.IndexFunc(writes, mysqlctl.Write.Migrates); i >= 0 {
		return writes[i].String()
	}
	return ""
}

// migration returns an error if a migration may be running. ddl is the result of runningDDL, and state says what the
// error leaves behind. Even if the operator overrules that error, the watch catches up, because of the suspect tables.
func (r *Runner) migration(ctx context.Context, sw *roster.Switch, ddl, state string) error {
	if r.cfg.DDL == nil {
		return nil
	}
	recent, err := r.RecentDDL(ctx, struct{}{})
	ddl = cmp.Or(recent.Text, ddl)
	switch {
	case sw.Overrules(roster.MigrationCode), ddl == "" && err == nil:
		return nil
	case ddl != "":
		err = fmt.Errorf("a migration seems to be running (%s), so %s; try again after %v without DDL", ddl, state,
			quietTime)
	default:
		err = fmt.Errorf("it is unknown whether a migration is running, so %s; try again: the leader has not read "+
			"the end of the binlog: %w", state, err)
	}
	return migrationError{sw.Offer(err, sw.To, roster.MigrationCode)}
}

// RecentDDL has the last step of a migration that may be running, or "". The leader sends it to other nodes.
type RecentDDL struct {
	Text string `json:"ddl,omitempty"`
}

// RecentDDL works only on the leader, and needs Config.DDL.
func (r *Runner) RecentDDL(ctx context.Context, _ struct{}) (recent RecentDDL, err error) {
	ctx, cancel := context.WithTimeout(ctx, writesTime)
	defer cancel()
	last, err := r.cfg.DDL(ctx)
	if time.Since(last.At) < quietTime {
		recent.Text = last.Text
	}
	return recent, err
}

// migrationWarnings names a migration even between two of its statements.
func (m *Commands) migrationWarnings(ctx context.Context, want roster.Switch) []string {
	if m.RecentDDL == nil || want.Overrules(roster.MigrationCode) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, writesTime)
	defer cancel()
	recent, _ := m.RecentDDL(ctx) // the switchover asks again
	if recent.Text == "" {
		return nil
	}
	return []string{roster.Conditional + "refused unless this migration ends in time: " + recent.Text}
}
