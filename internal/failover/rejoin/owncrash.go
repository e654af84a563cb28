package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// A source that crashes with kingbus_source_syncs = innodb can lose the end of its binlog. It then lacks confirmed
// commits, and the GTIDs of some statements that it has executed. As a replica, it would skip the former, because they
// have its server_id, and repeat the latter out of order. So kingbus repairs nothing, and replaces its data by a copy.

// ErrCrashed is returned for such a server.
var ErrCrashed = errors.New("it has crashed while it did not sync its binlog")

// hasCrashed makes a server durable that was the source with that setting, and reports whether it needs a copy.
func (j *Rejoiner) hasCrashed(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) (bool, error) {
	if !j.fleet.Now().Relaxed(s.UUID).ByKingbus() {
		return false, nil
	}
	if err := j.fleet.Syncs().SyncBinlog(ctx, c, s); err != nil {
		return false, err
	}
	if uuid, err := c.UUID(ctx); err != nil || uuid != s.UUID { // a restored backup has a new one
		return false, err
	}
	crash, err := j.fleet.Syncs().NoteRestarts(ctx, c, s) // a copy may have ended it
	return crash.Own(), err
}

// crashedOrDurable is hasCrashed with a login, which only a server with a record gets.
func (a *Automatic) crashedOrDurable(ctx context.Context, s mysqlctl.Server) (crashed bool, err error) {
	if !a.fleet.Now().Relaxed(s.UUID).ByKingbus() {
		return false, nil
	}
	err = a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		crashed, err = a.rejoiner.hasCrashed(ctx, c, s)
		return err
	})
	return crashed, err
}

// readable returns the errant transactions without those that such a crash has removed from the binlog.
func (j *Rejoiner) readable(ctx context.Context, c mysqlctl.Conn, uuid string, errant gtid.Set) (gtid.Set, error) {
	if !j.fleet.Now().Relaxed(uuid).Crash.Own() {
		return errant, nil
	}
	unlogged, err := c.Purged(ctx)
	return errant.Subtract(unlogged), err
}

// replaceCrashed begins the rebuild of such a former source, or returns a *leftError. It has the guards of
// rewindByItself and preferCopy, also if the server has no errant transactions.
func (a *Automatic) replaceCrashed(ctx context.Context, s mysqlctl.Server, f roster.Former, st instance.State) error {
	d := draft{former: f, previous: a.fleet.Now().LastRewind(s)}
	stored := a.fleet.Stream.Status().WithImported()
	errant := st.Errant(stored)
	if err := cmp.Or(unused(s, st), unchangedSince(f, errant)); err != nil {
		return err
	}
	if !a.rebuilds(s) {
		return &leftError{why: ErrCrashed.Error() + ", and the setting rejoin is not rebuild"}
	}
	var readable gtid.Set
	err := a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		if readable, err = a.rejoiner.readable(ctx, c, st.UUID, errant); err != nil {
			return err
		}
		return a.checkCrash(ctx, c, s, f, st, errant.Subtract(readable))
	})
	if err == nil && f.Left == "" { // later, an operator may be connected
		_, err = a.rejoiner.quiet(ctx, s, a.rejoiner.mayChange(s.Name))
	}
	var contents mysqlctl.Contents
	if err == nil && !readable.IsEmpty() {
		contents, err = a.examineUnconfirmed(ctx, s, readable)
	}
	if err != nil {
		return err
	}
	d.RewindRecord = roster.RewindRecord{
		Server: s.Name, UUID: s.UUID, Address: s.Address(), Automatic: true, Bytes: contents.Size,
		Unseen: f.OnlyUnseen() && !errant.IsEmpty(),
	}
	var left *leftError
	if err = a.draftCopy(ctx, s, &d, contents); errors.As(err, &left) {
		left.why = ErrCrashed.Error() + ". Its rebuild is not automatic, because " + left.why
	}
	if err == nil && !d.Plan.Errant.Equal(errant) {
		err = roster.ErrChanged
	}
	if err != nil {
		return err
	}
	return a.saveAndBegin(ctx, s, &d, readable)
}

// checkCrash returns a *leftError unless the crash explains the state of a server, and no client has got a
// confirmation for what only that server has. unreadable are the errant transactions that its binlog lacks.
func (a *Automatic) checkCrash(
	ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, f roster.Former, st instance.State, unreadable gtid.Set,
) (err error) {
	var later gtid.Set
	end := mysqlctl.EndUnknown
	if f.File != "" { // otherwise, kingbus has followed it after the crash, until a switchover
		if end, err = c.EndOfFile(ctx, f.File); err == nil && end == mysqlctl.EndCrash {
			later, err = c.LoggedAfter(ctx, f.File, st.Executed)
		}
	}
	if err != nil {
		return err
	}
	lost := st.Lacks(f.Had)
	for _, sid := range lost.SIDs() {
		if end != mysqlctl.EndCrash || sid.UUID.String() != s.UUID {
			const why = "it has lost transactions since it was the source, and its crash does not explain that"
			return &leftError{why, true}
		}
	}
	if !later.IsEmpty() { // they can have the GTIDs of lost commits, and then do not count as errant
		if _, harm := c.Harmless(ctx, later); harm != nil {
			return &leftError{why: "it has written " + later.Line() + " after its restart, which may change data"}
		}
	}
	if f.Fenced != nil && !f.Fenced.ContainsSet(unreadable) || f.Fenced == nil && !unreadable.IsEmpty() {
		// InnoDB commits only after semi-sync has stopped waiting.
		const why = mayBeConfirmed + "InnoDB has committed %s, which its binlog has lost. Dump the rows that you " +
			"need. Then run `kingbus server rejoin %s --rebuild`"
		return &leftError{fmt.Sprintf(why, unreadable.Line(), input.Shell(s.Name)), true}
	}
	errant := st.Errant(a.fleet.Stream.Status().WithImported()).Subtract(later)
	if errant.IsEmpty() {
		return nil
	}
	if err := a.mayRewind(s, f); err != nil {
		return err
	}
	return checkEnding(ctx, c, f, errant, func() (mysqlctl.FileEnd, error) { return end, nil })
}
