package rejoin

import (
	"cmp"
	"context"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// After a power loss, a freeze or a cut network, no node has seen how the source ended. The server itself must then
// show that it has confirmed nothing. A process that still runs does so before its fence. After a restart, the end of
// its binlog file does.

// Fence is mysqlctl.Conn.Shut for a managed server. The fence completes the commits that wait, so Fence records what
// a former source has shown before. Without that record, an operator decides.
func Fence(
	ctx context.Context,
	f *fleet.Fleet,
	c mysqlctl.Conn,
	s mysqlctl.Server,
	allowed func(context.Context, string) error,
) (instance.State, error) {
	seen := f.Now()
	former, _ := seen.Former(s.Name)
	if !former.OnlyUnseen() || former.Fenced != nil || !variable.Rewinds(f.Host.Variables().Rejoin) {
		return c.Shut(ctx, allowed)
	}
	unconfirmed := inspect(ctx, f, s, &former)
	st, err := c.Shut(ctx, allowed) // c is older than the inspection, so both have seen the same process
	if err == nil && unconfirmed {
		former.Fenced = &st.Executed
	}
	// The doubts of the inspection are stored even if the fence has failed.
	storeErr := f.Store.Replace(ctx, seen, roster.FormerPrefix+s.Name, meta.Encode(former))
	return st, cmp.Or(err, storeErr)
}

// inspect reports whether each commit that kingbus lacks still waits for semi-sync. It adds the doubts that a later
// restart would hide. It has a connection of its own, so that the fence goes on if a query hangs.
func inspect(ctx context.Context, f *fleet.Fleet, s mysqlctl.Server, former *roster.Former) (unconfirmed bool) {
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	_ = f.Dial.On(ctx, s, func(c mysqlctl.Conn) error { // an error is no evidence
		st, err := instance.Need(ctx, c, instance.Role|instance.Settings|instance.GTIDs)
		if err != nil {
			return err
		}
		marked, unknown := c.HasEmergencyMark(ctx)
		commits, err := instance.ReadCommits(ctx, c)
		if err = cmp.Or(unknown, err); err != nil {
			return err
		}
		had := fleet.Stored{GTIDs: f.Stream.Status().WithImported(), UUID: s.UUID, File: former.File, Pos: former.Pos}
		strict := st.SemiSync && len(health.Judge(health.Case{State: st}).With(health.Bypass)) == 0
		switch {
		case marked:
			former.AddDoubt(roster.DoubtEmergency, roster.InEmergency)
		case strict && had.HasCompleted(commits) && (st.MariaDB() || st.Errant(had.GTIDs).IsEmpty()): // of any UUID
			unconfirmed = true
		case !st.ReadOnly: // a restart also completes commits, but leaves the server read-only
			former.AddDoubt(roster.DoubtBypass, "its commits did not all wait for semi-sync while it was unreachable")
		}
		return nil
	})
	return unconfirmed
}

// checkEnding returns a *leftError unless the process of a former source has crashed, or was fenced, before it could
// confirm its errant transactions. fileEnd returns how the file has ended that kingbus has read last.
func checkEnding(
	ctx context.Context, c mysqlctl.Conn, f roster.Former, errant gtid.Set, fileEnd func() (mysqlctl.FileEnd, error),
) error {
	if f.Fenced != nil {
		if later := errant.Subtract(*f.Fenced); !later.IsEmpty() {
			return &leftError{mayBeConfirmed + "it has written some after its fence: " + later.Line(), true}
		}
		return nil
	}
	if f.OnlyUnseen() {
		// The mark outlasts a restart of MySQL, and inspect may have failed, or not have run.
		if marked, err := c.HasEmergencyMark(ctx); err != nil || marked {
			return cmp.Or[error](err, &leftError{mayBeConfirmed + roster.InEmergency, true})
		}
		switch end, err := fileEnd(); {
		case err != nil:
			return err
		case end == mysqlctl.EndStop:
			return &leftError{mayBeConfirmed + "its binlog shows a normal stop", true}
		case end == mysqlctl.EndOpen:
			return &leftError{mayBeConfirmed + "it has not shown before its fence that they still waited", true}
		case end != mysqlctl.EndCrash:
			return &leftError{mayBeConfirmed + "its binlog does not show a crash in the file " + f.File, true}
		}
	}
	switch last, err := c.LoggedIn(ctx, f.File); {
	case wire.IsCode(err, wire.ErExecutingCommand): // the file is missing
		return &leftError{mayBeConfirmed + "its binlog does not show a restart after the file " + f.File, true}
	case err != nil:
		return err
	case !last.ContainsSet(errant):
		return &leftError{mayBeConfirmed + "it may have written some after its restart: " +
			errant.Subtract(last).Line(), true}
	}
	return nil
}
